//! Reads entries of one log.
//!
//! A rewrite can move an entry, and prune its old record, between the lookup and the read. The read then starts again.

use std::ops::Range;

use samestep_wal::{Entry, Index, ReadError};

use super::{Backend, Driver};
use crate::error::Error;
use crate::location::Location;

/// Why an attempt has failed.
enum Miss {
    /// The record at this position is pruned.
    Moved(u64, ReadError),
    Failed(Error),
}

impl<B: Backend> Driver<B> {
    pub(crate) async fn read(&self, log: u64, index: Index) -> Result<Entry, Error> {
        let mut entries = self.entries(log, single(index), 0).await?;
        Ok(entries.pop().expect("a read of a range that is not empty must return an entry"))
    }

    pub(crate) async fn aux(&self, log: u64, index: Index) -> Result<u64, Error> {
        self.attempt(log, single(index), 0, async |locations, oldest| {
            let position = position_of(locations[0], oldest, (log, index))?;
            self.backend.aux(Index::new(position)).await.map_err(|error| miss(error, position, (log, index)))
        })
        .await
    }

    pub(crate) async fn entries(
        &self,
        log: u64,
        range: Range<Index>,
        bytes_max: u64,
    ) -> Result<Vec<Entry>, Error> {
        self.attempt(log, range.clone(), bytes_max, async |locations, oldest| {
            let mut found = Found { log, next: range.start, bytes_left: bytes_max, entries: Vec::new() };
            let are_adjacent = |one: &Location, next: &Location| {
                !one.is_lost() && !next.is_lost() && one.position(oldest) + 1 == next.position(oldest)
            };
            for run in locations.chunk_by(are_adjacent) {
                if !self.read_run(run, oldest, &mut found).await? {
                    break;
                }
            }
            Ok(found.entries)
        })
        .await
    }

    /// Calls `read` with the locations of `range`, until none of them has moved.
    async fn attempt<T>(
        &self,
        log: u64,
        range: Range<Index>,
        bytes_max: u64,
        read: impl AsyncFn(&[Location], u64) -> Result<T, Miss>,
    ) -> Result<T, Error> {
        self.backend.check_owner()?;
        let (range, mut last_moved) = (range.start.get()..range.end.get(), None);
        loop {
            let (locations, oldest) = self.state().locate(log, &range, bytes_max)?;
            match read(&locations, oldest).await {
                Ok(found) => return Ok(found),
                Err(Miss::Failed(error)) => return Err(error),
                // The table still names the pruned record, so no rewrite has caused this.
                Err(Miss::Moved(position, error)) if last_moved == Some(position) => {
                    return Err(Error::wal(error));
                }
                Err(Miss::Moved(position, _)) => last_moved = Some(position),
            }
        }
    }

    /// Reads records that follow each other. Returns `false` once the limit is reached.
    async fn read_run(&self, run: &[Location], oldest: u64, found: &mut Found) -> Result<bool, Miss> {
        let first = position_of(run[0], oldest, (found.log, found.next))?;
        let positions = first..first + run.len() as u64;
        if run.len() > 1
            && let Ok(entries) =
                self.backend.entries(Index::new(positions.start)..Index::new(positions.end)).await
        {
            return Ok(entries.into_iter().all(|entry| found.push(entry)));
        }
        // After a failure, single reads find the entry that has caused it.
        for position in positions {
            let entry = self.backend.read(Index::new(position)).await;
            if !found.push(entry.map_err(|error| miss(error, position, (found.log, found.next)))?) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

struct Found {
    log: u64,
    next: Index,
    bytes_left: u64,
    entries: Vec<Entry>,
}

impl Found {
    /// Adds the next entry, unless it exceeds the limit. Returns whether another one may follow.
    fn push(&mut self, mut entry: Entry) -> bool {
        let bytes_left = self.bytes_left.checked_sub(entry.payload.len() as u64);
        if bytes_left.is_some() || self.entries.is_empty() {
            entry.index = self.next;
            self.entries.push(entry);
            self.next = Index::new(self.next.get() + 1);
        }
        self.bytes_left = bytes_left.unwrap_or(0);
        bytes_left.is_some()
    }
}

fn single(index: Index) -> Range<Index> {
    // No log has either of the two highest indices.
    let start = index.get().min(u64::MAX - 1);
    Index::new(start)..Index::new(start + 1)
}

fn position_of(location: Location, oldest: u64, (log, index): (u64, Index)) -> Result<u64, Miss> {
    if location.is_lost() {
        Err(Miss::Failed(Error::Corrupt { log, index }))
    } else {
        Ok(location.position(oldest))
    }
}

fn miss(error: ReadError, position: u64, (log, index): (u64, Index)) -> Miss {
    match error {
        ReadError::Pruned { .. } => Miss::Moved(position, error),
        ReadError::Corrupt(_) => Miss::Failed(Error::Corrupt { log, index }),
        ReadError::Closed => Miss::Failed(Error::Closed),
        _ => Miss::Failed(Error::wal(error)),
    }
}
