//! The live contents of a zone that is being rewritten.

use std::ops::Range;

use super::table::Table;
use super::walk::Visit;
use crate::batch::{Batch, Change};
use crate::format::{StateUpdate, record_bytes};
use crate::location::Location;

#[derive(Debug, Default)]
pub(crate) struct Survivors {
    /// The entries that have records, newest first.
    entries: Vec<Survivor>,
    /// The changes that need no read, each with its log and its size.
    others: Vec<(u64, Change, u64)>,
    /// The size of the visited records.
    visited_bytes: u64,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Survivor {
    pub(crate) log: u64,
    pub(crate) index: u64,
    pub(crate) location: Location,
    /// The size of the zone from the entry's record on.
    distance_bytes: u64,
}

impl Survivors {
    /// Adds the contents of the zone's next older manifest that are still in `table`.
    pub(crate) fn visit(&mut self, visit: Visit, table: &Table) {
        let Visit::Manifest { position, manifest, encoded } = visit else { return };
        self.visited_bytes += record_bytes(encoded.len() as u64);
        let mut locations = manifest.locations(position).into_iter().rev();
        for update in manifest.updates.iter().rev() {
            let (log, contents) = (update.log, table.get(update.log));
            for (index, location) in update.run.clone().rev().zip(&mut locations) {
                self.visited_bytes += record_bytes(location.padded_bytes());
                match contents.and_then(|contents| contents.location(index)).filter(|live| *live == location)
                {
                    Some(lost) if lost.is_lost() => self.others.push((log, Change::Lose(index, lost), 64)),
                    Some(_) => self.entries.push(Survivor {
                        log,
                        index,
                        location,
                        distance_bytes: self.visited_bytes,
                    }),
                    None => {}
                }
            }
            if let (StateUpdate::Replace(_), Some(contents)) = (&update.state, contents)
                && contents.home == Some(position)
            {
                self.others.push((log, Change::Refresh(position), contents.home_bytes()));
            }
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.others.is_empty()
    }

    /// Starts a batch with changes that need no read, until they reach `bytes_max`. Also returns their size.
    pub(crate) fn take_others(&mut self, bytes_max: u64) -> (Batch, u64) {
        let (mut batch, mut bytes) = (Batch::new(), 0);
        while let Some((log, change, size)) = self.others.pop_if(|_| bytes < bytes_max) {
            batch.push(log, change);
            bytes += size;
        }
        (batch, bytes)
    }

    /// Takes the oldest entries that one read of about `bytes_max` should fetch, because they are near each other. Also
    /// returns the positions to read. `oldest` is the start of the zone.
    pub(crate) fn take_near(&mut self, oldest: u64, bytes_max: u64) -> Option<(Vec<Survivor>, Range<u64>)> {
        let (first, mut taken) = (self.entries.pop()?, Vec::new());
        let mut last = first;
        taken.push(first);
        while let Some(next) = self.entries.pop_if(|next| {
            let gap_bytes =
                last.distance_bytes - next.distance_bytes - record_bytes(last.location.padded_bytes());
            gap_bytes <= GAP_BYTES_MAX
                && first.distance_bytes - next.distance_bytes < bytes_max.min(READ_BYTES_MAX)
        }) {
            taken.push(next);
            last = next;
        }
        Some((taken, first.location.position(oldest)..last.location.position(oldest) + 1))
    }
}

/// The dead bytes that are cheaper to read than to skip.
const GAP_BYTES_MAX: u64 = 32 << 10;
const READ_BYTES_MAX: u64 = 1 << 20;
