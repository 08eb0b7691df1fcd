//! Delivery of stream segments: sending, faults that stop them, and arrival.

use std::io::ErrorKind;

use super::config::latency::duration_nanos;
use super::link::{Gate, LinkId, Stop};
use super::{NetDue, Network};
use crate::kernel::Kernel;
use crate::kernel::fault_log::FaultFamily;
use crate::kernel::fault_log::effects::Effect;
use crate::net::message_rules::PendingMessage;
use crate::net::slab::SlotId;
use crate::net::tcp::backoff::DATA_TIMEOUT;
use crate::net::tcp::connection::{EndId, SegmentKind, TcpSegment, TcpState, Writing};
use crate::net::tcp::sender::Sender;
use crate::net::trace_events;

impl Network {
    /// Sends a segment without data from `end`.
    #[inline(never)]
    pub(super) fn send_control<E: From<NetDue>>(
        &mut self,
        kernel: &mut Kernel<E>,
        end: EndId,
        kind: SegmentKind,
    ) {
        if let Some(connection) = self.connections.get_mut(end.connection) {
            let sender = Sender {
                links: &mut self.links,
                settings: &self.settings,
                messages_sent: &mut self.messages_sent,
            };
            sender.send(kernel, connection, end, kind, &[]);
        }
    }

    /// Handles the due time of a flow's first segment.
    #[expect(clippy::inline_always, reason = "a few instructions that run for every message")]
    #[inline(always)]
    pub(crate) fn arrive<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, id: EndId) {
        let Some(connection) = self.connections.get_mut(id.connection) else { return };
        let (receiver, flow) = connection.receiver_and_flow(id.side);
        flow.due = None;
        let is_path_clear = || {
            self.links[receiver.link_in].is_clear(kernel.now)
                && self.links[receiver.link].partitions == 0
                && flow.is_unobstructed(kernel.now)
                && !self.filter.is_on()
                && !self.settings.chaos.is_on
        };
        let is_unobstructed = receiver.tcp_state == TcpState::Open
            && receiver.is_owned
            && (self.is_undisturbed || is_path_clear());
        // Fast path: most segments are data that nothing stops.
        if is_unobstructed {
            while let Some(segment) = flow.segments.front()
                && segment.kind == SegmentKind::Data
                && segment.arrival <= kernel.now
            {
                flow.arrived += segment.bytes as usize;
                trace_events::delivered(kernel, receiver.node, segment.message, segment.digest);
                flow.segments.pop_front();
            }
            kernel.wake(receiver.reader.take());
            if flow.segments.is_empty() {
                return;
            }
        }
        self.deliver_others(kernel, id);
    }

    #[inline(never)]
    fn deliver_others<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, id: EndId) {
        while self.deliver_first(kernel, id) {}
    }

    /// Delivers the first segment of a flow if it may pass now. Returns whether to look at the next one.
    fn deliver_first<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, id: EndId) -> bool {
        let Some(connection) = self.connections.get_mut(id.connection) else { return false };
        let link = &self.links[connection.end(id.side).link];
        let gate = link.gate(kernel.now);
        let (number, is_stable) = (connection.number, connection.is_stable);
        let receiver = connection.end(id.side.other());
        let (node, tcp_state, is_owned) = (receiver.node, receiver.tcp_state, receiver.is_owned);
        let flow = connection.flow_mut(id.side);
        let Some(segment) = flow.segments.front_mut() else { return false };
        if segment.arrival > kernel.now {
            flow.due = Some(kernel.events.put(segment.arrival, NetDue::Arrive(id).into()));
            return false;
        }
        let opens = match gate {
            Gate::Closed(stop) => {
                self.freeze(kernel, id, stop);
                return false;
            }
            _ if is_stable => kernel.now,
            Gate::Open => flow.stalled_until,
            Gate::Until(opens) => flow.stalled_until.max(opens),
        };
        if opens > kernel.now {
            segment.arrival = opens;
            flow.clogged_until = opens;
            let message = segment.message;
            flow.due = Some(kernel.events.put(opens, NetDue::Arrive(id).into()));
            kernel.fault(FaultFamily::Clog, Some(node), || {
                format!("connection {number}: message {message} delayed until {opens}")
            });
            return false;
        }
        if self.filter.is_on() && !segment.has_passed_rule {
            flow.is_frozen = true;
            self.filter.submit(PendingMessage::Segment(id));
            return false;
        }
        if self.interfaces[node].ignores(tcp_state) {
            self.freeze(kernel, id, Stop::Unheard);
            return false;
        }
        let segment = *segment;
        flow.segments.pop_front();
        if flow.is_severed {
            flow.lose_segment(segment.bytes as usize);
            trace_events::dropped(kernel, Some(node), segment.message);
            self.start_retransmission_timeout(kernel, id);
            self.reset_if_severed(kernel, id);
            return true;
        }
        if segment.kind == SegmentKind::Data && tcp_state == TcpState::Open && is_owned {
            self.data_arrived(kernel, id, segment);
        } else {
            trace_events::delivered(kernel, node, segment.message, segment.digest);
            self.segment_arrived(kernel, id, segment, tcp_state);
        }
        true
    }

    fn data_arrived<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, id: EndId, segment: TcpSegment) {
        let digest =
            if self.settings.chaos.is_on { self.flip_bits(kernel, id, segment) } else { segment.digest };
        let connection = self.connections.get_mut(id.connection).expect("the connection must exist");
        connection.flow_mut(id.side).arrived += segment.bytes as usize;
        let receiver = connection.end_mut(id.side.other());
        kernel.wake(receiver.reader.take());
        let (node, return_link) = (receiver.node, receiver.link);
        trace_events::delivered(kernel, node, segment.message, digest);
        self.expect_acknowledgement(kernel, id, return_link);
    }

    fn segment_arrived<E: From<NetDue>>(
        &mut self,
        kernel: &mut Kernel<E>,
        id: EndId,
        segment: TcpSegment,
        tcp_state: TcpState,
    ) {
        let receiver = id.other();
        match segment.kind {
            SegmentKind::Syn => self.syn_arrived(kernel, id),
            SegmentKind::SynAck => self.syn_answered(kernel, id, Ok(())),
            SegmentKind::Refuse => self.syn_answered(kernel, id, Err(ErrorKind::ConnectionRefused)),
            SegmentKind::Data => {
                // No program reads at this end, so its operating system answers with a reset.
                let connection = self.connections.get_mut(id.connection).expect("the connection must exist");
                connection.flow_mut(id.side).forget_segment(segment.bytes as usize);
                self.answer_with_reset(kernel, id);
            }
            SegmentKind::Fin => match tcp_state {
                TcpState::Vanished { .. } => self.answer_with_reset(kernel, id),
                TcpState::Failed(_) if self.misses_reset(id) => self.answer_with_reset(kernel, id),
                _ => self.fin_arrived(kernel, id),
            },
            SegmentKind::Reset => {
                self.drop_segments(kernel, receiver);
                let connection = self.connections.get(id.connection).expect("the connection must exist");
                let is_broken_pipe = connection.flow(id.side).has_ended
                    && self.interfaces.has_linux_sockets(connection.end(receiver.side).node);
                let kind = if is_broken_pipe { ErrorKind::BrokenPipe } else { ErrorKind::ConnectionReset };
                self.fail_end(kernel, receiver, kind);
                self.release_if_unseen(kernel, id.connection);
            }
        }
    }

    /// Handles a segment of `id` at an end that is gone. Unless the reset arrives, the connection is half open, and the
    /// writer retransmits in vain.
    fn answer_with_reset<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, id: EndId) {
        if self.misses_reset(id) {
            let connection = self.connections.get_mut(id.connection).expect("the connection must exist");
            connection.flow_mut(id.side).is_severed = true;
            self.start_retransmission_timeout(kernel, id);
            self.reset_if_severed(kernel, id);
        }
        self.send_reset(kernel, id.other());
    }

    /// Whether the one reset of its peer may never reach `id`, which has no timeout for that.
    fn misses_reset(&self, id: EndId) -> bool {
        let connection = self.connections.get(id.connection).expect("the connection must exist");
        let (end, back) = (connection.end(id.side), connection.flow(id.side.other()));
        let is_lost = back.is_severed
            || self.links[end.link_in].is_closed()
            || back.writing == Writing::Reset && back.segments.is_empty();
        is_lost && end.is_owned && end.tcp_state == TcpState::Open && !connection.fails_in_silence(id.side)
    }

    fn fin_arrived<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, id: EndId) {
        let connection = self.connections.get_mut(id.connection).expect("the connection must exist");
        connection.flow_mut(id.side).has_ended = true;
        let receiver = connection.end_mut(id.side.other());
        kernel.wake(receiver.reader.take());
        let return_link = receiver.link;
        self.expect_acknowledgement(kernel, id, return_link);
    }

    /// Freezes a flow whose first segment cannot pass. Its writer retransmits, and gives up after the timeout unless a
    /// test holds the link.
    fn freeze<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, id: EndId, stop: Stop) {
        let connection = self.connections.get_mut(id.connection).expect("the connection must exist");
        let (node, number) = (connection.end(id.side).node, connection.number);
        let receiver = connection.end(id.side.other()).node;
        // An end that vanished does not retransmit.
        if matches!(connection.end(id.side).tcp_state, TcpState::Vanished { .. }) {
            self.drop_segments(kernel, id);
            return;
        }
        let backs_off = stop != Stop::Held && self.has_linux_timers(node);
        let flow = self.connections.get_mut(id.connection).expect("looked up above").flow_mut(id.side);
        flow.is_frozen = true;
        flow.stopped_at = backs_off.then_some(kernel.now);
        let bytes: u64 = flow.segments.iter().map(|segment| u64::from(segment.bytes)).sum();
        if stop == Stop::Partition {
            kernel.faults.note_effect(receiver, Effect::Partition);
            kernel.fault(FaultFamily::Partition, Some(node), || {
                format!("connection {number}: {bytes} bytes cannot reach the other end")
            });
        }
        if stop != Stop::Held {
            self.start_retransmission_timeout(kernel, id);
        }
    }

    /// Starts the retransmission timeout of `id`, because its data is not acknowledged from now on.
    pub(super) fn start_retransmission_timeout<E: From<NetDue>>(
        &mut self,
        kernel: &mut Kernel<E>,
        id: EndId,
    ) {
        let Some(node) = self.node_of_end(id) else { return };
        let default = if self.has_linux_timers(node) {
            duration_nanos(DATA_TIMEOUT)
        } else {
            self.settings.limits.retransmission
        };
        let connection = self.connections.get_mut(id.connection).expect("looked up above");
        // An attempt to connect has its own timeout.
        let is_connecting = connection.end(id.side).tcp_state == TcpState::Connecting;
        let nanos = connection.end(id.side).timeouts.user.unwrap_or(default);
        let flow = connection.flow_mut(id.side);
        if flow.retransmission_timeout.is_none() && !is_connecting {
            let event = kernel.schedule(nanos, NetDue::RetransmissionTimeout(id).into());
            flow.retransmission_timeout = Some(event);
        }
    }

    /// Handles the acknowledgement of a segment of `id` that arrived. It is lost if the link `return_link` is closed.
    fn expect_acknowledgement<E: From<NetDue>>(
        &mut self,
        kernel: &mut Kernel<E>,
        id: EndId,
        return_link: LinkId,
    ) {
        if self.links[return_link].is_closed() {
            self.start_retransmission_timeout(kernel, id);
        }
    }

    /// Drops all segments in flight from `end`.
    pub(super) fn drop_segments<E>(&mut self, kernel: &mut Kernel<E>, end: EndId) {
        let Some(connection) = self.connections.get_mut(end.connection) else { return };
        let node = connection.end(end.side.other()).node;
        let flow = connection.flow_mut(end.side);
        for segment in &flow.segments {
            trace_events::dropped(kernel, Some(node), segment.message);
        }
        flow.forget_in_flight();
        flow.is_frozen = false;
        flow.stopped_at = None;
        for event in [flow.due.take(), flow.retransmission_timeout.take()].into_iter().flatten() {
            kernel.events.cancel(event);
        }
    }

    /// Sends all stopped segments on `link` again, because it is open or another obstacle may be gone.
    pub(super) fn thaw<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, link: LinkId) {
        for connection in self.connections.ids() {
            self.thaw_connection(kernel, link, connection);
        }
    }

    pub(super) fn thaw_connection<E: From<NetDue>>(
        &mut self,
        kernel: &mut Kernel<E>,
        link: LinkId,
        connection: SlotId,
    ) {
        for side in crate::net::tcp::connection::Side::BOTH {
            let id = EndId { connection, side };
            let Some(state) = self.connections.get(connection) else { continue };
            if state.end(side).link == link {
                self.retransmit(kernel, id);
            }
            let Some(state) = self.connections.get(connection) else { continue };
            if state.end(side.other()).link == link {
                self.acknowledge(kernel, id);
            }
        }
    }

    /// Sends a stopped flow again, at once or after its backoff.
    fn retransmit<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, id: EndId) {
        let flow = self.connections.get(id.connection).expect("the connection must exist").flow(id.side);
        if !flow.is_frozen || self.filter.is_pending(PendingMessage::Segment(id)) {
            return;
        }
        match flow.stopped_at {
            Some(stopped_at) => self.back_off(kernel, id, stopped_at),
            None => self.resend(kernel, id),
        }
    }

    /// Sends the first segment of a stopped flow again. The others follow it.
    pub(super) fn resend<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, id: EndId) {
        let connection = self.connections.get_mut(id.connection).expect("the connection must exist");
        let link = connection.end(id.side).link;
        let flow = connection.flow_mut(id.side);
        flow.is_frozen = false;
        flow.stopped_at = None;
        if let Some(retransmission_timeout) = flow.retransmission_timeout.take() {
            kernel.events.cancel(retransmission_timeout);
        }
        let Some(segment) = flow.segments.front_mut() else { return };
        let link = &mut self.links[link];
        let nanos = link.transit(&mut kernel.choices, &self.settings, kernel.now, u64::from(segment.bytes));
        segment.arrival = kernel.now.after_nanos(nanos);
        flow.due = Some(kernel.events.put(segment.arrival, NetDue::Arrive(id).into()));
        flow.last_arrival = flow.last_arrival.max(segment.arrival);
    }

    /// Handles that acknowledgements reach `id` again.
    fn acknowledge<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, id: EndId) {
        let connection = self.connections.get_mut(id.connection).expect("the connection must exist");
        let waits = connection.end(id.side).writer.is_some();
        let flow = connection.flow_mut(id.side);
        if !flow.is_frozen
            && !flow.is_severed
            && let Some(retransmission_timeout) = flow.retransmission_timeout.take()
        {
            kernel.events.cancel(retransmission_timeout);
        }
        if waits {
            self.send_window_update(kernel, id);
        }
    }
}
