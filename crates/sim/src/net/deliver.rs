//! Delivery of stream pieces: sending, faults that stop them, and arrival.

use std::io::ErrorKind;

use super::hosts::Power;
use super::link::{Gate, LinkId, Stop};
use super::{NetDue, Network};
use crate::kernel::Kernel;
use crate::kernel::fault_log::FaultFamily;
use crate::net::message_rules::Question;
use crate::net::tcp::connection::{EndId, Fate, Piece, PieceKind};
use crate::net::tcp::sender::Sender;
use crate::net::trace_events;

impl Network {
    /// Sends a piece without data from `end`.
    #[inline(never)]
    pub(super) fn launch<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, end: EndId, kind: PieceKind) {
        if let Some(connection) = self.connections.get_mut(end.connection) {
            let sender = Sender {
                links: &mut self.links,
                settings: &self.settings,
                messages_sent: &mut self.messages_sent,
            };
            sender.send(kernel, connection, end, kind, &[]);
        }
    }

    /// Handles the due time of a flow's first piece.
    #[expect(clippy::inline_always, reason = "a few instructions that run for every message")]
    #[inline(always)]
    pub(crate) fn arrive<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, id: EndId) {
        let Some(connection) = self.connections.get_mut(id.connection) else { return };
        let (receiver, flow) = connection.receiver_and_flow(id.side);
        flow.due = None;
        let is_stopped_by_none = || {
            self.links[receiver.way_in].is_clear(kernel.now)
                && self.links[receiver.link].partitions == 0
                && flow.is_plain(kernel.now)
                && !self.filter.is_on()
                && !self.settings.chaos.is_on
        };
        let is_plain =
            receiver.fate == Fate::Open && receiver.is_owned && (self.is_undisturbed || is_stopped_by_none());
        // Fast path: most pieces are data that nothing stops.
        if is_plain {
            while let Some(piece) = flow.pieces.front()
                && piece.kind == PieceKind::Data
                && piece.arrival <= kernel.now
            {
                flow.arrived += piece.bytes as usize;
                trace_events::delivered(kernel, receiver.node, piece.message, piece.digest);
                flow.pieces.pop_front();
            }
            kernel.wake(receiver.reader.take());
            if flow.pieces.is_empty() {
                return;
            }
        }
        self.deliver_others(kernel, id);
    }

    #[inline(never)]
    fn deliver_others<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, id: EndId) {
        while self.deliver_first(kernel, id) {}
    }

    /// Delivers the first piece of a flow if it may pass now. Returns whether to look at the next one.
    fn deliver_first<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, id: EndId) -> bool {
        let Some(connection) = self.connections.get_mut(id.connection) else { return false };
        let link = &self.links[connection.end(id.side).link];
        let gate = link.gate(kernel.now);
        let (number, is_stable) = (connection.number, connection.is_stable);
        let receiver = connection.end(id.side.other());
        let (node, fate, is_owned) = (receiver.node, receiver.fate, receiver.is_owned);
        let flow = connection.flow_mut(id.side);
        let Some(piece) = flow.pieces.front_mut() else { return false };
        if piece.arrival > kernel.now {
            flow.due = Some(kernel.events.put(piece.arrival, NetDue::Arrive(id).into()));
            return false;
        }
        let opens = match gate {
            Gate::Closed(stop) => {
                self.freeze(kernel, id, stop);
                return false;
            }
            _ if is_stable => kernel.now,
            Gate::Open => flow.standstill_until,
            Gate::Until(opens) => flow.standstill_until.max(opens),
        };
        if opens > kernel.now {
            piece.arrival = opens;
            flow.clogged_until = opens;
            let message = piece.message;
            flow.due = Some(kernel.events.put(opens, NetDue::Arrive(id).into()));
            kernel.fault(FaultFamily::Clog, Some(node), || {
                format!("connection {number}: message {message} delayed until {opens}")
            });
            return false;
        }
        if self.filter.is_on() && !piece.is_judged {
            flow.is_frozen = true;
            self.filter.submit(Question::Piece(id));
            return false;
        }
        let host = &self.hosts[node];
        let is_unheard = match fate {
            Fate::Vanished { boot } => host.power != Power::On || host.boot == boot,
            Fate::Absent => host.power == Power::Silent,
            _ => false,
        };
        if is_unheard {
            self.freeze(kernel, id, Stop::Unheard);
            return false;
        }
        let piece = *piece;
        flow.pieces.pop_front();
        if flow.is_severed {
            flow.lose_piece(piece.bytes as usize);
            trace_events::dropped(kernel, Some(node), piece.message);
            self.expect_no_answer(kernel, id);
            return true;
        }
        if piece.kind == PieceKind::Data && fate == Fate::Open && is_owned {
            self.data_arrived(kernel, id, piece);
        } else {
            trace_events::delivered(kernel, node, piece.message, piece.digest);
            self.piece_arrived(kernel, id, piece, fate);
        }
        true
    }

    fn data_arrived<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, id: EndId, piece: Piece) {
        let digest = if self.settings.chaos.is_on { self.flip_bits(kernel, id, piece) } else { piece.digest };
        let connection = self.connections.get_mut(id.connection).expect("the connection must exist");
        connection.flow_mut(id.side).arrived += piece.bytes as usize;
        let receiver = connection.end_mut(id.side.other());
        kernel.wake(receiver.reader.take());
        let (node, way_back) = (receiver.node, receiver.link);
        trace_events::delivered(kernel, node, piece.message, digest);
        self.expect_acknowledgement(kernel, id, way_back);
    }

    fn piece_arrived<E: From<NetDue>>(
        &mut self,
        kernel: &mut Kernel<E>,
        id: EndId,
        piece: Piece,
        fate: Fate,
    ) {
        let receiver = id.other();
        match piece.kind {
            PieceKind::Syn => self.syn_arrived(kernel, id),
            PieceKind::SynAck => self.syn_answered(kernel, id, Ok(())),
            PieceKind::Refuse => self.syn_answered(kernel, id, Err(ErrorKind::ConnectionRefused)),
            PieceKind::Data => {
                // No program reads at this end, so its operating system answers with a reset.
                let connection = self.connections.get_mut(id.connection).expect("the connection must exist");
                connection.flow_mut(id.side).forget_piece(piece.bytes as usize);
                self.send_reset(kernel, receiver);
            }
            PieceKind::Fin => match fate {
                Fate::Vanished { .. } => self.send_reset(kernel, receiver),
                _ => self.fin_arrived(kernel, id),
            },
            PieceKind::Reset => {
                self.drop_pieces(kernel, receiver);
                self.fail_end(kernel, receiver, ErrorKind::ConnectionReset);
                self.release_if_unseen(kernel, id.connection);
            }
        }
    }

    fn fin_arrived<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, id: EndId) {
        let connection = self.connections.get_mut(id.connection).expect("the connection must exist");
        connection.flow_mut(id.side).has_ended = true;
        let receiver = connection.end_mut(id.side.other());
        kernel.wake(receiver.reader.take());
        let way_back = receiver.link;
        self.expect_acknowledgement(kernel, id, way_back);
    }

    /// Freezes a flow whose first piece cannot pass. Its writer retransmits, and gives up after the time-out unless a
    /// test holds the link.
    fn freeze<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, id: EndId, stop: Stop) {
        let connection = self.connections.get_mut(id.connection).expect("the connection must exist");
        let (node, number) = (connection.end(id.side).node, connection.number);
        // An end that vanished does not retransmit.
        if matches!(connection.end(id.side).fate, Fate::Vanished { .. }) {
            self.drop_pieces(kernel, id);
            return;
        }
        let flow = connection.flow_mut(id.side);
        flow.is_frozen = true;
        let bytes: u64 = flow.pieces.iter().map(|piece| u64::from(piece.bytes)).sum();
        if stop == Stop::Partition {
            kernel.fault(FaultFamily::Partition, Some(node), || {
                format!("connection {number}: {bytes} bytes cannot reach the other end")
            });
        }
        if stop != Stop::Held {
            self.expect_no_answer(kernel, id);
        }
    }

    /// Starts the retransmission time-out of `id`, because its data is not acknowledged from now on.
    pub(super) fn expect_no_answer<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, id: EndId) {
        let Some(connection) = self.connections.get_mut(id.connection) else { return };
        // An attempt to connect has its own time-out.
        let is_connecting = connection.end(id.side).fate == Fate::Connecting;
        let nanos = connection.end(id.side).timeouts.user.unwrap_or(self.settings.limits.retransmission);
        let flow = connection.flow_mut(id.side);
        if flow.give_up.is_none() && !is_connecting {
            let event = kernel.schedule(nanos, NetDue::GiveUp(id).into());
            flow.give_up = Some(event);
        }
    }

    /// Handles the acknowledgement of a piece of `id` that arrived. It is lost if the link `way_back` is closed.
    fn expect_acknowledgement<E: From<NetDue>>(
        &mut self,
        kernel: &mut Kernel<E>,
        id: EndId,
        way_back: LinkId,
    ) {
        if self.links[way_back].is_closed() {
            self.expect_no_answer(kernel, id);
        }
    }

    /// Drops all pieces in flight from `end`.
    pub(super) fn drop_pieces<E>(&mut self, kernel: &mut Kernel<E>, end: EndId) {
        let Some(connection) = self.connections.get_mut(end.connection) else { return };
        let node = connection.end(end.side.other()).node;
        let flow = connection.flow_mut(end.side);
        for piece in &flow.pieces {
            trace_events::dropped(kernel, Some(node), piece.message);
        }
        flow.forget_under_way();
        flow.is_frozen = false;
        for event in [flow.due.take(), flow.give_up.take()].into_iter().flatten() {
            kernel.events.cancel(event);
        }
    }

    /// Sends all stopped pieces on `link` again, because it is open or another obstacle may be gone.
    pub(super) fn thaw<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, link: LinkId) {
        for connection in self.connections.ids() {
            for side in crate::net::tcp::connection::Side::BOTH {
                let id = EndId { connection, side };
                let Some(state) = self.connections.get(connection) else { continue };
                if state.end(side).link == link {
                    self.send_again(kernel, id);
                }
                let Some(state) = self.connections.get(connection) else { continue };
                if state.end(side.other()).link == link {
                    self.acknowledge(kernel, id);
                }
            }
        }
    }

    /// Sends the first piece of a stopped flow again. The others follow it.
    fn send_again<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, id: EndId) {
        let connection = self.connections.get_mut(id.connection).expect("the connection must exist");
        let link = connection.end(id.side).link;
        let flow = connection.flow_mut(id.side);
        if !flow.is_frozen || self.filter.is_pending(Question::Piece(id)) {
            return;
        }
        flow.is_frozen = false;
        if let Some(give_up) = flow.give_up.take() {
            kernel.events.cancel(give_up);
        }
        let Some(piece) = flow.pieces.front_mut() else { return };
        let link = &mut self.links[link];
        let nanos = link.transit(&mut kernel.choices, &self.settings, kernel.now, u64::from(piece.bytes));
        piece.arrival = kernel.now.after_nanos(nanos);
        flow.due = Some(kernel.events.put(piece.arrival, NetDue::Arrive(id).into()));
        flow.last_arrival = flow.last_arrival.max(piece.arrival);
    }

    /// Handles that acknowledgements reach `id` again.
    fn acknowledge<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, id: EndId) {
        let connection = self.connections.get_mut(id.connection).expect("the connection must exist");
        let waits = connection.end(id.side).writer.is_some();
        let flow = connection.flow_mut(id.side);
        if !flow.is_frozen
            && !flow.is_severed
            && let Some(give_up) = flow.give_up.take()
        {
            kernel.events.cancel(give_up);
        }
        if waits {
            self.tell_window(kernel, id);
        }
    }
}
