//! Reads records for consumers and peers, and notes corruption.

mod pool;
pub(crate) mod positions;

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use samestep_wal::{Index, ReadError, Wal};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use self::pool::ReadPool;
use self::positions::{Found, Positions};
use super::repairs::Repairs;
use crate::error::Error;

#[derive(Clone, Debug)]
pub(crate) struct Reader {
    wal: Wal,
    /// The records that were found corrupt, and have no copy in `repairs`.
    corrupt: Arc<Mutex<BTreeSet<Index>>>,
    repairs: Arc<Mutex<Repairs>>,
    turns: Arc<Turns>,
    pool: ReadPool,
    positions: Arc<Positions>,
}

/// Bounds the number of concurrent reads, because each opens files.
#[derive(Debug, Default)]
struct Turns {
    taken: Mutex<usize>,
    returned: Condvar,
}

struct Turn<'a>(&'a Turns);

impl Reader {
    pub(super) fn open(directory: &Path, wal: Wal) -> Result<Self, Error> {
        let repairs = Arc::new(Mutex::new(Repairs::open(directory, wal.log_id())?));
        Ok(Self {
            wal,
            corrupt: Arc::default(),
            repairs,
            turns: Arc::default(),
            pool: ReadPool::default(),
            positions: Arc::default(),
        })
    }

    /// Fails in a forked child, which lacks the store's thread and would wait for it forever.
    pub(crate) fn check_owner(&self) -> Result<(), Error> {
        if self.wal.is_inherited() { Err(Error::Forked) } else { Ok(()) }
    }

    /// Reads the records at the start of `range`, and blocks. Reports corruption only if the first one is corrupt.
    pub(crate) fn read(&self, range: Range<Index>, bytes_max: u64) -> Result<Vec<Bytes>, ReadError> {
        let _turn = self.turns.take();
        match self.wal.entries(range.clone(), bytes_max) {
            Err(ReadError::Corrupt(_)) => {}
            entries => return Ok(entries?.into_iter().map(|entry| entry.payload).collect()),
        }
        let mut records = vec![self.read_one(range.start)?];
        let mut bytes = records[0].len() as u64;
        for index in (range.start.get() + 1..range.end.get()).take(SINGLE_READS_MAX) {
            let Some(Ok(record)) = (bytes < bytes_max).then(|| self.read_one(Index::new(index))) else {
                break;
            };
            bytes += record.len() as u64;
            records.push(record);
        }
        Ok(records)
    }

    /// Like [`Self::read`], but may omit the records that are no events of `topic`.
    pub(crate) fn read_topic(
        &self,
        topic: &str,
        range: Range<Index>,
        bytes_max: u64,
    ) -> Result<Found, ReadError> {
        self.positions.find(topic, range, bytes_max, |range, bytes_max| self.read(range, bytes_max))
    }

    /// Runs `read` on a thread that may block.
    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        runtime: &Handle,
        read: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let reader = self.clone();
        self.pool.spawn(runtime, move || read(&reader))
    }

    pub(super) fn read_one(&self, index: Index) -> Result<Bytes, ReadError> {
        let read = self.wal.read(index).map(|entry| entry.payload);
        if let Err(ReadError::Corrupt(error)) = &read {
            let repairs = lock(&self.repairs);
            if let Some(copy) = repairs.read(index) {
                return Ok(copy);
            }
            if lock(&self.corrupt).insert(index) {
                tracing::error!(%index, %error, "outbox has a corrupt record");
            }
        }
        read
    }

    /// Keeps those of a peer's `records`, from `first` on, that are corrupt here.
    #[cfg(feature = "openraft")]
    pub(crate) fn repair(&self, first: Index, records: &[Bytes]) -> Result<(), Error> {
        let mut repairs = lock(&self.repairs);
        let is_corrupt = |index| {
            matches!(self.wal.read(index), Err(ReadError::Corrupt(_))) && repairs.read(index).is_none()
        };
        let indexed = (first.get()..).map(Index::new).zip(records);
        let copies: Vec<_> = indexed.filter(|(index, _)| is_corrupt(*index)).collect();
        if !copies.is_empty() {
            // See `Store::contain_corruption`, which would come too late.
            self.wal.rotate().map_err(Error::log)?;
            repairs.add(&copies)?;
            tracing::warn!(%first, count = copies.len(), "node has fetched corrupt records from a peer");
        }
        let end = first.get() + records.len() as u64;
        lock(&self.corrupt).retain(|index| !(first.get()..end).contains(&index.get()));
        Ok(())
    }

    /// The first record from `first` on that was found corrupt, and is not repaired.
    pub(crate) fn first_corrupt_from(&self, first: Index) -> Option<Index> {
        lock(&self.corrupt).range(first..).next().copied()
    }

    /// Notes that the log is pruned below `first`.
    pub(super) fn forget_below(&self, first: Index) {
        self.positions.forget_below(first);
        lock(&self.repairs).forget_below(first);
        lock(&self.corrupt).retain(|index| *index >= first);
    }

    pub(super) fn close(&self) {
        lock(&self.repairs).close();
    }
}

impl Turns {
    fn take(&self) -> Turn<'_> {
        let waited = self.returned.wait_while(lock(&self.taken), |taken| *taken == READS_MAX);
        *waited.unwrap_or_else(PoisonError::into_inner) += 1;
        Turn(self)
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        *lock(&self.0.taken) -= 1;
        self.0.returned.notify_one();
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(super) const READS_MAX: usize = 8;
const SINGLE_READS_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_beyond_the_limit_waits_for_a_turn() {
        let turns = Turns::default();
        let count = || {
            let _turn = turns.take();
            std::thread::yield_now();
            *lock(&turns.taken)
        };
        let held: Vec<_> = (1..READS_MAX).map(|_| turns.take()).collect();
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| (0..200).for_each(|_| assert_eq!(count(), READS_MAX)));
            }
        });
        drop(held);
        assert_eq!(count(), 1);
    }
}
