//! This node's batches of commands, from the intake to the entry that answers them.
//!
//! A batch is bound to the term in which it is sent. The leader of that term takes the batches of a node once and in
//! order, and no other leader takes them. So if the node applies an entry of a later term first, the batch is lost for
//! good, and the node sends it again.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft::eraftpb::{Entry, Message, MessageType};
use samestep_provider_traits::{StorageProvider, assert_reachable};

use super::{Core, state};
use crate::error::{CallError, WatchError};
use crate::intake::{Batch, Callers, Intake};
use crate::machine::Machine;
use crate::mechanisms::batching::{Batcher, Demand};
use crate::options::TIMEOUT;

pub(super) struct Calls<R> {
    intake: Arc<Intake<R>>,
    batcher: Batcher,
    /// Oldest first, with consecutive numbers.
    pending: VecDeque<Pending<R>>,
    /// The number of pending batches that were sent in `term`.
    sent: usize,
    term: u64,
    /// The number of the last batch.
    number: u64,
    /// The connection to the leader has failed since the batches were sent.
    must_resend: bool,
    /// The last term whose leader has found this node's log to match. Before that, a snapshot could cover a batch.
    pub(super) matched_term: u64,
    /// The tick at which the machine has last advanced.
    pub(super) applied_at: u64,
    /// The last tick at which no command waited, and that at which the node had contact with a leader.
    idle_at: u64,
    led_at: u64,
    /// The last tick at which the node had contact with a leader, and the machine advanced.
    served_at: u64,
}

struct Pending<R> {
    number: u64,
    data: Bytes,
    callers: Callers<R>,
}

impl<R> Calls<R> {
    pub(super) fn new() -> Self {
        Self {
            intake: Arc::new(Intake::new()),
            batcher: Batcher::default(),
            pending: VecDeque::new(),
            sent: 0,
            term: 0,
            number: 0,
            must_resend: false,
            matched_term: 0,
            applied_at: 0,
            idle_at: 0,
            led_at: 0,
            served_at: 0,
        }
    }
}

impl<M: Machine, S: StorageProvider> Core<M, S> {
    pub(crate) fn intake(&self) -> &Arc<Intake<M::Reply>> {
        &self.calls.intake
    }

    /// Takes the waiting commands as batches, or returns the time until which they wait for more. While the driver
    /// `holds` them, they stay in the intake.
    pub(crate) fn gather_calls(
        &mut self,
        now: impl FnOnce() -> Duration,
        holds: impl FnOnce(&Self) -> bool,
    ) -> Option<Duration> {
        let waiting = self.calls.intake.waiting();
        if waiting.calls == 0 || !self.can_send_calls() || holds(self) {
            self.calls.batcher.reset();
            return None;
        }
        let demand = Demand {
            waiting,
            expected: self.calls.intake.expected(),
            is_batch_in_flight: self.calls.sent > 0,
            is_flush_due: self.leader.as_ref().is_some_and(|leader| !leader.inbox.is_empty()),
        };
        let until = self.calls.batcher.poll(now(), demand);
        if until.is_none() {
            self.seal_calls();
        }
        until
    }

    pub(crate) fn handle_sync_time(&mut self, duration: Duration) {
        self.calls.batcher.handle_sync(duration);
    }

    /// Resends the batches at the next tick, if they were on their way to `peer`.
    pub(super) fn handle_lost_batches(&mut self, peer: u64) {
        // A node that has forgotten its leader during a pre-vote may find the same one again.
        self.calls.must_resend |= self.calls.sent > 0 && self.leader().is_none_or(|leader| leader == peer);
    }

    /// Whether new commands could leave now. Otherwise, they stay in the intake, where their batches grow.
    fn can_send_calls(&self) -> bool {
        let term = self.raw.term();
        let has_leader = match self.leader {
            Some(_) => !self.is_flushing(),
            None => self.leader().is_some() && self.calls.matched_term == term && !self.is_restoring(),
        };
        has_leader && (self.calls.sent == 0 || self.calls.term == term)
    }

    /// Takes the commands of the intake.
    fn seal_calls(&mut self) {
        for Batch { data, callers } in self.calls.intake.take() {
            self.calls.number += 1;
            let (number, origin) = (self.calls.number, self.incarnation);
            self.calls.pending.push_back(Pending {
                number,
                data: state::seal_batch(data, origin, number),
                callers,
            });
        }
    }

    pub(super) fn send_calls(&mut self) {
        if self.calls.sent < self.calls.pending.len() && self.can_send_calls() {
            self.calls.term = self.raw.term();
            let first = std::mem::replace(&mut self.calls.sent, self.calls.pending.len());
            self.send_batches(first);
        }
    }

    /// The number of replies that callers on this node expect of `entry`.
    pub(super) fn reply_count(&self, entry: &Entry) -> Option<usize> {
        let first = self.calls.pending.front()?;
        (state::batch_id(entry)? == (self.incarnation, first.number)).then_some(first.callers.load.calls)
    }

    pub(super) fn answer_calls(&mut self, entry: &Entry, replies: Option<Vec<Option<M::Reply>>>) {
        // The calls may have expired while their entry was applied.
        if let Some(replies) = replies.filter(|_| self.reply_count(entry).is_some()) {
            let batch = self.calls.pending.pop_front().expect("the batch must be pending");
            self.calls.sent -= 1;
            self.calls.intake.answer(&batch.callers, Ok(replies));
        } else if entry.term > self.calls.term {
            self.calls.sent = 0;
        }
    }

    /// Ends the calls that were sent. Their entries may be in a snapshot, or may still commit.
    pub(super) fn abandon_sent_calls(&mut self) {
        for batch in self.calls.pending.drain(..std::mem::take(&mut self.calls.sent)) {
            assert_reachable!("a call ends with an unknown outcome");
            self.calls.intake.answer(&batch.callers, Err(CallError::Unknown));
        }
    }

    /// Ends all calls. Those that cannot take effect get `refusal`.
    pub(super) fn end_calls(&mut self, refusal: &CallError) {
        self.abandon_sent_calls();
        self.seal_calls();
        for batch in self.calls.pending.drain(..) {
            self.calls.intake.answer(&batch.callers, Err(refusal.clone()));
        }
    }

    pub(super) fn tick_calls(&mut self) {
        let is_current =
            self.calls.term == self.raw.term() && self.leader.is_none() && self.leader().is_some();
        if is_current && std::mem::take(&mut self.calls.must_resend) {
            assert_reachable!("a follower resends its commands");
            self.send_batches(0);
        }
        if self.has_leader_contact() {
            self.calls.led_at = self.ticks;
            self.calls.served_at = self.calls.served_at.max(self.calls.applied_at);
        }
        if self.calls.intake.in_flight() == 0 {
            self.calls.idle_at = self.ticks;
        } else if self.has_waited_too_long(self.calls.idle_at) {
            self.end_calls(&self.refusal());
            self.calls.idle_at = self.ticks;
        }
        self.feed.sweep();
        let unled = self.ticks - self.calls.led_at;
        if unled > 0 && unled.is_multiple_of(self.options.ticks_in(Duration::from_secs(5))) {
            let cause = format!("node {}: it has no contact with a leader", self.options.id);
            self.feed.fail(&WatchError::NoLeader { cause });
        }
    }

    /// Whether a call that began at the tick `since` must end. It waits as long as the node advances. It waits for a
    /// slow election too, but only briefly if the node has no contact with a leader or a majority.
    pub(super) fn has_waited_too_long(&self, since: u64) -> bool {
        let has_hope = self.takes_part()
            && (self.has_leader_contact() || self.state.members.has_majority(|id| self.has_contact(id)));
        let timeouts = match (has_hope || self.will_recover(), self.recovery.is_recovering()) {
            (true, _) => 60,
            // The peers admit a copy only after two election timeouts.
            (false, true) => 5,
            (false, false) => 3,
        };
        self.ticks >= since.max(self.calls.served_at) + timeouts * TIMEOUT
    }

    /// Sends the batches from the offset `first` on.
    fn send_batches(&mut self, first: usize) {
        let oldest = self.calls.pending.front().map_or(0, |batch| batch.number);
        for batch in self.calls.pending.range(first..self.calls.sent) {
            let entry = state::entry(batch.data.clone());
            if let Some(leader) = &mut self.leader {
                leader.inbox.push(entry);
                continue;
            }
            let mut message = Message {
                from: self.options.id,
                to: self.raw.leader().expect("a follower must send its batches to a leader"),
                term: self.calls.term,
                index: oldest,
                entries: vec![entry].into(),
                ..Message::default()
            };
            message.set_msg_type(MessageType::MsgPropose);
            self.outgoing.push(message);
        }
    }

    /// Takes the batch of another node, if it is the next one. The message's index is the number of that node's oldest
    /// pending batch.
    pub(super) fn handle_forwarded(&mut self, message: Message) {
        let Some(leader) = self.leader.as_mut().filter(|leader| leader.term == message.term) else { return };
        for entry in message.entries {
            let Some((origin, number)) = state::batch_id(&entry) else { continue };
            let next = leader.next_batches.entry(origin).or_default();
            if number == message.index.max(*next) {
                *next = number + 1;
                leader.inbox.push(entry);
            }
        }
        self.handle_waiting_caller(message.from);
    }
}
