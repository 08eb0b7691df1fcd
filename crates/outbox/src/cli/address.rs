//! Addresses and lists of members, as operators write them.

use std::net::{Ipv6Addr, SocketAddr};

use crate::cluster::Members;

/// Accepts `HOST:PORT`.
pub(super) fn parse_address(text: &str) -> Result<String, String> {
    let is_name = |host: &str| {
        !host.is_empty() && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
    };
    let is_ipv6 = |host: &str| {
        let inner = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
        inner.is_some_and(|ip| ip.parse::<Ipv6Addr>().is_ok())
    };
    let is_valid = text.len() <= ADDRESS_BYTES_MAX
        && text.rsplit_once(':').is_some_and(|(host, port)| {
            (is_name(host) || is_ipv6(host)) && port.parse::<u16>().is_ok_and(|port| port > 0)
        });
    is_valid.then(|| text.into()).ok_or_else(|| format!("{text:?} is not HOST:PORT, such as 10.0.0.1:7000"))
}

/// Accepts `ID=HOST:PORT`.
pub(super) fn parse_member(text: &str) -> Result<(u64, String), String> {
    let parts = text.split_once('=').and_then(|(id, address)| Some((id.parse().ok()?, address)));
    let (id, address) =
        parts.ok_or_else(|| format!("{text:?} is not ID=HOST:PORT, such as 1=10.0.0.1:7000"))?;
    if address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_unspecified()) {
        return Err(format!("{address} names no host: give the address at which the peers reach node {id}"));
    }
    Ok((id, parse_address(address)?))
}

/// Accepts members that are separated by commas.
pub(super) fn parse_members(text: &str) -> Result<Members, String> {
    let mut members = Members::new();
    for member in text.split(',') {
        let (id, address) = parse_member(member.trim())?;
        if members.values().any(|other| *other == address) {
            return Err(format!("the address {address} appears twice"));
        }
        if members.insert(id, address).is_some() {
            return Err(format!("the id {id} appears twice"));
        }
    }
    Ok(members)
}

/// The longest name in the DNS, a colon and a port.
const ADDRESS_BYTES_MAX: usize = 253 + 6;
