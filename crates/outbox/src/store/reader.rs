//! Reads records for consumers and peers, and notes corruption.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use samestep_wal::{Index, ReadError, Wal};

#[derive(Clone, Debug)]
pub(crate) struct Reader {
    wal: Wal,
    /// The highest index that was found corrupt, or 0.
    corrupt: Arc<AtomicU64>,
}

impl Reader {
    pub(super) fn new(wal: Wal) -> Self {
        Self { wal, corrupt: Arc::default() }
    }

    /// Reads the records at the start of `range`, and blocks. Reports corruption only if the first one is corrupt.
    pub(crate) fn read(&self, range: Range<Index>, bytes_max: u64) -> Result<Vec<Bytes>, ReadError> {
        match self.wal.entries(range.clone(), bytes_max) {
            Err(ReadError::Corrupt(_)) => {}
            entries => return Ok(entries?.into_iter().map(|entry| entry.payload).collect()),
        }
        let mut records = vec![self.read_one(range.start)?];
        // The corrupt record ends this within `bytes_max`.
        let rest = (range.start.get() + 1..range.end.get()).take(SINGLE_READS_MAX);
        records.extend(rest.map_while(|index| self.read_one(Index::new(index)).ok()));
        Ok(records)
    }

    pub(super) fn read_one(&self, index: Index) -> Result<Bytes, ReadError> {
        let read = self.wal.read(index).map(|entry| entry.payload);
        if let Err(ReadError::Corrupt(error)) = &read
            && self.corrupt.fetch_max(index.get(), Ordering::Relaxed) < index.get()
        {
            tracing::error!(%index, %error, "outbox has a corrupt record");
        }
        read
    }

    /// Whether a record from `first` on was found corrupt.
    pub(super) fn is_corrupt_from(&self, first: Index) -> bool {
        self.corrupt.load(Ordering::Relaxed) >= first.get()
    }
}

const SINGLE_READS_MAX: usize = 256;
