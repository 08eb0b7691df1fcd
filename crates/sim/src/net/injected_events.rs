//! Network events that a test injects: bytes, and the end of faults.

use std::task::Poll;

use super::slab::SlotId;
use super::{NetDue, Network};
use crate::kernel::Kernel;
use crate::kernel::test_event::{ConnectionStateChange, NetworkOperation};
use crate::net::tcp::connection::{EndId, Fate, PieceKind, Side};
use crate::net::tcp::listen::ListenerId;

impl Network {
    /// Performs an injected operation on a connection. Does nothing if the connection is gone.
    pub(crate) fn operate<E: From<NetDue>>(
        &mut self,
        kernel: &mut Kernel<E>,
        connection: u64,
        operation: &NetworkOperation,
    ) {
        let Some(connection) = self.connections.find(connection) else { return };
        match operation {
            NetworkOperation::DataDelivery { data } => {
                let mut rest = &data[..];
                let near = EndId { connection, side: Side::Near };
                while let Poll::Ready(Ok(count @ 1..)) = self.write_what_fits(kernel, near, rest) {
                    rest = &rest[count..];
                }
            }
            NetworkOperation::ProcessSendBuffer => self.hurry_both(kernel, connection),
        }
    }

    /// Changes the state of a connection or a listening socket. Does nothing if it is gone.
    pub(crate) fn change_state<E: From<NetDue>>(
        &mut self,
        kernel: &mut Kernel<E>,
        id: u64,
        change: ConnectionStateChange,
    ) {
        if change == ConnectionStateChange::BindComplete {
            let mut listeners = self.listeners.ids().into_iter().map(ListenerId);
            if let Some(listener) = listeners.find(|listener| listener.number() == id) {
                self.accept_at_once(kernel, listener);
            }
            return;
        }
        let Some(connection) = self.connections.find(id) else { return };
        let flows = Side::BOTH.map(|side| EndId { connection, side });
        let Some(state) = self.connections.get(connection) else { return };
        let links = Side::BOTH.map(|side| state.end(side).link);
        match change {
            ConnectionStateChange::ConnectionReady => {
                let hangs = state.end(Side::Near).fate == Fate::Connecting
                    && state.end(Side::Far).fate == Fate::Absent
                    && state.flow(Side::Near).pieces.is_empty();
                if hangs {
                    self.launch(kernel, flows[0], PieceKind::Syn);
                }
                self.hurry_both(kernel, connection);
            }
            ConnectionStateChange::ClogClear => {
                for flow in flows {
                    self.unclog(kernel, flow);
                }
                for link in links {
                    self.link_mut(link).clogged_until = kernel.now;
                }
            }
            ConnectionStateChange::PartitionRestore => self.heal_links(kernel, &links),
            ConnectionStateChange::BindComplete => {}
        }
    }

    /// Ends all clogs of a flow. A piece that waited for them is delivered now.
    pub(super) fn unclog<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, id: EndId) {
        let Some(connection) = self.connections.get_mut(id.connection) else { return };
        let flow = connection.flow_mut(id.side);
        flow.standstill_until = kernel.now.min(flow.standstill_until);
        // The clog may have been extended since it delayed the piece.
        if flow.clogged_until > kernel.now
            && let (Some(piece), Some(due)) = (flow.pieces.front_mut(), flow.due)
            && piece.arrival == flow.clogged_until
        {
            piece.arrival = kernel.now;
            kernel.events.cancel(due);
            flow.due = Some(kernel.events.put(kernel.now, NetDue::Arrive(id).into()));
        }
    }

    fn hurry_both<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, connection: SlotId) {
        for side in Side::BOTH {
            self.hurry(kernel, EndId { connection, side });
        }
    }

    /// Lets all pieces in flight arrive now, unless something stops them.
    fn hurry<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, id: EndId) {
        let Some(connection) = self.connections.get_mut(id.connection) else { return };
        let flow = connection.flow_mut(id.side);
        let Some(due) = flow.due else { return };
        for piece in &mut flow.pieces {
            piece.arrival = piece.arrival.min(kernel.now);
        }
        flow.last_arrival = flow.last_arrival.min(kernel.now);
        kernel.events.cancel(due);
        flow.due = Some(kernel.events.put(kernel.now, NetDue::Arrive(id).into()));
    }

    /// The number of an end's connection, if it still exists.
    pub(crate) fn connection_number(&self, end: EndId) -> Option<u64> {
        self.connections.get(end.connection).map(|connection| connection.number)
    }
}
