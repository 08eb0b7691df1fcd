//! How connections open and close.

pub(super) mod backoff;
pub(crate) mod connection;
mod errors;
pub(crate) mod listen;
pub(super) mod send_faults;
pub(crate) mod sender;
pub(crate) mod stream;
pub(crate) mod stream_faults;
pub(super) mod table;
mod timeouts;

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::task::Poll;

use super::config::latency::duration_nanos;
use super::link::{LinkFault, link_between};
use super::slab::SlotId;
use super::{NetDue, Network};
use crate::kernel::fault_log::FaultFamily;
use crate::kernel::{Kernel, NodeId};
use crate::net::socket_table::{as_seen_by, unmapped};
use crate::net::tcp::connection::{Connection, End, EndId, SegmentKind, Side, TcpState, Writing};
use crate::net::tcp::listen::{Accepted, ListenerId};
use crate::net::trace_events;
use crate::random::choice::ChoiceFamily;

impl Network {
    /// Starts to connect `node` to `peer`. The caller owns the returned end, and polls it with
    /// [`Self::connect_outcome`].
    ///
    /// # Errors
    ///
    /// `HostUnreachable` if no node has the address.
    pub(crate) fn connect<E: From<NetDue>>(
        &mut self,
        kernel: &mut Kernel<E>,
        node: NodeId,
        peer: SocketAddr,
    ) -> Result<Accepted, ErrorKind> {
        let address = unmapped(peer, self.interfaces.has_linux_sockets(node));
        let to = self.interfaces.node_of(node, address.ip());
        let number = self.connections.next_number();
        trace_events::connecting(kernel, number, to);
        let to = to.ok_or(ErrorKind::HostUnreachable)?;
        let local = self.local_address(node, address);
        let links = [link_between(node, to), link_between(to, node)];
        let is_stable = self.link(links[0]).is_stable || self.link(links[1]).is_stable;
        let near = End {
            node,
            address: local,
            link: links[0],
            link_in: links[1],
            tcp_state: TcpState::Connecting,
            is_owned: true,
            ..End::default()
        };
        let far = End { node: to, address, link: links[1], link_in: links[0], ..End::default() };
        let end = self.connections.insert(number, [near, far], is_stable);
        let local = as_seen_by(peer, local, self.interfaces.has_linux_sockets(node));
        let hangs = !is_stable && self.connect_fault(kernel, end) == ConnectFault::Hang;
        let nanos = if self.has_linux_timers(node) {
            duration_nanos(backoff::CONNECT_TIMEOUT)
        } else {
            self.settings.limits.connect
        };
        let timeout = kernel.schedule(nanos, NetDue::ConnectTimeout(end).into());
        self.connections.get_mut(end.connection).expect("inserted above").timeout = Some(timeout);
        if hangs && self.has_linux_timers(node) {
            self.lose_first_syns(kernel, end);
        } else if hangs {
            return Ok(Accepted { end, local, peer });
        }
        self.send_control(kernel, end, SegmentKind::Syn);
        if self.settings.chaos.is_on {
            self.roll_partition(kernel, links[0]);
        }
        Ok(Accepted { end, local, peer })
    }

    fn connect_fault<E>(&mut self, kernel: &mut Kernel<E>, end: EndId) -> ConnectFault {
        let chance = self.settings.chaos.connect_failure;
        if chance.is_never() || kernel.spared.network {
            return ConnectFault::None;
        }
        let connection = self.connections.get_mut(end.connection).expect("the connection must exist");
        let (node, number) = (connection.end(end.side).node, connection.number);
        let site = connection.end(end.side).link.site(LinkFault::Connect);
        if !kernel.choices.happens(ChoiceFamily::Network, site, chance) {
            return ConnectFault::None;
        }
        let hangs = self.settings.chaos.connect_failure_mode == super::ConnectFailureMode::Probabilistic
            && kernel.choices.pick(ChoiceFamily::Network, site, 2) == 1;
        let may_refuse = kernel.allows(FaultFamily::ConnectRefused);
        if (hangs || !may_refuse) && kernel.allows(FaultFamily::ConnectHang) {
            kernel.fault(FaultFamily::ConnectHang, Some(node), || format!("connection {number}"));
            ConnectFault::Hang
        } else if may_refuse {
            connection.is_refused = true;
            ConnectFault::Refuse
        } else {
            ConnectFault::None
        }
    }

    /// The outcome of an attempt to connect.
    pub(crate) fn connect_outcome(&self, end: EndId) -> Poll<Result<(), ErrorKind>> {
        let state = self.connections.get(end.connection).map(|connection| connection.end(end.side));
        match state.map(|end| (end.tcp_state, end.is_owned)) {
            Some((TcpState::Connecting, true)) => Poll::Pending,
            Some((TcpState::Open, true)) => Poll::Ready(Ok(())),
            Some((TcpState::Failed(kind), _)) => Poll::Ready(Err(kind)),
            _ => Poll::Ready(Err(ErrorKind::NotConnected)),
        }
    }

    /// Handles an attempt to connect that arrived at its node.
    pub(super) fn syn_arrived<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, flow: EndId) {
        let far = flow.other();
        let connection = self.connections.get(far.connection).expect("the connection must exist");
        let end = connection.end(far.side);
        let (node, address, link, number) = (end.node, end.address, end.link, connection.number);
        let is_refused = connection.is_refused;
        if is_refused {
            kernel.fault(FaultFamily::ConnectRefused, Some(node), || format!("connection {number}"));
        }
        let listener = if is_refused {
            None
        } else {
            self.listeners.find(node, address, self.interfaces.has_linux_sockets(node)).map(ListenerId)
        };
        let is_queued = listener.is_some_and(|listener| self.queue_connection(kernel, listener, far, link));
        if is_queued {
            let end = self.connections.get_mut(far.connection).expect("looked up above").end_mut(far.side);
            end.tcp_state = TcpState::Open;
            end.is_owned = true;
            trace_events::connected(kernel, node, number);
            self.send_control(kernel, far, SegmentKind::SynAck);
        } else {
            self.send_control(kernel, far, SegmentKind::Refuse);
        }
    }

    /// Handles the answer to an attempt to connect.
    pub(super) fn syn_answered<E: From<NetDue>>(
        &mut self,
        kernel: &mut Kernel<E>,
        flow: EndId,
        outcome: Result<(), ErrorKind>,
    ) {
        let near = flow.other();
        let connection = self.connections.get_mut(near.connection).expect("the connection must exist");
        let number = connection.number;
        if let Some(timeout) = connection.timeout.take() {
            kernel.events.cancel(timeout);
        }
        let end = connection.end_mut(near.side);
        let node = end.node;
        if end.tcp_state == TcpState::Connecting {
            match outcome {
                Ok(()) => {
                    end.tcp_state = TcpState::Open;
                    kernel.wake(end.reader.take());
                    trace_events::connected(kernel, node, number);
                }
                Err(kind) => self.fail_end(kernel, near, kind),
            }
        } else if outcome.is_ok() {
            // The attempt has timed out, or its node has rebooted since. The peer must not wait for bytes.
            self.send_reset(kernel, near);
        }
        self.release_if_unseen(kernel, near.connection);
    }

    /// Fails an attempt to connect that was not answered in time.
    pub(super) fn connect_timed_out<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, end: EndId) {
        let Some(connection) = self.connections.get_mut(end.connection) else { return };
        connection.timeout = None;
        if connection.end(end.side).tcp_state == TcpState::Connecting {
            self.drop_segments(kernel, end);
            self.fail_end(kernel, end, ErrorKind::TimedOut);
            self.release_if_unseen(kernel, end.connection);
        }
    }

    /// Fails an end: every later operation on it returns this error.
    pub(super) fn fail_end<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, end: EndId, kind: ErrorKind) {
        let Some(connection) = self.connections.get_mut(end.connection) else { return };
        let (number, other) = (connection.number, connection.end(end.side.other()));
        let (peer, port) = (other.node, other.address.port());
        let state = connection.end_mut(end.side);
        if !matches!(state.tcp_state, TcpState::Open | TcpState::Connecting) {
            return;
        }
        state.tcp_state = TcpState::Failed(kind);
        let node = state.node;
        if kind == ErrorKind::ConnectionRefused && peer != node {
            kernel.refusals.handle_refusal(node, (peer, Some(port)), kernel.now);
        }
        state.timeouts.cancel(kernel);
        kernel.wake(state.reader.take());
        kernel.wake(state.writer.take());
        state.keeps_input = self.interfaces[node].runs_program || kind == ErrorKind::BrokenPipe;
        if !state.keeps_input {
            connection.flow_mut(end.side.other()).forget_arrived();
        }
        trace_events::closed(kernel, node, number, true);
    }

    /// Closes an end, because its program dropped it or closed both directions. Written bytes are still sent. If
    /// bytes arrived that were not read, they are lost, and the peer gets a reset.
    pub(crate) fn close_end<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, end: EndId) {
        self.leave(kernel, end, |connection| {
            if connection.flow(end.side.other()).arrived > 0 { SegmentKind::Reset } else { SegmentKind::Fin }
        });
    }

    /// Aborts the connection at once with a reset, even if written bytes are in flight.
    pub(crate) fn abort<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, end: EndId) {
        self.leave(kernel, end, |_| SegmentKind::Reset);
    }

    fn leave<E: From<NetDue>>(
        &mut self,
        kernel: &mut Kernel<E>,
        end: EndId,
        last_segment: impl FnOnce(&Connection) -> SegmentKind,
    ) {
        let Some(connection) = self.connections.get_mut(end.connection) else { return };
        let number = connection.number;
        let state = connection.end_mut(end.side);
        if !state.is_owned {
            return;
        }
        state.is_owned = false;
        let (node, tcp_state) = (state.node, state.tcp_state);
        state.timeouts.cancel(kernel);
        kernel.wake(state.reader.take());
        kernel.wake(state.writer.take());
        if matches!(tcp_state, TcpState::Open | TcpState::Connecting) {
            let last_segment = last_segment(connection);
            connection.flow_mut(end.side.other()).forget_arrived();
            trace_events::closed(kernel, node, number, last_segment == SegmentKind::Reset);
            match last_segment {
                SegmentKind::Fin => self.send_fin(kernel, end),
                _ => self.send_reset(kernel, end),
            }
        }
        self.release_if_unseen(kernel, end.connection);
    }

    /// Ends the flow that `end` writes, after all written bytes.
    pub(super) fn send_fin<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, end: EndId) {
        let Some(connection) = self.connections.get_mut(end.connection) else { return };
        let flow = connection.flow_mut(end.side);
        if flow.writing == Writing::On {
            flow.writing = Writing::Ended;
            self.send_control(kernel, end, SegmentKind::Fin);
        }
    }

    /// Sends a reset to the peer of `end`.
    pub(super) fn send_reset<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, end: EndId) {
        let Some(connection) = self.connections.get_mut(end.connection) else { return };
        let flow = connection.flow_mut(end.side);
        if flow.writing != Writing::Reset {
            flow.writing = Writing::Reset;
            self.send_control(kernel, end, SegmentKind::Reset);
        }
    }

    /// Releases a connection that no program can observe any more.
    pub(super) fn release_if_unseen<E>(&mut self, kernel: &mut Kernel<E>, id: SlotId) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        if connection.ends.iter().any(|end| end.is_owned) {
            return;
        }
        // An attempt to connect whose program is gone still opens a connection at the peer.
        let is_syn_in_flight = connection.end(Side::Far).tcp_state == TcpState::Absent
            && connection
                .flow(Side::Near)
                .segments
                .front()
                .is_some_and(|segment| segment.kind == SegmentKind::Syn);
        if is_syn_in_flight {
            return;
        }
        let events = connection
            .flows
            .iter_mut()
            .flat_map(|flow| [flow.due.take(), flow.retransmission_timeout.take(), flow.window.take()]);
        for event in events.chain([connection.timeout.take()]).flatten() {
            kernel.events.cancel(event);
        }
        self.connections.remove(id);
    }

    /// The node of `end`, for fault reports.
    pub(super) fn node_of_end(&self, end: EndId) -> Option<NodeId> {
        Some(self.connections.get(end.connection)?.end(end.side).node)
    }
}

/// Fault of an attempt to connect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ConnectFault {
    None,
    Refuse,
    Hang,
}
