//! Calls on sockets.

mod addresses;
pub(super) mod interfaces;
pub(super) mod messages;
pub(super) mod sockets;

use std::net::IpAddr;

use super::waiting::ask_node;
use crate::linux::wire::{Errno, Operation, Outcome};
pub(crate) use addresses::encode as encode_address;

/// The addresses of a name, for the C library's `getaddrinfo`.
pub(crate) fn look_up(name: String) -> Result<Vec<IpAddr>, Errno> {
    match ask_node(|call| (call, Operation::LookUp { name }))? {
        (Outcome::Addresses(addresses), _) => addresses,
        _ => Err(libc::EIO),
    }
}
