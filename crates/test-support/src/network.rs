//! A probe for the host's network settings.

use std::net::{Ipv4Addr, Ipv6Addr, UdpSocket};

use crate::Missing;

/// Checks that the host has IPv6 on loopback, and that a socket on `[::]` takes its port for IPv4 too.
pub fn dual_stack() -> Result<(), Missing> {
    let missing = |error| Missing { name: DUAL_STACK, evidence: format!("no IPv6: {error}") };
    UdpSocket::bind((Ipv6Addr::LOCALHOST, 0)).map_err(missing)?;
    let socket = UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)).map_err(missing)?;
    match UdpSocket::bind((Ipv4Addr::LOCALHOST, socket.local_addr().map_err(missing)?.port())) {
        Ok(_) => Err(Missing { name: DUAL_STACK, evidence: "a socket on [::] serves only IPv6".to_owned() }),
        Err(_) => Ok(()),
    }
}

/// The name for `SAMESTEP_OPTIONAL`. `Capability` is exhaustive, so it cannot have another variant.
pub(crate) const DUAL_STACK: &str = "dual-stack";
