//! Following the tail of a log, without I/O.

use std::io;

use bytes::Bytes;
use samestep_replay_traits::Index;

use crate::error::{FollowError, ReadError};
use crate::id::SegmentId;
use crate::log::Log;
use crate::op::{FileName, Op};
use crate::read::cursor::Cursor;
use crate::record::{Entry, EntryRef};

/// Reads the entries of a log in order, and continues as the log grows.
///
/// While [`Self::seek`] returns operations, perform them and pass them to [`Self::handle_completion`]. Then call
/// [`Self::take`]. The follower borrows the log only during a call.
#[derive(Debug)]
pub struct Follow {
    cursor: Cursor,
    /// First index that the caller requested.
    start: Index,
    /// Index of the entry that is returned next.
    next: Index,
    /// Index after the entries that were readable at the last seek.
    end: Index,
    /// Number of truncations that were taken into account.
    seen: u64,
    /// A segment that must be closed, because a truncation has replaced the cursor that had it open.
    left: Option<SegmentId>,
}

impl Follow {
    /// Creates a follower that begins at entry `from` of `log`, or at the oldest entry if `from` is 0. If `from` is
    /// pruned, the follower fails with [`FollowError::Pruned`].
    pub fn new(log: &Log, from: Index) -> Self {
        let (start, seen) = (log.start_of(from), log.truncations().count());
        let cursor = Cursor::new(log.spans(start)).parking();
        Self { cursor, start, next: start, end: start, seen, left: None }
    }

    /// Moves to the next entry of `log`, which may have changed since the last call. If an operation must be performed
    /// first, returns it. `None` means that the entry is ready, or that no further entry is readable yet.
    ///
    /// # Errors
    ///
    /// [`FollowError::Truncated`] is returned once for all truncations since the last call, and the follower then
    /// continues. After any other error, each later call returns that error again.
    pub fn seek(&mut self, log: &Log) -> Result<Option<Op>, FollowError> {
        let mut is_extended = false;
        loop {
            self.check_truncations(log)?;
            if let Some(id) = self.left.take() {
                return Ok(Some(Op::Close { file: FileName::Segment(id) }));
            }
            if self.next < log.live_first() {
                return Err(FollowError::Pruned { first: log.live_first() });
            }
            self.end = log.readable_next();
            if self.next >= self.end {
                self.cursor.release_buffer();
                // The error of a read-only log concerns only changes.
                let health = if log.is_read_only() { Ok(()) } else { log.check_poison() };
                return health.map(|()| None).map_err(|failure| ReadError::from(failure).into());
            }
            if let Some(op) = self.cursor.seek()? {
                return Ok(Some(op));
            }
            if self.cursor.is_ready() {
                return Ok(None);
            }
            assert!(!is_extended, "every readable entry must be in a segment");
            is_extended = true;
            self.cursor.extend(log.spans(self.next));
        }
    }

    /// Completes the operation in flight. Pass back the `op` that [`Self::seek`] returned, and its result as `outcome`.
    /// The bytes that were read must be in the buffer of `op`.
    pub fn handle_completion(&mut self, op: Op, outcome: io::Result<u64>) -> Result<(), FollowError> {
        self.cursor.handle_completion(op, outcome).map_err(|error| match error {
            ReadError::Pruned { first } => FollowError::Pruned { first },
            error => error.into(),
        })
    }

    /// Completes the operation that opens a segment, whose file is in memory.
    pub(crate) fn handle_memory(&mut self, op: &Op, file: Bytes) -> Result<(), FollowError> {
        Ok(self.cursor.handle_memory(op, file)?)
    }

    /// Returns the entry to which [`Self::seek`] moved, or `None` after the newest entry.
    ///
    /// # Errors
    ///
    /// See [`FollowError`].
    pub fn take(&mut self) -> Result<Option<EntryRef<'_>>, FollowError> {
        let entry = self.cursor.take()?;
        if let Some(entry) = &entry {
            self.next = following(entry.index);
        }
        Ok(entry)
    }

    /// Like [`Self::take`], for an entry that outlives the next call. The payload is not copied: it shares the chunk
    /// that was read, and keeps that chunk in memory.
    ///
    /// # Errors
    ///
    /// See [`FollowError`].
    pub fn take_owned(&mut self) -> Result<Option<Entry>, FollowError> {
        let entry = self.cursor.take_owned()?;
        if let Some(entry) = &entry {
            self.next = following(entry.index);
        }
        if self.next >= self.end {
            self.cursor.release_buffer();
        }
        Ok(entry)
    }

    /// Index of the entry that is returned next, once it is readable.
    pub fn next_index(&self) -> Index {
        self.next
    }

    /// Replaces the cursor, after the driver has closed its file and dropped its operation. No entry is skipped.
    pub(crate) fn reset_cursor(&mut self, log: &Log) {
        self.cursor = Cursor::new(log.spans(self.next.max(log.live_first()))).parking();
    }

    /// The cursor that needs the operations of [`Self::seek`].
    pub(crate) fn cursor_mut(&mut self) -> &mut Cursor {
        &mut self.cursor
    }

    fn check_truncations(&mut self, log: &Log) -> Result<(), FollowError> {
        let truncations = log.truncations();
        if truncations.count() == self.seen {
            return Ok(());
        }
        let lowest = truncations.lowest_since(self.seen);
        self.seen = truncations.count();
        let from = lowest.filter(|&from| from < self.next && self.start < self.next);
        if let Some(from) = from {
            self.next = from.max(self.start);
        }
        self.left = self.left.or(self.cursor.open_segment());
        // The buffer of the old cursor may hold truncated entries.
        self.cursor = Cursor::new(log.spans(self.next)).parking();
        match from {
            Some(_) => Err(FollowError::Truncated { from: self.next }),
            None => Ok(()),
        }
    }
}

/// No entry has the highest index, so every entry has a next index.
fn following(index: Index) -> Index {
    index.next().expect("an entry's index must be at most 2^64 - 2")
}
