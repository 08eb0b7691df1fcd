//! A probe for the host's network settings.

use std::net::{Ipv4Addr, Ipv6Addr, UdpSocket};

use crate::{Capability, Missing};

/// Checks that the host has IPv6 on loopback, and that a socket on `[::]` takes its port for IPv4 too.
pub fn dual_stack() -> Result<(), Missing> {
    let missing = |error| Capability::DualStack.missing(format!("no IPv6: {error}"));
    UdpSocket::bind((Ipv6Addr::LOCALHOST, 0)).map_err(missing)?;
    let socket = UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)).map_err(missing)?;
    match UdpSocket::bind((Ipv4Addr::LOCALHOST, socket.local_addr().map_err(missing)?.port())) {
        Ok(_) => Err(Capability::DualStack.missing("a socket on [::] serves only IPv6")),
        Err(_) => Ok(()),
    }
}
