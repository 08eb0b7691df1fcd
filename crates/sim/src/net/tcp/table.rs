//! All TCP connections of a network.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use super::connection::{Connection, End, EndId, Flow, Side};
use crate::kernel::NodeId;
use crate::net::slab::{Slab, SlotId};

/// The connections that exist, and the ports that they use.
#[derive(Debug, Default)]
pub(in crate::net) struct ConnectionTable {
    connections: Slab<Connection>,
    /// The connecting node, the peer's address and the local port of each connection.
    ports: BTreeSet<(NodeId, SocketAddr, u16)>,
    attempts: u64,
}

impl ConnectionTable {
    /// Counts an attempt to connect, and returns its number in the run.
    pub(super) const fn next_number(&mut self) -> u64 {
        self.attempts += 1;
        self.attempts - 1
    }

    /// The number of attempts to connect so far.
    pub(in crate::net) const fn attempts(&self) -> u64 {
        self.attempts
    }

    /// Adds a connection with empty flows, and returns its connecting end.
    pub(super) fn insert(&mut self, number: u64, ends: [End; 2], is_stable: bool) -> EndId {
        self.ports.insert(port_key(&ends));
        let (id, connection) = self.connections.claim();
        connection.number = number;
        connection.is_stable = is_stable;
        connection.is_refused = false;
        connection.flows.iter_mut().for_each(Flow::clear);
        connection.ends = ends;
        EndId { connection: id, side: Side::Near }
    }

    /// Removes a connection, and frees its port.
    pub(super) fn remove(&mut self, id: SlotId) {
        if let Some(connection) = self.connections.get(id) {
            self.ports.remove(&port_key(&connection.ends));
            self.connections.release(id);
        }
    }

    #[inline]
    pub(in crate::net) fn get(&self, id: SlotId) -> Option<&Connection> {
        self.connections.get(id)
    }

    #[inline]
    pub(in crate::net) fn get_mut(&mut self, id: SlotId) -> Option<&mut Connection> {
        self.connections.get_mut(id)
    }

    /// All connections, ordered by slot.
    pub(in crate::net) fn ids(&self) -> Vec<SlotId> {
        self.connections.ids()
    }

    /// Both ends of all connections that exist now, ordered by slot. The table may change during the iteration.
    pub(in crate::net) fn ends(&self) -> impl Iterator<Item = EndId> + use<> {
        self.ids().into_iter().flat_map(|connection| Side::BOTH.map(|side| EndId { connection, side }))
    }

    /// The connection with this number, if it still exists.
    pub(in crate::net) fn find(&self, number: u64) -> Option<SlotId> {
        self.ids().into_iter().find(|id| self.get(*id).is_some_and(|connection| connection.number == number))
    }

    /// Whether `node` has connected to `peer` from `port`.
    pub(in crate::net) fn uses_port(&self, node: NodeId, peer: SocketAddr, port: u16) -> bool {
        self.ports.contains(&(node, peer, port))
    }
}

const fn port_key([near, far]: &[End; 2]) -> (NodeId, SocketAddr, u16) {
    (near.node, far.address, near.address.port())
}
