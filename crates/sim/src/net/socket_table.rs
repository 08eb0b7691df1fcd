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

    /// The socket that is bound to `address` of `node`, or to the wildcard address with that port.
    pub(super) fn find(&self, node: NodeId, address: SocketAddr) -> Option<SlotId> {
        let at = |address| self.by_address.get(&(node, address)).copied();
        at(address).or_else(|| at(wildcard(address)))
    }

    /// The sockets of `node`, ordered by address.
    pub(super) fn of_node(&self, node: NodeId) -> impl Iterator<Item = (SocketAddr, SlotId)> {
        let first = SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), 0);
        let own = self.by_address.range((node, first)..).take_while(move |(key, _)| key.0 == node);
        own.map(|(key, id)| (key.1, *id))
    }

    /// Whether a bind to `address` of `node` conflicts with a socket. As on Linux, a socket on the wildcard address
    /// takes its port on each address.
    pub(super) fn is_taken(&self, node: NodeId, address: SocketAddr) -> bool {
        if address == wildcard(address) {
            self.of_node(node).any(|(other, _)| wildcard(other) == address)
        } else {
            self.find(node, address).is_some()
        }
    }
}

/// The unspecified address of the same family and port, at which a socket listens on all addresses of its node.
fn wildcard(address: SocketAddr) -> SocketAddr {
    let ip = match address.ip() {
        IpAddr::V4(_) => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
        IpAddr::V6(_) => IpAddr::V6(Ipv6Addr::UNSPECIFIED),
    };
    SocketAddr::new(ip, address.port())
}
