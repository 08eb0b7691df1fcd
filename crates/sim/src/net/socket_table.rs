//! The bound sockets of one protocol, by id and by address.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use super::slab::{Slab, SlotId};
use crate::kernel::NodeId;

/// Sockets with state `T`, each bound to one address of a node.
#[derive(Debug, Default)]
pub(super) struct SocketTable<T> {
    sockets: Slab<T>,
    by_address: BTreeMap<(NodeId, SocketAddr), SlotId>,
}

impl<T: Default> SocketTable<T> {
    /// Adds a socket at a free address. Its state is a default one, or the one that a closed socket left.
    pub(super) fn bind(&mut self, node: NodeId, address: SocketAddr) -> (SlotId, &mut T) {
        let (id, socket) = self.sockets.claim();
        self.by_address.insert((node, address), id);
        (id, socket)
    }

    /// Removes the socket at exactly this address.
    pub(super) fn unbind(&mut self, node: NodeId, address: SocketAddr) {
        if let Some(id) = self.by_address.remove(&(node, address)) {
            self.sockets.release(id);
        }
    }

    #[inline]
    pub(super) fn get(&self, id: SlotId) -> Option<&T> {
        self.sockets.get(id)
    }

    #[inline]
    pub(super) fn get_mut(&mut self, id: SlotId) -> Option<&mut T> {
        self.sockets.get_mut(id)
    }

    pub(super) fn ids(&self) -> Vec<SlotId> {
        self.sockets.ids()
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &T> {
        self.sockets.values()
    }

    /// The socket that is bound to `address` of `node`, or to a wildcard address that covers it.
    pub(super) fn find(&self, node: NodeId, address: SocketAddr, is_dual: bool) -> Option<SlotId> {
        let at = |address| self.by_address.get(&(node, address)).copied();
        let all = SocketAddr::new(Ipv6Addr::UNSPECIFIED.into(), address.port());
        at(address).or_else(|| at(wildcard(address))).or_else(|| at(all).filter(|_| is_dual))
    }

    /// The sockets of `node`, ordered by address.
    pub(super) fn of_node(&self, node: NodeId) -> impl Iterator<Item = (SocketAddr, SlotId)> {
        let first = SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), 0);
        let own = self.by_address.range((node, first)..).take_while(move |(key, _)| key.0 == node);
        own.map(|(key, id)| (key.1, *id))
    }

    /// Whether a bind to `address` of `node` conflicts with a socket. As on Linux, a socket on the wildcard address
    /// takes its port on each address. If sockets are dual-stack, `[::]` covers IPv4 too.
    pub(super) fn is_taken(&self, node: NodeId, address: SocketAddr, is_dual: bool) -> bool {
        let is_covered = |other: SocketAddr| {
            wildcard(other) == address || is_dual && address.is_ipv6() && other.port() == address.port()
        };
        self.find(node, address, is_dual).is_some()
            || address == wildcard(address) && self.of_node(node).any(|(other, _)| is_covered(other))
    }
}

/// The form in which a dual-stack socket with the address `own` shows `address`.
pub(super) fn as_seen_by(own: SocketAddr, address: SocketAddr, is_dual: bool) -> SocketAddr {
    match address.ip() {
        IpAddr::V4(ip) if is_dual && own.is_ipv6() => (ip.to_ipv6_mapped(), address.port()).into(),
        _ => address,
    }
}

/// Converts an IPv4 address that is mapped into IPv6 back, if sockets are dual-stack.
pub(super) fn unmapped(mut address: SocketAddr, is_dual: bool) -> SocketAddr {
    if is_dual {
        address.set_ip(address.ip().to_canonical());
    }
    address
}

/// The unspecified address of the same family and port, at which a socket listens on all addresses of its node.
fn wildcard(address: SocketAddr) -> SocketAddr {
    let ip = match address.ip() {
        IpAddr::V4(_) => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
        IpAddr::V6(_) => IpAddr::V6(Ipv6Addr::UNSPECIFIED),
    };
    SocketAddr::new(ip, address.port())
}
