//! Tickets: a record's index is known at once, its durability later.

use std::fmt;
use std::future::Future;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use samestep_replay_traits::Index;

use crate::blocking::background::WalInner;
use crate::blocking::group::Group;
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
    has_reported_loss: AtomicBool,
    waker_slot: Option<usize>,
}

impl<D: Disk> Ticket<D> {
    pub(crate) fn new(
        inner: Arc<WalInner<D>>,
        group: Arc<Group>,
        indices: Range<Index>,
        truncations: TruncationChain,
    ) -> Self {
        Self {
            inner,
            group,
            indices,
            truncations,
            has_reported_loss: AtomicBool::new(false),
            waker_slot: None,
        }
    }

    /// A ticket that only waits for `group`. It has no record to lose.
    pub(crate) fn without_record(inner: Arc<WalInner<D>>, group: Arc<Group>) -> Self {
        let none = Index::new(0)..Index::new(0);
        Self {
            has_reported_loss: AtomicBool::new(true),
            ..Self::new(inner, group, none, TruncationChain::default())
        }
    }

    /// Index of the record, or of the first record in a batch.
    pub fn index(&self) -> Index {
        self.indices.start
    }

    /// Returns without waiting: `Some(Ok(_))` if the record is durable, `None` if that is not known yet.
    ///
    /// # Errors
    ///
    /// See [`Self::wait`].
    pub fn try_outcome(&self) -> Option<Result<Index, SyncError>> {
        match self.group.outcome() {
            Some(outcome) => Some(self.to_output(outcome)),
            None => self.check_truncations().err().map(Err),
        }
    }

    /// Blocks until the record is durable and returns its index.
    ///
    /// # Errors
    ///
    /// See [`SyncError`]. After an error, the record is not known to be durable. After [`SyncError::NoSpace`], it is
    /// not part of the log. Once a truncation has removed the record, the result is [`SyncError::Truncated`], even if
    /// the record was durable before.
    pub fn wait(&self) -> Result<Index, SyncError> {
        if let Some(outcome) = self.try_outcome() {
            return outcome;
        }
        if matches!(self.inner.shared.policy, CommitPolicy::Interval(_)) {
            return self.to_output(self.group.wait());
        }
        let outcome = self.inner.shared.wait(self.inner.shared.lock(), &self.group);
        self.to_output(&outcome)
    }

    fn to_output(&self, outcome: &Result<(), Failure>) -> Result<Index, SyncError> {
        let is_lost = matches!(outcome, Err(Failure::NoSpace(_) | Failure::Refused(_)));
        if is_lost && !self.has_reported_loss.swap(true, Ordering::Relaxed) {
            self.inner.shared.losses.note_ticket_reported();
        }
        outcome.clone()?;
        self.check_truncations()?;
        Ok(self.index())
    }

    fn check_truncations(&self) -> Result<(), SyncError> {
        let from = self.truncations.iter().find(|&from| from < self.indices.end);
        from.map_or(Ok(()), |from| Err(SyncError::Truncated { from }))
    }
}

impl<D: Disk + Send + 'static> Future for Ticket<D> {
    type Output = Result<Index, SyncError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let ticket = &mut *self;
        let is_new = ticket.waker_slot.is_none();
        if ticket.group.register(&mut ticket.waker_slot, context.waker())
            && !matches!(ticket.inner.shared.policy, CommitPolicy::Interval(_))
        {
            // If the background thread cannot be started, this thread blocks and does the work itself.
            if ticket.inner.start_background().is_err() {
                return Poll::Ready(ticket.wait());
            }
            ticket.inner.shared.kick_background(&ticket.group, is_new);
        }
        match ticket.try_outcome() {
            Some(outcome) => Poll::Ready(outcome),
            None => Poll::Pending,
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
