//! A follower that waits for new entries without blocking.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Mutex;
use std::task::{Context, Poll, Waker};

use samestep_replay_traits::Index;

use crate::adapters::send_wal::SendWal;
use crate::adapters::worker::lock;
use crate::blocking::streak;
use crate::blocking::truncation_chain::TruncationChain;
use crate::disk::Disk;
use crate::disk::std_fs::StdDisk;
use crate::error::{Error, FollowError, ReadError, SyncError};
use crate::log::commit::watchers::Watchers;
use crate::record::Entry;

/// A reader that tails a log: it returns the durable entries in order, and waits for new ones. Created by
/// [`SendWal::follow`].
#[derive(Debug)]
pub struct SendFollower<D: Disk + Send + 'static = StdDisk> {
    wal: SendWal<D>,
    /// The key of its waker in [`Changes`].
    id: u64,
    start: Index,
    /// Index of the entry that is returned next.
    next: Index,
    /// Entries from `next` on.
    buffer: VecDeque<Entry>,
    /// The truncations that were not taken into account yet.
    truncations: TruncationChain,
    /// [`Changes`] may have its waker, under the index `next`.
    has_waker: bool,
}

/// Counts the calls that may have changed a log, and wakes its followers.
#[derive(Debug, Default)]
pub(super) struct Changes(Mutex<Waiters>);

#[derive(Debug, Default)]
struct Waiters {
    count: u64,
    next_id: u64,
    watchers: Watchers,
}

impl<D: Disk + Send + 'static> SendFollower<D> {
    pub(super) fn new(wal: SendWal<D>, from: Index) -> Self {
        let (log, changes) = wal.parts();
        let (truncations, mut waiters) = (log.truncations(), lock(&changes.0));
        waiters.next_id += 1;
        let id = waiters.next_id;
        drop(waiters);
        Self { wal, id, start: from, next: from, buffer: VecDeque::new(), truncations, has_waker: false }
    }

    /// Returns the next entry, once it is durable. Cancel-safe: if the future is dropped, no entry is
    /// skipped.
    ///
    /// # Errors
    ///
    /// [`FollowError::Truncated`] once, if entries that were returned are truncated; the follower then continues.
    /// [`FollowError::Pruned`] if the next entry is pruned. [`Error::Sync`] if a sync fails or the log is closed.
    pub async fn next_entry(&mut self) -> Result<Entry, Error> {
        loop {
            streak::call().await;
            self.wal.parts().0.check_owner().map_err(SyncError::from)?;
            let count = lock(&self.wal.parts().1.0).count;
            self.check_truncations()?;
            if !self.buffer.is_empty() && self.next < self.wal.indices().start {
                self.buffer = VecDeque::new();
            }
            if let Some(entry) = self.buffer.pop_front() {
                self.forget_waker();
                self.next = Index::new(entry.index.get() + 1);
                if self.buffer.is_empty() {
                    self.buffer = VecDeque::new();
                }
                return Ok(entry);
            }
            let (log, changes) = self.wal.parts();
            let next = self.next;
            let (durable_next, ticket) = log.durability_of(next)?;
            if let Some(ticket) = ticket {
                ticket.await?;
            } else if next >= durable_next {
                streak::end();
                self.has_waker = true;
                // A forked child returns the error in the next round.
                let poll = |context: &mut Context<'_>| {
                    if log.is_inherited() {
                        Poll::Ready(())
                    } else {
                        changes.poll_after(count, next, self.id, context)
                    }
                };
                poll_fn(poll).await;
            } else {
                match self.wal.entries(next..durable_next, READ_BYTES).await {
                    Ok(entries) => self.buffer = entries.into(),
                    Err(ReadError::Pruned { first }) => return Err(FollowError::Pruned { first }.into()),
                    Err(_) if self.truncations.iter().next().is_some() => {}
                    Err(error) => return Err(FollowError::Read(error).into()),
                }
            }
        }
    }

    fn check_truncations(&mut self) -> Result<(), FollowError> {
        if self.truncations.iter().next().is_none() {
            return Ok(());
        }
        let newest = self.wal.parts().0.truncations();
        let from = self.truncations.iter().min().unwrap_or(self.next).max(self.start);
        self.truncations = newest;
        self.buffer = VecDeque::new();
        self.forget_waker();
        if from >= self.next {
            return Ok(());
        }
        self.next = from;
        Err(FollowError::Truncated { from })
    }

    /// Removes the waker that a dropped call may have left.
    fn forget_waker(&mut self) {
        if std::mem::take(&mut self.has_waker) {
            let _waker = lock(&self.wal.parts().1.0).watchers.remove(self.next, self.id);
        }
    }
}

impl<D: Disk + Send + 'static> Drop for SendFollower<D> {
    fn drop(&mut self) {
        if !self.wal.parts().0.is_inherited() {
            self.forget_waker();
        }
    }
}

impl Changes {
    /// Wakes the followers that a call has concerned. The argument is the result of `Wal::progress` after the call.
    pub(super) fn notify(&self, (next, truncations): (Index, Option<u64>)) {
        let mut waiters = lock(&self.0);
        waiters.count += 1;
        let wakers: Vec<Waker> = waiters.watchers.take_due(next, truncations).collect();
        drop(waiters);
        wakers.into_iter().for_each(Waker::wake);
    }

    fn poll_after(&self, count: u64, index: Index, id: u64, context: &Context<'_>) -> Poll<()> {
        let mut waiters = lock(&self.0);
        if waiters.count != count {
            return Poll::Ready(());
        }
        let _replaced = waiters.watchers.insert(index, id, context.waker().clone());
        drop(waiters);
        Poll::Pending
    }
}

const READ_BYTES: u64 = 256 << 10;
