//! The calls of a shared log, from their first poll to their reply. This state machine does no I/O.
//!
//! | Place of a call | If its future is dropped |
//! |---|---|
//! | `waiting`: it has its position, and a copy of its records | the call is removed |
//! | `staged`: its frames are in the core | the change continues |
//! | `deferred`: its result waits for staged entries | the call is removed |
//! | `exclusive`: the log's task performs it alone | the change continues |

use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use samestep_replay_traits::Index;

use crate::error::{AppendError, Error, Failure, StageError};
use crate::id::Lsn;
use crate::log::Log;
use crate::log::commit::watchers::Watchers;
use crate::op::Op;
use crate::read::segment_index::{SnapshotMark, StateRecord};
use crate::record::NewRecord;

pub(super) struct State {
    pub(super) log: Log,
    /// The calls that the core has not accepted yet, by their positions.
    waiting: BTreeMap<u64, (Request, Rc<Reply>)>,
    /// The changes that are not durable yet, oldest first.
    staged: VecDeque<Staged>,
    /// The calls that share the fate of a staged change, by their positions: waits, and appends with a wrong index.
    deferred: BTreeMap<u64, Deferred>,
    exclusive: Option<Rc<Reply>>,
    /// Number of [`LocalWal`](super::LocalWal) values. Followers do not count.
    handles: usize,
    /// The answer to all calls, once the log's task has ended.
    end: Option<Failure>,
    last_key: u64,
    /// The log's task, while it is idle.
    idle_task: Option<Waker>,
    /// Reads and followers that wait for a change of the log.
    pub(super) watchers: Watchers,
    /// The wakers to call once the state is not borrowed any more.
    pub(super) woken: Vec<Waker>,
}

pub(super) enum Request {
    Change(Change),
    Exclusive(Exclusive),
}

/// A request that shares a sync with its neighbours.
pub(super) enum Change {
    /// Each record without its payload, and a copy of the payload.
    Batch(Vec<(NewRecord<'static>, Vec<u8>)>),
    State(u16, StateRecord),
    Snapshot(SnapshotMark),
}

/// A request that runs while no other change is in flight.
#[derive(Clone, Copy)]
pub(super) enum Exclusive {
    Truncate(Index),
    Prune(Index),
    Restart(Index),
    Rotate,
    Close,
}

/// The outer error is a failure of the log, and the inner one that of the request. Only appends use the index.
pub(super) type Outcome = Result<Result<Index, Error>, Failure>;

/// The answer to a new call.
pub(super) enum Submitted {
    Refused(Outcome),
    /// `position` is the call's key for [`State::cancel`], if the call waits.
    Accepted {
        reply: Rc<Reply>,
        position: Option<u64>,
    },
}

/// The slot in which a caller finds its outcome.
#[derive(Default)]
pub(super) struct Reply {
    outcome: Cell<Option<Outcome>>,
    waker: Cell<Option<Waker>>,
}

/// The next job of the log's task.
pub(super) enum Job {
    /// Make the staged changes durable.
    Commit,
    /// Perform the operations that the call at this position waits for, such as those of a new segment.
    Unblock(u64),
    Run(Exclusive),
    /// An operation that no call waits for.
    Maintain(Op),
}

struct Staged {
    /// The change is durable once the log is durable up to here.
    end: Lsn,
    first: Index,
    /// The next index after the change.
    next: Index,
    reply: Rc<Reply>,
}

struct Deferred {
    /// The result is true once the log is durable up to here.
    end: Lsn,
    result: Result<Index, Error>,
    reply: Rc<Reply>,
}

/// The side of the callers.
impl State {
    pub(super) fn new(log: Log) -> Self {
        Self {
            log,
            waiting: BTreeMap::new(),
            staged: VecDeque::new(),
            deferred: BTreeMap::new(),
            exclusive: None,
            handles: 1,
            end: None,
            last_key: 0,
            idle_task: None,
            watchers: Watchers::default(),
            woken: Vec::new(),
        }
    }

    /// Stages `records` if no earlier call waits and the core accepts them. Otherwise enqueues a copy.
    pub(super) fn append(&mut self, records: &[NewRecord<'_>]) -> Submitted {
        if let Some(end) = &self.end {
            return Submitted::Refused(Err(end.clone()));
        }
        if self.waiting.is_empty() && self.exclusive.is_none() {
            match self.log.stage(records) {
                Ok(first) => {
                    self.log.count_appended(records);
                    let reply = Rc::<Reply>::default();
                    self.push_staged(first, Rc::clone(&reply));
                    self.woken.extend(self.idle_task.take());
                    return Submitted::Accepted { reply, position: None };
                }
                Err(StageError::Append(error)) => {
                    return match self.awaited_end(&error) {
                        Some(end) => self.defer(end, Err(error.into())),
                        None => Submitted::Refused(Ok(Err(error.into()))),
                    };
                }
                Err(StageError::Full) => {}
            }
        }
        // An oversized batch is refused before it is copied. A required index can be checked only in its turn.
        let first = records.first().and_then(|record| record.index).unwrap_or(self.log.next_index());
        match self.log.check(records, first) {
            Ok(_) | Err(AppendError::Index { .. }) => {}
            Err(error) => return Submitted::Refused(Ok(Err(error.into()))),
        }
        let copy = |record: &NewRecord<'_>| (record.with_payload(&[]), record.payload.to_vec());
        self.enqueue(Request::Change(Change::Batch(records.iter().map(copy).collect())))
    }

    /// Gives `request` the position after all earlier calls.
    pub(super) fn enqueue(&mut self, request: Request) -> Submitted {
        if let Some(end) = &self.end {
            return Submitted::Refused(Err(end.clone()));
        }
        let (position, reply) = (self.next_key(), Rc::<Reply>::default());
        self.waiting.insert(position, (request, Rc::clone(&reply)));
        self.woken.extend(self.idle_task.take());
        Submitted::Accepted { reply, position: Some(position) }
    }

    /// Waits for the change that has entry `index`. Returns `None` if no such change is in flight.
    pub(super) fn wait_for(&mut self, index: Index) -> Option<Submitted> {
        let at = self.staged.partition_point(|change| change.next <= index);
        let end = self.staged.get(at).filter(|_| index >= self.log.durable_next())?.end;
        Some(self.defer(end, Ok(index)))
    }

    fn defer(&mut self, end: Lsn, result: Result<Index, Error>) -> Submitted {
        let (position, reply) = (self.next_key(), Rc::<Reply>::default());
        self.deferred.insert(position, Deferred { end, result, reply: Rc::clone(&reply) });
        Submitted::Accepted { reply, position: Some(position) }
    }

    /// Removes the call at `position`, if it still waits.
    pub(super) fn cancel(&mut self, position: u64) {
        self.waiting.remove(&position);
        self.deferred.remove(&position);
    }

    pub(super) fn add_handle(&mut self) {
        self.handles += 1;
    }

    /// After the last handle, wakes the idle task so that it ends.
    pub(super) fn remove_handle(&mut self) {
        self.handles -= 1;
        if !self.has_handles() {
            self.woken.extend(self.idle_task.take());
        }
    }

    pub(super) fn has_handles(&self) -> bool {
        self.handles > 0
    }

    /// A number above all earlier ones, for a position or a watcher.
    pub(super) fn next_key(&mut self) -> u64 {
        self.last_key += 1;
        self.last_key
    }

    /// Fails if the log is closed or poisoned.
    pub(super) fn check_usable(&self) -> Result<(), Failure> {
        self.end.clone().map_or_else(|| self.log.check_poison(), Err)
    }

    pub(super) fn is_closed(&self) -> bool {
        matches!(self.end, Some(Failure::Closed))
    }
}

/// The side of the log's task.
impl State {
    /// Stages waiting changes, and returns the next job. If there is none, the task is idle.
    pub(super) fn next_job(&mut self) -> Option<Job> {
        self.stage_waiting();
        if !self.staged.is_empty() {
            return Some(Job::Commit);
        }
        if let Some((&position, (Request::Change(_), _))) = self.waiting.first_key_value() {
            return Some(Job::Unblock(position));
        }
        // Otherwise, a prune could remove a segment before its sidecar is written, and leave that file behind.
        if let Some(op) = self.end.is_none().then(|| self.log.poll_op()).flatten() {
            return Some(Job::Maintain(op));
        }
        let (_, (Request::Exclusive(request), reply)) = self.waiting.pop_first()? else {
            unreachable!("a waiting change must be handled above")
        };
        self.exclusive = Some(reply);
        Some(Job::Run(request))
    }

    /// Stages the waiting changes in order, until the core is full or an exclusive request comes.
    pub(super) fn stage_waiting(&mut self) {
        while let Some(front) = self.waiting.first_entry()
            && let (Request::Change(change), _) = front.get()
        {
            let staged = match change {
                Change::Batch(copies) => {
                    let records: Vec<_> =
                        copies.iter().map(|(record, payload)| record.with_payload(payload)).collect();
                    self.log.stage(&records).inspect(|_| self.log.count_appended(&records))
                }
                Change::State(slot, record) => self.log.stage_state(*slot, record).map(|()| record.index),
                Change::Snapshot(mark) => match self.log.stage_snapshot(mark) {
                    Ok(true) => Ok(mark.index),
                    Ok(false) => Err(StageError::Full),
                    Err(error) => {
                        front.remove().1.send(Ok(Err(error.into())), &mut self.woken);
                        continue;
                    }
                },
            };
            match staged {
                Ok(first) => {
                    let (_, reply) = front.remove();
                    self.push_staged(first, reply);
                }
                Err(StageError::Append(error)) => {
                    let (position, (_, reply)) = front.remove_entry();
                    match self.awaited_end(&error) {
                        Some(end) => {
                            self.deferred
                                .insert(position, Deferred { end, result: Err(error.into()), reply });
                        }
                        None => reply.send(Ok(Err(error.into())), &mut self.woken),
                    }
                }
                Err(StageError::Full) => return,
            }
        }
    }

    /// The number of staged changes, or `None` if the group can take no further call.
    pub(super) fn open_group_len(&self) -> Option<usize> {
        self.waiting.is_empty().then_some(self.staged.len())
    }

    /// The number of changes that are not durable yet.
    pub(super) fn staged_len(&self) -> usize {
        self.staged.len()
    }

    /// Completes the core's operation, and answers the changes that it has made durable or removed.
    pub(super) fn handle_completion(&mut self, op: Op, outcome: io::Result<u64>) -> Result<(), Failure> {
        let completed = self.log.handle_completion(op, outcome);
        let durable = self.log.durable_watermark();
        let count = self.staged.partition_point(|change| change.end <= durable);
        for change in self.staged.drain(..count) {
            change.reply.send(Ok(Ok(change.first)), &mut self.woken);
        }
        self.answer_deferred(|call| (call.end <= durable).then(|| Ok(call.result.clone())));
        if let Err(failure) = &completed {
            let kept_end = if failure.is_retryable() { self.log.end_watermark() } else { durable };
            let kept = self.staged.partition_point(|change| change.end <= kept_end);
            for change in self.staged.drain(kept..) {
                change.reply.send(Err(failure.clone()), &mut self.woken);
            }
            self.answer_deferred(|call| (call.end > kept_end).then(|| Err(failure.clone())));
        }
        self.wake_watchers(completed.is_err());
        completed
    }

    /// Fails the call at `position`, if it still waits.
    pub(super) fn fail_waiting(&mut self, position: u64, failure: Failure) {
        if let Some((_, reply)) = self.waiting.remove(&position) {
            reply.send(Err(failure), &mut self.woken);
        }
    }

    pub(super) fn finish_exclusive(&mut self, outcome: Outcome) {
        self.exclusive.take().expect("an exclusive request must be running").send(outcome, &mut self.woken);
    }

    /// Whether a call has arrived for the log's task. If not, the next one wakes the task.
    pub(super) fn poll_calls(&mut self, cx: &Context<'_>) -> Poll<()> {
        if self.staged.is_empty() && self.waiting.is_empty() {
            self.idle_task = Some(cx.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(())
    }

    /// Answers all calls with `failure`, now and later.
    pub(super) fn stop(&mut self, failure: &Failure) {
        self.end = Some(failure.clone());
        let staged = self.staged.drain(..).map(|change| change.reply);
        let waiting = std::mem::take(&mut self.waiting).into_values().map(|(_, reply)| reply);
        for reply in staged.chain(self.exclusive.take()).chain(waiting) {
            reply.send(Err(failure.clone()), &mut self.woken);
        }
        self.answer_deferred(|_| Some(Err(failure.clone())));
        self.wake_watchers(true);
    }

    /// The LSN that must be durable before a caller gets `error`, if it has to wait.
    fn awaited_end(&self, error: &AppendError) -> Option<Lsn> {
        let waits = self.log.must_sync_before(error, self.log.next_index());
        self.staged.back().filter(|_| waits).map(|change| change.end)
    }

    /// Answers each deferred call for which `outcome` returns a value.
    fn answer_deferred(&mut self, outcome: impl Fn(&Deferred) -> Option<Outcome>) {
        self.deferred.retain(|_, call| {
            let Some(outcome) = outcome(call) else { return true };
            call.reply.send(outcome, &mut self.woken);
            false
        });
    }

    fn push_staged(&mut self, first: Index, reply: Rc<Reply>) {
        self.staged.push_back(Staged {
            end: self.log.end_watermark(),
            first,
            next: self.log.next_index(),
            reply,
        });
    }

    fn wake_watchers(&mut self, has_failed: bool) {
        let truncations = (!has_failed).then(|| self.log.truncations().count());
        self.woken.extend(self.watchers.take_due(self.log.durable_next(), truncations));
    }
}

impl Reply {
    pub(super) fn poll(&self, cx: &Context<'_>) -> Poll<Outcome> {
        if let Some(outcome) = self.outcome.take() {
            return Poll::Ready(outcome);
        }
        self.waker.set(Some(cx.waker().clone()));
        Poll::Pending
    }

    /// Keeps the outcome from waking a caller that is gone.
    pub(super) fn forget_caller(&self) {
        self.waker.set(None);
    }

    fn send(&self, outcome: Outcome, woken: &mut Vec<Waker>) {
        self.outcome.set(Some(outcome));
        woken.extend(self.waker.take());
    }
}
