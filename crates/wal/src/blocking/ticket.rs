//! Tickets: a record's index is known at once, its durability later.

use std::fmt;
use std::future::Future;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use samestep_replay_traits::Index;

use crate::blocking::background::WalInner;
use crate::blocking::group::Group;
use crate::blocking::group_commit::{Claim, Obstacle, WalState};
use crate::blocking::streak;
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
/// record stays in the log and becomes durable with the next sync. While the ticket exists,
/// [a full disk](crate::guide::durability#tickets) can remove the record.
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
    /// `None` if the ticket has no record.
    claim: Option<Arc<Claim>>,
    waker_slot: Option<usize>,
    /// The future is waiting, so a failure of `group` is recent.
    is_pending: bool,
    /// Set once the ticket is polled, so that its drop is on an executor's thread.
    on_last_drop: Option<fn(&mut WalInner<D>)>,
}

/// The next step of a ticket whose group has failed, while the log is still usable.
enum Step<'a> {
    Return(Result<Index, SyncError>),
    /// Wait for another sync.
    Retry(MutexGuard<'a, WalState>),
    /// Wait for the operation in flight.
    Pause(MutexGuard<'a, WalState>),
    /// An acknowledged change keeps the batch in the log.
    Pinned,
}

impl<D: Disk> Ticket<D> {
    pub(crate) fn new(
        inner: Arc<WalInner<D>>,
        group: Arc<Group>,
        indices: Range<Index>,
        truncations: TruncationChain,
        claim: Option<Arc<Claim>>,
    ) -> Self {
        Self {
            inner,
            group,
            indices,
            truncations,
            claim,
            waker_slot: None,
            is_pending: false,
            on_last_drop: None,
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

    /// Checks the record's durability without waiting. Returns `Some(Ok(_))` if the record is durable, and
    /// `None` if the outcome is not known yet.
    ///
    /// # Errors
    ///
    /// See [`Self::wait`]. This call returns [`SyncError::NoSpace`] only if the record is not part of the log.
    pub fn try_outcome(&self) -> Option<Result<Index, SyncError>> {
        if let Err(inherited) = self.inner.shared.owner.check() {
            return Some(Err(inherited.into()));
        }
        match self.group.outcome() {
            Some(Err(failure)) if self.may_retry(failure) => {
                match self.step(self.inner.shared.lock(), failure, false) {
                    Step::Return(output) => Some(output),
                    Step::Retry(_) | Step::Pause(_) | Step::Pinned => None,
                }
            }
            Some(outcome) => Some(self.to_output(outcome)),
            None => self.check_removal().err().map(Err),
        }
    }

    /// Blocks until the record is durable and returns its index.
    ///
    /// # Errors
    ///
    /// See [`SyncError`]. After an error, the record is not known to be durable. Once a truncation has removed the
    /// record, the result is [`SyncError::Truncated`], even if the record was durable before.
    ///
    /// After [`SyncError::NoSpace`] or [`SyncError::Refused`], neither the record nor a later one is part of
    /// the log, unless [an acknowledged change keeps them there](crate::guide::durability#tickets).
    /// [`Self::try_outcome`] then returns no error, and another wait retries the write.
    pub fn wait(&self) -> Result<Index, SyncError> {
        let shared = &self.inner.shared;
        shared.owner.check()?;
        let mut is_stale = self.group.outcome().is_some();
        let mut outcome = if is_stale {
            self.group.wait().clone()
        } else {
            self.check_removal()?;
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
                Step::Pause(state) => drop(shared.pause(state)),
                Step::Pinned => break,
            }
        }
        self.to_output(&outcome)
    }

    fn may_retry(&self, failure: &Failure) -> bool {
        failure.is_retryable() && self.claim.is_some()
    }

    /// Decides what follows `failure`. If it `is_stale`, the disk may have space again.
    fn step<'a>(&'a self, state: MutexGuard<'a, WalState>, failure: &Failure, is_stale: bool) -> Step<'a> {
        if let Some(output) = self.final_output(&state) {
            return Step::Return(output);
        }
        if is_stale || state.log.written_next() >= self.indices.end {
            return Step::Retry(state);
        }
        let claim = self.claim.as_ref().expect("only a ticket with a record may retry");
        match self.inner.shared.withdraw(state, claim, failure) {
            Ok(()) => Step::Return(Err(failure.clone().into())),
            Err((state, Obstacle::Busy)) => Step::Pause(state),
            Err((_, Obstacle::Pinned)) => Step::Pinned,
        }
    }

    /// The result, if no further write can change it.
    fn final_output(&self, state: &WalState) -> Option<Result<Index, SyncError>> {
        if let Err(error) = self.check_removal() {
            return Some(Err(error));
        }
        if state.log.durable_next() >= self.indices.end {
            return Some(Ok(self.index()));
        }
        state.check_usable().err().map(|failure| Err(failure.into()))
    }

    /// Fails if the batch is withdrawn. Takes no lock.
    pub(super) fn check_withdrawal(&self) -> Result<(), Failure> {
        self.claim.as_ref().map_or(Ok(()), |claim| claim.report())
    }

    /// Fails if the batch is withdrawn or truncated.
    fn check_removal(&self) -> Result<(), SyncError> {
        self.check_withdrawal()?;
        self.check_truncations()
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
        self.inner.shared.owner.check()?;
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
                    self.check_removal()?;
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
                Step::Pinned => return Poll::Ready(Err(failure.clone().into())),
                Step::Pause(mut state) => {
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
        self.on_last_drop = Some(WalInner::close_in_background);
        ready!(streak::poll_call(context));
        let output = self.poll_output(context.waker());
        self.is_pending = output.is_pending();
        if self.is_pending {
            streak::end();
        }
        output
    }
}

impl<D: Disk> Drop for Ticket<D> {
    fn drop(&mut self) {
        if let Some(on_last_drop) = self.on_last_drop
            && let Some(inner) = Arc::get_mut(&mut self.inner)
        {
            on_last_drop(inner);
        }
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
