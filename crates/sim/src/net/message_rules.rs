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
use crate::net::tcp::connection::{EndId, SegmentKind, TcpSegment};

/// A message that was sent, but not delivered yet: a datagram, a TCP segment, or the opening or closing of a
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
    /// Drop the message. A datagram is then lost. A TCP segment is sent again after 200 ms. If it is dropped
    /// again, each wait is twice as long as the one before, up to 12.8 s. If the segment does not pass within the
    /// [`retransmission_timeout`](crate::NetworkLimits#structfield.retransmission_timeout), the connection is reset.
    Drop,
}

/// A test's rule.
pub(crate) type Rule = Rc<dyn Fn(&Message) -> MessageAction>;

/// A message that awaits the rule's decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PendingMessage {
    /// The first segment of a flow.
    Segment(EndId),
    Datagram(SlotId),
}

/// The test's rule, and the messages that await its decision.
#[derive(Default)]
pub(super) struct MessageFilter {
    rule: Option<Rule>,
    pending: VecDeque<PendingMessage>,
}

impl MessageFilter {
    /// Whether a rule is set.
    pub(super) const fn is_on(&self) -> bool {
        self.rule.is_some()
    }

    /// Queues a message for the rule's decision.
    pub(super) fn submit(&mut self, message: PendingMessage) {
        self.pending.push_back(message);
    }

    /// Whether `message` awaits the rule's decision.
    pub(super) fn is_pending(&self, message: PendingMessage) -> bool {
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
    pub(crate) fn has_pending_messages(&self) -> bool {
        !self.filter.pending.is_empty()
    }

    /// Returns the message that has awaited a decision longest, and the rule. The world calls the rule while nothing is
    /// borrowed, and reports the decision to [`Self::apply_action`].
    pub(crate) fn poll_pending_message(&mut self) -> Option<(PendingMessage, Message, Option<Rule>)> {
        while let Some(pending) = self.filter.pending.pop_front() {
            let message = match pending {
                PendingMessage::Segment(flow) => self.messages_of(flow, 1).pop(),
                PendingMessage::Datagram(slot) => self.datagram_message(slot),
            };
            if let Some(message) = message {
                return Some((pending, message, self.filter.rule.clone()));
            }
        }
        None
    }

    /// Applies the rule's decision about message `number`.
    pub(crate) fn apply_action<E: From<NetDue>>(
        &mut self,
        kernel: &mut Kernel<E>,
        pending: PendingMessage,
        number: u64,
        verdict: MessageAction,
    ) {
        match pending {
            PendingMessage::Segment(flow) => self.apply_to_segment(kernel, flow, number, verdict),
            PendingMessage::Datagram(slot) => {
                let Some(datagram) = self.udp.datagrams.get_mut(slot) else { return };
                let wait = match verdict {
                    MessageAction::Drop => return self.drop_datagram(kernel, slot),
                    MessageAction::Delay(wait) => duration_nanos(wait),
                    MessageAction::Pass => 0,
                };
                datagram.has_passed_rule = true;
                kernel.schedule(wait, NetDue::Datagram(slot).into());
            }
        }
    }

    fn apply_to_segment<E: From<NetDue>>(
        &mut self,
        kernel: &mut Kernel<E>,
        flow: EndId,
        number: u64,
        verdict: MessageAction,
    ) {
        let Some(connection) = self.connections.get_mut(flow.connection) else { return };
        let state = connection.flow_mut(flow.side);
        let Some(segment) = state.segments.front_mut().filter(|segment| segment.message == number) else {
            return;
        };
        let wait = match verdict {
            MessageAction::Drop => {
                let wait = RETRANSMISSION_NANOS << segment.drops.min(6);
                segment.drops = segment.drops.saturating_add(1);
                wait
            }
            MessageAction::Delay(wait) => duration_nanos(wait),
            MessageAction::Pass => 0,
        };
        segment.has_passed_rule = verdict != MessageAction::Drop;
        segment.arrival = kernel.now.after_nanos(wait);
        state.is_frozen = false;
        state.due = Some(kernel.schedule(wait, NetDue::Arrive(flow).into()));
        if verdict == MessageAction::Drop {
            self.start_retransmission_timeout(kernel, flow);
        } else if let Some(retransmission_timeout) = state.retransmission_timeout.take() {
            kernel.events.cancel(retransmission_timeout);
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
        let mut bytes = state.in_flight();
        let message = |segment: &TcpSegment| {
            let count = if segment.kind == SegmentKind::Data { segment.bytes as usize } else { 0 };
            let (payload, rest) = bytes.split_at(count);
            bytes = rest;
            Message {
                number: segment.message,
                from,
                to,
                connection: Some(connection.number),
                payload: payload.to_vec(),
                arrival: segment.arrival,
            }
        };
        state.segments.iter().take(count_max).map(message).collect()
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

/// Delay of the first retransmission of a dropped segment: the minimum of Linux.
const RETRANSMISSION_NANOS: u64 = 200_000_000;
