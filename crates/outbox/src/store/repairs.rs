//! The log `repairs`, with peers' copies of the records that are corrupt in `events`.
//!
//! A log cannot overwrite a record, so the corrupt bytes stay until they are pruned. Then this log is removed.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use samestep_wal::{Index, LogId, OpenError, Options, Wal};

use crate::error::Error;

#[derive(Debug)]
pub(super) struct Repairs {
    path: PathBuf,
    /// The same as that of `events`.
    log_id: LogId,
    /// The `aux` of an entry is the index of its record in `events`.
    wal: Option<Wal>,
    /// The entry of each repaired record.
    entries: BTreeMap<Index, Index>,
}

impl Repairs {
    pub(super) fn open(directory: &Path, log_id: LogId) -> Result<Self, Error> {
        let mut repairs =
            Self { path: directory.join("repairs"), log_id, wal: None, entries: BTreeMap::new() };
        if !repairs.path.exists() {
            return Ok(repairs);
        }
        match Wal::open(&repairs.path, repairs.options()) {
            Ok((wal, _)) => {
                let indices = wal.first_index().unwrap_or_default().get()..wal.next_index().get();
                let entries = indices.flat_map(|at| wal.read(Index::new(at)));
                repairs.entries = entries.map(|entry| (Index::new(entry.aux), entry.index)).collect();
                repairs.wal = Some(wal);
            }
            // The node fetches the records again.
            Err(OpenError::Corrupt(_) | OpenError::AmbiguousTail { .. } | OpenError::WrongLog { .. }) => {
                repairs.remove();
            }
            Err(error) => return Err(Error::log(error)),
        }
        Ok(repairs)
    }

    pub(super) fn read(&self, index: Index) -> Option<Bytes> {
        Some(self.wal.as_ref()?.read(*self.entries.get(&index)?).ok()?.payload)
    }

    /// Stores `copies` durably.
    #[cfg(feature = "openraft")]
    pub(super) fn add(&mut self, copies: &[(Index, &Bytes)]) -> Result<(), Error> {
        let wal = match self.wal.take() {
            Some(wal) => wal,
            None => Wal::open(&self.path, self.options()).map_err(Error::log)?.0,
        };
        let wal = self.wal.insert(wal);
        let records =
            copies.iter().map(|(index, copy)| samestep_wal::NewRecord::new(copy).with_aux(index.get()));
        let first = wal.next_index();
        wal.append_batch(&records.collect::<Vec<_>>()).map_err(Error::log)?;
        self.entries.extend(copies.iter().map(|(index, _)| *index).zip((first.get()..).map(Index::new)));
        Ok(())
    }

    pub(super) fn forget_below(&mut self, first: Index) {
        self.entries = self.entries.split_off(&first);
        if self.entries.is_empty() && self.wal.is_some() {
            self.remove();
        }
    }

    pub(super) fn close(&mut self) {
        let _every_entry_is_synced = self.wal.take().map(Wal::close);
    }

    fn remove(&mut self) {
        self.close();
        let _repeated_at_the_next_start = fs::remove_dir_all(&self.path);
    }

    fn options(&self) -> Options {
        Options::default().log_id(self.log_id).segment_bytes(SEGMENT_BYTES)
    }
}

const SEGMENT_BYTES: u64 = 64 << 10;
