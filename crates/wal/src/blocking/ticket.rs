//! Tickets: a record's index is known at once, its durability later.

use std::fmt;
use std::future::Future;
use std::ops::Range;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Waker};

use samestep_replay_traits::Index;

use crate::blocking::background::WalInner;
use crate::blocking::group::Group;
use crate::blocking::group_commit::{Revocation, Shared, WalState};
use crate::blocking::sync::MutexGuard;
use crate::blocking::truncation_chain::TruncationChain;
use crate::disk::Disk;
use crate::disk::std_fs::StdDisk;
use crate::error::{Failure, SyncError};
use crate::options::CommitPolicy;

/// A handle to wait until a record is durable. Created by [`Wal::append_ticket`](crate::Wal::append_ticket).
///
/// Block a thread with [`Self::wait`], or await the ticket on any executor. Both request a sync, except under
/// [`CommitPolicy::Interval`]: there, the ticket waits for the next scheduled sync. If the ticket is dropped, the
/// record stays in the log and becomes durable with the next sync.
///
/// A ticket keeps the log open, like a `Wal` handle.
///
/// An append with a ticket copies the record, and does not wait for a sync, a rotation or a prune. It blocks only while
/// [`Options::buffer_bytes`](crate::Options#structfield.buffer_bytes) (at most half a segment) are buffered, while
/// another thread truncates or restarts the log, or after the disk was full. No call of a [`SendWal`](crate::SendWal)
/// blocks.
///
/// ```
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let directory = tempfile::tempdir()?;
/// let (wal, _) = samestep_wal::Wal::open_or_create(directory.path().join("log"))?;
/// let tickets = [wal.append_ticket(b"set a 1")?, wal.append_ticket(b"set b 2")?];
/// for ticket in tickets {
///     let index = ticket.wait()?; // one sync serves both
///     assert!(wal.durable_index() >= Some(index));
/// }
/// # Ok(())
/// # }
/// ```
#[must_use = "nothing is known to be durable before the ticket is waited for"]
pub struct Ticket<D: Disk = StdDisk> {
    inner: Arc<WalInner<D>>,
    group: Arc<Group>,
    /// The indices of the batch.
    indices: Range<Index>,
    /// The truncations since the append.
    truncations: TruncationChain,
    /// The error with which this ticket has withdrawn its batch. It is set under the main lock.
    withdrawal: OnceLock<Failure>,
    revocation: Option<Revocation>,
    waker_slot: Option<usize>,
    /// The future is waiting, so a failure of `group` is recent.
    is_pending: bool,
}

/// The next step of a ticket whose group has failed, while the log is still usable.
enum Step<'a> {
    Return(Result<Index, SyncError>),
    /// Wait for another sync.
    Retry(MutexGuard<'a, WalState>),
    /// The batch cannot be withdrawn now.
    Pause(MutexGuard<'a, WalState>),
}

impl<D: Disk> Ticket<D> {
    pub(crate) fn new(
        inner: Arc<WalInner<D>>,
        group: Arc<Group>,
        indices: Range<Index>,
        truncations: TruncationChain,
        revocation: Option<Revocation>,
    ) -> Self {
        let withdrawal = OnceLock::new();
        Self {
            inner,
            group,
            indices,
            truncations,
            withdrawal,
            revocation,
            waker_slot: None,
            is_pending: false,
        }
    }

    /// A ticket that only waits for `group`. It has no record to withdraw.
    pub(crate) fn without_record(inner: Arc<WalInner<D>>, group: Arc<Group>) -> Self {
        Self::new(inner, group, Index::new(0)..Index::new(0), TruncationChain::default(), None)
    }

    /// Index of the record, or of the first record in a batch.
    pub fn index(&self) -> Index {
        self.indices.start
    }

    /// Returns without waiting: `Some(Ok(_))` if the record is durable, `None` if that is not known yet.
    ///
    /// # Errors
    ///
    /// See [`Self::wait`]. This call returns [`SyncError::NoSpace`] only if the record is not part of the log.
    pub fn try_outcome(&self) -> Option<Result<Index, SyncError>> {
        match self.group.outcome() {
            Some(Err(failure)) if self.may_retry(failure) => {
                match self.step(self.inner.shared.lock(), failure, false) {
                    Step::Return(output) => Some(output),
                    Step::Retry(_) | Step::Pause(_) => None,
                }
            }
            Some(outcome) => Some(self.to_output(outcome)),
            None => self.check_truncations().err().map(Err),
        }
    }

    /// Blocks until the record is durable and returns its index.
    ///
    /// # Errors
    ///
    /// See [`SyncError`]. After an error, the record is not known to be durable. Once a truncation has removed the
    /// record, the result is [`SyncError::Truncated`], even if the record was durable before.
    ///
    /// After [`SyncError::NoSpace`] or [`SyncError::Refused`], the record is not part of the log, unless
    /// [later changes keep it there](crate::guide::durability#a-full-disk). [`Self::try_outcome`] then returns no
    /// error, and another wait repeats the write.
    pub fn wait(&self) -> Result<Index, SyncError> {
        let shared = &self.inner.shared;
        let mut is_stale = self.group.outcome().is_some();
        let mut outcome = if is_stale {
            self.group.wait().clone()
        } else {
            self.check_truncations()?;
            match shared.policy {
                CommitPolicy::Interval(_) => self.group.wait().clone(),
                _ => shared.wait(shared.lock(), &self.group),
            }
        };
        while let Some(failure) = outcome.as_ref().err().filter(|failure| self.may_retry(failure)) {
            match self.step(shared.lock(), failure, std::mem::take(&mut is_stale)) {
                Step::Return(output) => return output,
                Step::Retry(mut state) => {
                    let group = state.group_until(self.indices.end, &shared.clock);
                    outcome = shared.wait(state, &group);
                }
                Step::Pause(mut state) => {
                    self.check_grace(&mut state, failure)?;
                    drop(shared.pause(state));
                }
            }
        }
        self.to_output(&outcome)
    }

    fn may_retry(&self, failure: &Failure) -> bool {
        failure.is_retryable() && !self.indices.is_empty()
    }

    /// Decides what follows `failure`. If it `is_stale`, the disk may have space again.
    fn step<'a>(
        &'a self,
        mut state: MutexGuard<'a, WalState>,
        failure: &Failure,
        is_stale: bool,
    ) -> Step<'a> {
        if let Some(output) = self.final_output(&state) {
            return Step::Return(output);
        }
        if is_stale || state.log.written_next() >= self.indices.end {
            return Step::Retry(state);
        }
        if !Shared::<D>::withdraw_batch(&mut state, self.indices.clone()) {
            return Step::Pause(state);
        }
        let failure = self.withdrawal.get_or_init(|| failure.clone());
        self.inner.shared.finish_withdrawal(state, failure);
        Step::Return(Err(failure.clone().into()))
    }

    /// The result, if no further write can change it.
    fn final_output(&self, state: &WalState) -> Option<Result<Index, SyncError>> {
        if let Err(error) = self.check_withdrawal().map_err(SyncError::from).and(self.check_truncations()) {
            return Some(Err(error));
        }
        if state.log.durable_next() >= self.indices.end {
            return Some(Ok(self.index()));
        }
        state.check_usable().err().map(|failure| Err(failure.into()))
    }

    fn check_withdrawal(&self) -> Result<(), Failure> {
        let revoked = self.revocation.as_ref().and_then(|revocation| revocation.get());
        let revoked = revoked.filter(|(from, _)| *from <= self.index()).map(|(_, failure)| failure);
        self.withdrawal.get().or(revoked).cloned().map_or(Ok(()), Err)
    }

    /// Returns `failure` if the batch has been pinned for too long. It then stays in the log.
    fn check_grace(&self, state: &mut WalState, failure: &Failure) -> Result<(), Failure> {
        let waits = state.is_newest(&self.indices) || state.is_in_grace(self.inner.shared.clock.now());
        if waits { Ok(()) } else { Err(failure.clone()) }
    }

    fn to_output(&self, outcome: &Result<(), Failure>) -> Result<Index, SyncError> {
        self.check_withdrawal()?;
        outcome.clone()?;
        self.check_truncations()?;
        Ok(self.index())
    }

    fn check_truncations(&self) -> Result<(), SyncError> {
        let from = self.truncations.iter().find(|&from| from < self.indices.end);
        from.map_or(Ok(()), |from| Err(SyncError::Truncated { from }))
    }
}

impl<D: Disk + Send + 'static> Ticket<D> {
    fn poll_output(&mut self, waker: &Waker) -> Poll<Result<Index, SyncError>> {
        let mut is_stale = !self.is_pending && self.group.outcome().is_some();
        let mut requests_sync = !matches!(self.inner.shared.policy, CommitPolicy::Interval(_));
        loop {
            let (shared, is_new) = (&self.inner.shared, self.waker_slot.is_none());
            if self.group.register(&mut self.waker_slot, waker) && requests_sync {
                // If the background thread cannot be started, this thread blocks and does the work itself.
                if self.inner.start_background().is_err() {
                    return Poll::Ready(self.wait());
                }
                shared.kick_background(&self.group, is_new);
            }
            let failure = match self.group.outcome() {
                Some(Err(failure)) if self.may_retry(failure) => failure,
                Some(outcome) => return Poll::Ready(self.to_output(outcome)),
                None => {
                    self.check_truncations()?;
                    return Poll::Pending;
                }
            };
            // The background thread ends a pause.
            if self.inner.start_background().is_err() {
                return Poll::Ready(self.wait());
            }
            let group = match self.step(shared.lock(), failure, std::mem::take(&mut is_stale)) {
                Step::Return(output) => return Poll::Ready(output),
                Step::Retry(mut state) => state.group_until(self.indices.end, &shared.clock),
                Step::Pause(mut state) => {
                    self.check_grace(&mut state, failure)?;
                    shared.pause_future(&mut state, waker);
                    return Poll::Pending;
                }
            };
            self.group = group;
            self.waker_slot = None;
            requests_sync = true;
        }
    }
}

impl<D: Disk + Send + 'static> Future for Ticket<D> {
    type Output = Result<Index, SyncError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let output = self.poll_output(context.waker());
        self.is_pending = output.is_pending();
        output
    }
}

impl<D: Disk> fmt::Debug for Ticket<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let outcome = self.group.outcome();
        f.debug_struct("Ticket")
            .field("index", &self.index())
            .field("outcome", &outcome)
            .finish_non_exhaustive()
    }
}
