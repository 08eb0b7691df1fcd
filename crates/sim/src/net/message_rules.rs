//! Control of single messages by tests: rules that decide about each message, held links, and a list of all messages
//! in flight.

use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use super::link::link_between;
use super::slab::SlotId;
use super::{NetDue, Network};
use crate::kernel::time::SimTime;
use crate::kernel::{Kernel, NodeId};
use crate::net::config::latency::duration_nanos;
use crate::net::tcp::connection::{EndId, Piece, PieceKind};

/// A message that was sent, but not delivered yet: a datagram, a piece of a TCP stream, or the opening or closing of a
/// connection.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Message {
    /// The message's number in the run.
    pub number: u64,
    /// The node that sent the message.
    pub from: NodeId,
    /// The node that receives the message.
    pub to: NodeId,
    /// The number of the message's connection, or `None` for a datagram.
    pub connection: Option<u64>,
    /// The message's bytes. Empty for messages that open or close connections, and for empty datagrams.
    pub payload: Vec<u8>,
    /// The simulated time at which the message arrives, unless a fault or a rule stops it.
    pub arrival: SimTime,
}

/// The decision of a rule about a message. See `SimNetwork::set_rule`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MessageAction {
    /// Deliver the message.
    Pass,
    /// Deliver the message this much later. Later bytes of the same stream wait for it.
    Delay(Duration),
    /// Drop the message. A datagram is then lost. A piece of a stream is sent again after 200 ms. If it is dropped
    /// again, each wait is twice as long as the one before, up to 12.8 s. If the piece does not pass within the
    /// [`retransmission_timeout`](crate::NetworkLimits#structfield.retransmission_timeout), the connection is reset.
    Drop,
}

/// A test's rule.
pub(crate) type Rule = Rc<dyn Fn(&Message) -> MessageAction>;

/// A message that awaits the rule's decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Question {
    /// The first piece of a flow.
    Piece(EndId),
    Datagram(SlotId),
}

/// The test's rule, and the messages that await its decision.
#[derive(Default)]
pub(super) struct MessageFilter {
    rule: Option<Rule>,
    pending: VecDeque<Question>,
}

impl MessageFilter {
    /// Whether a rule is set.
    pub(super) const fn is_on(&self) -> bool {
        self.rule.is_some()
    }

    /// Queues a message for the rule's decision.
    pub(super) fn submit(&mut self, message: Question) {
        self.pending.push_back(message);
    }

    /// Whether `message` awaits the rule's decision.
    pub(super) fn is_pending(&self, message: Question) -> bool {
        self.pending.contains(&message)
    }
}

impl Network {
    /// Sets the rule that decides about each message on arrival, and returns the previous one. With `None`, all
    /// messages pass, including those that await a decision.
    pub(crate) fn set_rule(&mut self, rule: Option<Rule>) -> Option<Rule> {
        self.is_undisturbed = false;
        std::mem::replace(&mut self.filter.rule, rule)
    }

    /// Whether any message awaits the rule's decision.
    pub(crate) fn has_questions(&self) -> bool {
        !self.filter.pending.is_empty()
    }

    /// Returns the message that has awaited a decision longest, and the rule. The world calls the rule while nothing is
    /// borrowed, and reports the decision to [`Self::answer`].
    pub(crate) fn poll_question(&mut self) -> Option<(Question, Message, Option<Rule>)> {
        while let Some(question) = self.filter.pending.pop_front() {
            let message = match question {
                Question::Piece(flow) => self.messages_of(flow, 1).pop(),
                Question::Datagram(slot) => self.datagram_message(slot),
            };
            if let Some(message) = message {
                return Some((question, message, self.filter.rule.clone()));
            }
        }
        None
    }

    /// Applies the rule's decision about message `number`.
    pub(crate) fn answer<E: From<NetDue>>(
        &mut self,
        kernel: &mut Kernel<E>,
        question: Question,
        number: u64,
        verdict: MessageAction,
    ) {
        match question {
            Question::Piece(flow) => self.answer_piece(kernel, flow, number, verdict),
            Question::Datagram(slot) => {
                let Some(datagram) = self.udp.datagrams.get_mut(slot) else { return };
                let wait = match verdict {
                    MessageAction::Drop => return self.drop_datagram(kernel, slot),
                    MessageAction::Delay(wait) => duration_nanos(wait),
                    MessageAction::Pass => 0,
                };
                datagram.is_judged = true;
                kernel.schedule(wait, NetDue::Datagram(slot).into());
            }
        }
    }

    fn answer_piece<E: From<NetDue>>(
        &mut self,
        kernel: &mut Kernel<E>,
        flow: EndId,
        number: u64,
        verdict: MessageAction,
    ) {
        let Some(connection) = self.connections.get_mut(flow.connection) else { return };
        let state = connection.flow_mut(flow.side);
        let Some(piece) = state.pieces.front_mut().filter(|piece| piece.message == number) else { return };
        let wait = match verdict {
            MessageAction::Drop => {
                let wait = RETRANSMISSION_NANOS << piece.drops.min(6);
                piece.drops = piece.drops.saturating_add(1);
                wait
            }
            MessageAction::Delay(wait) => duration_nanos(wait),
            MessageAction::Pass => 0,
        };
        piece.is_judged = verdict != MessageAction::Drop;
        piece.arrival = kernel.now.after_nanos(wait);
        state.is_frozen = false;
        state.due = Some(kernel.schedule(wait, NetDue::Arrive(flow).into()));
        if verdict == MessageAction::Drop {
            self.expect_no_answer(kernel, flow);
        } else if let Some(give_up) = state.give_up.take() {
            kernel.events.cancel(give_up);
        }
    }

    /// Holds all messages from one node to another. None is lost, and no established connection times out because of
    /// it.
    pub(crate) fn hold(&mut self, from: NodeId, to: NodeId) {
        self.is_undisturbed = false;
        self.link_mut(link_between(from, to)).is_held = true;
    }

    /// Sends the held messages again, in their order.
    pub(crate) fn release<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, from: NodeId, to: NodeId) {
        let link = link_between(from, to);
        if std::mem::take(&mut self.link_mut(link).is_held) {
            self.thaw(kernel, link);
            self.release_datagrams(kernel, link);
        }
    }

    /// All messages in flight, ordered by number.
    pub(crate) fn messages(&self) -> Vec<Message> {
        let flows = self.connections.ends();
        let mut all: Vec<Message> = flows.flat_map(|flow| self.messages_of(flow, usize::MAX)).collect();
        all.extend(self.udp.in_flight().filter_map(|slot| self.datagram_message(slot)));
        all.sort_by_key(|message| message.number);
        all
    }

    /// The first `count_max` messages in flight of a flow.
    fn messages_of(&self, flow: EndId, count_max: usize) -> Vec<Message> {
        let Some(connection) = self.connections.get(flow.connection) else { return Vec::new() };
        let (from, to) = (connection.end(flow.side).node, connection.end(flow.side.other()).node);
        let state = connection.flow(flow.side);
        let mut bytes = state.under_way();
        let message = |piece: &Piece| {
            let count = if piece.kind == PieceKind::Data { piece.bytes as usize } else { 0 };
            let (payload, rest) = bytes.split_at(count);
            bytes = rest;
            Message {
                number: piece.message,
                from,
                to,
                connection: Some(connection.number),
                payload: payload.to_vec(),
                arrival: piece.arrival,
            }
        };
        state.pieces.iter().take(count_max).map(message).collect()
    }

    fn datagram_message(&self, slot: SlotId) -> Option<Message> {
        let datagram = self.udp.datagrams.get(slot)?;
        let link = self.link(datagram.link);
        Some(Message {
            number: datagram.message,
            from: link.from,
            to: link.to,
            connection: None,
            payload: datagram.bytes.clone(),
            arrival: datagram.arrival,
        })
    }
}

/// Delay of the first retransmission of a dropped piece: the minimum of Linux.
const RETRANSMISSION_NANOS: u64 = 200_000_000;
