//! Linearizable reads, by Raft's read index. All reads that arrive during one request share the next one.

use std::collections::VecDeque;

use futures_channel::oneshot;
use raft::ReadState;
use samestep_provider_traits::StorageProvider;

use super::{CALL_TICKS, CALLS_MAX, Core};
use crate::error::CallError;
use crate::machine::Machine;
use crate::options::ELECTION_TICKS;

pub(super) struct Reads {
    /// Oldest first.
    waiting: VecDeque<Read>,
    request: Option<Request>,
    /// The number of the last read or request. It starts at random, because an answer can outlive a restart, and
    /// because the leader tells the requests of all nodes apart by it.
    number: u64,
}

struct Read {
    number: u64,
    deadline: u64,
    /// The read may run after this entry is applied.
    index: Option<u64>,
    /// If it is dropped, the read is refused.
    caller: oneshot::Sender<()>,
}

/// A request for the read index, on behalf of the reads with lower numbers.
struct Request {
    number: u64,
    /// The term and the leader that got it.
    leader: (u64, u64),
    deadline: u64,
}

impl Reads {
    pub(super) fn new(random: u64) -> Self {
        Self { waiting: VecDeque::new(), request: None, number: random >> 1 }
    }

    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }

    pub(super) fn confirm(&mut self, states: &[ReadState]) {
        for state in states {
            let Some(request) =
                self.request.take_if(|request| state.request_ctx == request.number.to_le_bytes())
            else {
                continue;
            };
            let confirmed = self.waiting.partition_point(|read| read.index.is_some());
            for read in self.waiting.range_mut(confirmed..).take_while(|read| read.number < request.number) {
                read.index = Some(state.index);
            }
        }
    }
}

impl<M: Machine, S: StorageProvider> Core<M, S> {
    /// The result is ready once the machine has each command that was confirmed before this call.
    pub(crate) fn read(&mut self) -> Result<oneshot::Receiver<()>, CallError> {
        if self.is_stopped {
            return Err(self.refusal());
        }
        if self.reads.len() >= CALLS_MAX {
            return Err(CallError::Busy);
        }
        let (caller, outcome) = oneshot::channel();
        self.reads.number += 1;
        let read = Read { number: self.reads.number, deadline: self.ticks + CALL_TICKS, index: None, caller };
        self.reads.waiting.push_back(read);
        Ok(outcome)
    }

    pub(super) fn ask_read_index(&mut self) {
        if self.reads.waiting.back().is_none_or(|read| read.index.is_some()) {
            return;
        }
        // A leader drops requests until it has committed an entry.
        let Some(leader) = self.leader().filter(|_| !self.is_leader() || self.serves()) else { return };
        let leader = (self.raw.raft.term, leader);
        if self
            .reads
            .request
            .as_ref()
            .is_some_and(|asked| asked.leader == leader && asked.deadline > self.ticks)
        {
            return;
        }
        self.reads.number += 1;
        let number = self.reads.number;
        self.reads.request =
            Some(Request { number, leader, deadline: self.ticks + u64::from(ELECTION_TICKS) / 2 });
        self.raw.read_index(number.to_le_bytes().to_vec());
    }

    pub(super) fn answer_reads(&mut self) {
        let applied = self.state.applied();
        let due =
            self.reads.waiting.iter().take_while(|read| read.index.is_some_and(|index| index <= applied));
        for read in self.reads.waiting.drain(..due.count()) {
            let _may_have_left = read.caller.send(());
        }
    }

    pub(super) fn expire_reads(&mut self) {
        let expired = self.reads.waiting.partition_point(|read| read.deadline <= self.ticks);
        self.reads.waiting.drain(..expired);
    }
}
