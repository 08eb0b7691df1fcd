//! Visits the manifests of the write-ahead log from the newest to the oldest, without reading entries.

use std::ops::Range;

use bytes::Bytes;
use samestep_wal::{Entry, ReadError};

use crate::error::Error;
use crate::format::{MANIFEST_SLOT, Manifest, SUMMARY_SLOT, record_bytes, split_summary};

/// A summary replaces the reads of its zone's manifests. If it is corrupt, they are read one by one.
#[derive(Debug)]
pub(crate) struct Walk {
    /// The records that are not visited yet.
    positions: Range<u64>,
    /// The last of them is a summary.
    is_at_summary: bool,
    /// The encoded manifests that end them, as far as they are in memory. Oldest first.
    known: Vec<Bytes>,
    /// The summary that was read last, until it is visited.
    summary: Option<Visit>,
}

#[derive(Debug)]
pub(crate) enum Step {
    /// Read the record at this position, and pass the result to [`Walk::handle_read`].
    Read(u64),
    Visit(Visit),
    End,
}

#[derive(Debug)]
pub(crate) enum Visit {
    /// The end of a zone, and the size of its summary.
    Summary {
        position: u64,
        bytes: u64,
    },
    Manifest {
        position: u64,
        manifest: Manifest,
        encoded: Bytes,
    },
}

impl Walk {
    /// Begins at the end of `positions`, with a summary or with a manifest.
    pub(crate) fn new(positions: Range<u64>, is_at_summary: bool) -> Self {
        Self { positions, is_at_summary, known: Vec::new(), summary: None }
    }

    pub(crate) fn poll(&mut self) -> Result<Step, Error> {
        if let Some(summary) = self.summary.take() {
            return Ok(Step::Visit(summary));
        }
        if self.positions.is_empty() {
            return Ok(Step::End);
        }
        let position = self.positions.end - 1;
        let Some(encoded) = self.known.pop() else { return Ok(Step::Read(position)) };
        let manifest =
            Manifest::decode(&encoded).ok_or(Error::manifest(position, "a manifest is malformed"))?;
        let first =
            position.checked_sub(manifest.words.len() as u64).filter(|first| *first >= self.positions.start);
        self.positions.end = first.ok_or(Error::manifest(position, "entries of a manifest are missing"))?;
        self.is_at_summary = manifest.follows_summary;
        if self.is_at_summary && !self.known.is_empty() {
            return Err(Error::manifest(position, "a summary spans two zones"));
        }
        Ok(Step::Visit(Visit::Manifest { position, manifest, encoded }))
    }

    pub(crate) fn handle_read(&mut self, read: Result<Entry, ReadError>) -> Result<(), Error> {
        let position = self.positions.end - 1;
        if !std::mem::take(&mut self.is_at_summary) {
            let record = Some(read.map_err(Error::wal)?).filter(|record| record.slot == MANIFEST_SLOT);
            self.known.push(record.ok_or(Error::manifest(position, "the record is no manifest"))?.payload);
            return Ok(());
        }
        let bytes = match read {
            Ok(record) => {
                let manifests = split_summary(&record.payload).filter(|_| record.slot == SUMMARY_SLOT);
                self.known = manifests.ok_or(Error::manifest(position, "the record is no summary"))?;
                record_bytes(record.payload.len() as u64)
            }
            Err(ReadError::Corrupt(_)) => 0,
            Err(error) => return Err(Error::wal(error)),
        };
        self.summary = Some(Visit::Summary { position, bytes });
        self.positions.end = position;
        Ok(())
    }
}
