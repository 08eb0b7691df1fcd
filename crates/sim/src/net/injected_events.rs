//! Network events that a test injects: bytes, and the end of faults.

use std::task::Poll;

use super::slab::SlotId;
use super::{NetDue, Network};
use crate::kernel::Kernel;
use crate::kernel::test_event::{ConnectionStateChange, NetworkOperation};
use crate::net::tcp::connection::{EndId, SegmentKind, Side, TcpState};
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
                while let Poll::Ready(Ok(count @ 1..)) = self.try_write(kernel, near, rest) {
                    rest = &rest[count..];
                }
            }
            NetworkOperation::ProcessSendBuffer => self.deliver_both_now(kernel, connection),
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
                let hangs = state.end(Side::Near).tcp_state == TcpState::Connecting
                    && state.end(Side::Far).tcp_state == TcpState::Absent
                    && state.flow(Side::Near).segments.is_empty();
                if hangs {
                    self.send_control(kernel, flows[0], SegmentKind::Syn);
                }
                self.deliver_both_now(kernel, connection);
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

    /// Ends all clogs of a flow. A segment that waited for them is delivered now.
    pub(super) fn unclog<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, id: EndId) {
        let Some(connection) = self.connections.get_mut(id.connection) else { return };
        let flow = connection.flow_mut(id.side);
        flow.stalled_until = kernel.now.min(flow.stalled_until);
        // The clog may have been extended since it delayed the segment.
        if flow.clogged_until > kernel.now
            && let (Some(segment), Some(due)) = (flow.segments.front_mut(), flow.due)
            && segment.arrival == flow.clogged_until
        {
            segment.arrival = kernel.now;
            kernel.events.cancel(due);
            flow.due = Some(kernel.events.put(kernel.now, NetDue::Arrive(id).into()));
        }
    }

    fn deliver_both_now<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, connection: SlotId) {
        for side in Side::BOTH {
            self.deliver_now(kernel, EndId { connection, side });
        }
    }

    /// Lets all segments in flight arrive now, unless something stops them.
    fn deliver_now<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, id: EndId) {
        let Some(connection) = self.connections.get_mut(id.connection) else { return };
        let flow = connection.flow_mut(id.side);
        let Some(due) = flow.due else { return };
        for segment in &mut flow.segments {
            segment.arrival = segment.arrival.min(kernel.now);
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
