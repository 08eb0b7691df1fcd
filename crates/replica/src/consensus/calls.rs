//! Proposals, from their call to the entry that answers them.

use std::collections::VecDeque;

use futures_channel::oneshot;
use raft::eraftpb::{Entry, Message, MessageType};
use samestep_emission::Change;
use samestep_provider_traits::StorageProvider;

use super::{CALL_TICKS, CALLS_MAX, Core, state};
use crate::error::CallError;
use crate::machine::Machine;

/// Gets the reply to a command, or `None` for another entry. If it is dropped, the outcome is unknown.
pub(super) type Caller<R> = oneshot::Sender<Result<Option<R>, CallError>>;
type Outcome<R> = oneshot::Receiver<Result<Option<R>, CallError>>;

pub(super) struct Calls<R> {
    /// The entries that Raft gets together, after the current flush.
    unsubmitted: Vec<(Entry, Caller<R>)>,
    /// By index.
    submitted: VecDeque<Submitted<R>>,
    bytes: usize,
    /// The last tick at which this node led.
    led_at: u64,
}

struct Submitted<R> {
    index: u64,
    term: u64,
    bytes: usize,
    caller: Caller<R>,
}

impl<R> Default for Calls<R> {
    fn default() -> Self {
        Self { unsubmitted: Vec::new(), submitted: VecDeque::new(), bytes: 0, led_at: 0 }
    }
}

impl<R> Calls<R> {
    pub(super) fn len(&self) -> usize {
        self.unsubmitted.len() + self.submitted.len()
    }
}

impl<M: Machine, S: StorageProvider> Core<M, S> {
    pub(crate) fn propose(&mut self, command: &[u8]) -> Result<Outcome<M::Reply>, CallError> {
        if command.len() > COMMAND_BYTES_MAX {
            let problem = format!("the command has {} bytes, but may have at most 4 MiB", command.len());
            return Err(CallError::Invalid(problem));
        }
        if self.calls.len() >= CALLS_MAX || self.calls.bytes + command.len() > CALL_BYTES_MAX {
            return Err(CallError::Busy);
        }
        self.enqueue(state::command_entry(command))
    }

    /// Proposes a change of the outbox.
    ///
    /// # Errors
    ///
    /// [`CallError::Refused`] if this node does not lead.
    pub fn propose_change(&mut self, change: &Change<'_>) -> Result<Outcome<M::Reply>, CallError> {
        self.enqueue(state::outbox_entry(change))
    }

    pub(super) fn check_leads(&self) -> Result<(), CallError> {
        let leads = self.watchers.is_some() && self.raw.raft.lead_transferee.is_none();
        if leads { Ok(()) } else { Err(self.refusal()) }
    }

    pub(super) fn enqueue(&mut self, entry: Entry) -> Result<Outcome<M::Reply>, CallError> {
        self.check_leads()?;
        let (caller, outcome) = oneshot::channel();
        self.calls.bytes += entry.data.len();
        self.calls.unsubmitted.push((entry, caller));
        Ok(outcome)
    }

    /// Passes the waiting entries to Raft as one proposal, which is one message for each follower.
    pub(super) fn submit(&mut self) {
        if self.calls.unsubmitted.is_empty() {
            return;
        }
        let first = self.raw.raft.raft_log.last_index() + 1;
        if !self.append(self.calls.unsubmitted.iter().map(|(entry, _)| entry.clone()).collect()) {
            return self.refuse_unsubmitted();
        }
        let term = self.raw.raft.term;
        for (index, (entry, caller)) in (first..).zip(self.calls.unsubmitted.drain(..)) {
            self.calls.submitted.push_back(Submitted { index, term, bytes: entry.data.len(), caller });
        }
    }

    /// Returns `false` if Raft has dropped the entries.
    pub(super) fn append(&mut self, entries: Vec<Entry>) -> bool {
        let mut message = Message { from: self.options.id, entries: entries.into(), ..Message::default() };
        message.set_msg_type(MessageType::MsgPropose);
        // A follower would forward the message.
        self.is_leader() && self.raw.raft.step(message).is_ok()
    }

    pub(super) fn refuse_unsubmitted(&mut self) {
        for (entry, caller) in std::mem::take(&mut self.calls.unsubmitted) {
            self.calls.bytes -= entry.data.len();
            let _may_have_left = caller.send(Err(self.refusal()));
        }
    }

    /// The caller that has proposed `entry`. A call whose entry was replaced by that of a later leader is refused.
    pub(super) fn take_caller(&mut self, entry: &Entry) -> Option<Caller<M::Reply>> {
        while self.calls.submitted.front()?.index <= entry.index {
            let call = self.calls.submitted.pop_front()?;
            self.calls.bytes -= call.bytes;
            if (call.index, call.term) == (entry.index, entry.term) {
                return Some(call.caller);
            }
            // The outcome of an earlier index stays unknown, because a snapshot has covered it.
            if call.index == entry.index {
                let _may_have_left = call.caller.send(Err(self.refusal()));
            }
        }
        None
    }

    /// A deposed leader may still learn the outcomes of its calls. If it does not in time, they are unknown.
    pub(super) fn expire_calls(&mut self) {
        if self.is_leader() {
            self.calls.led_at = self.ticks;
        } else if self.ticks >= self.calls.led_at + CALL_TICKS {
            self.calls = Calls::default();
        }
    }
}

const COMMAND_BYTES_MAX: usize = 4 << 20;
/// Maximum size of all commands in flight.
const CALL_BYTES_MAX: usize = 64 << 20;
