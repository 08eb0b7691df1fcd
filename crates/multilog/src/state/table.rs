//! The logs, and the locations of their entries.

use std::collections::BTreeMap;
use std::ops::Range;

use samestep_wal::{Index, StateRecord};

use super::zones::{Zones, entry_bytes};
use crate::error::Error;
use crate::format::{Manifest, StateUpdate, Update};
use crate::location::{Location, Locations};

/// Each log as it is durable, and its indices after the group in flight.
#[derive(Debug)]
pub(crate) struct Table {
    rows: BTreeMap<u64, Row>,
    /// Number of logs after the group in flight.
    staged_count: u64,
}

#[derive(Debug, Default)]
struct Row {
    durable: Option<Contents>,
    staged: Option<Range<u64>>,
}

#[derive(Debug)]
pub(super) struct Contents {
    pub(super) first: u64,
    pub(super) locations: Locations,
    pub(super) state: Option<Box<StateRecord>>,
    /// The position of the newest manifest that replaces the state record. It keeps an idle log in existence.
    pub(super) home: Option<u64>,
}

impl Table {
    pub(super) fn new(logs: impl Iterator<Item = (u64, Contents)>) -> Self {
        let row = |contents: Contents| Row { staged: Some(contents.indices()), durable: Some(contents) };
        let rows: BTreeMap<_, _> = logs.map(|(log, contents)| (log, row(contents))).collect();
        Self { staged_count: rows.len() as u64, rows }
    }

    pub(crate) fn ids(&self) -> Vec<u64> {
        self.rows.iter().filter(|(_, row)| row.durable.is_some()).map(|(log, _)| *log).collect()
    }

    pub(crate) fn indices(&self, log: u64) -> Result<Range<Index>, Error> {
        let indices = self.get(log).ok_or(Error::NotFound { log })?.indices();
        Ok(Index::new(indices.start)..Index::new(indices.end))
    }

    pub(crate) fn state(&self, log: u64) -> Result<Option<StateRecord>, Error> {
        Ok(self.get(log).ok_or(Error::NotFound { log })?.state.as_deref().cloned())
    }

    /// The locations of `range`. They end once the payloads certainly exceed `bytes_max`, but not before the first.
    pub(super) fn locate(
        &self,
        log: u64,
        range: &Range<u64>,
        bytes_max: u64,
    ) -> Result<Vec<Location>, Error> {
        let contents = self.get(log).ok_or(Error::NotFound { log })?;
        let indices = contents.indices();
        if range.start < indices.start {
            return Err(Error::Pruned { log, first: Index::new(indices.start) });
        }
        if range.end > indices.end && !range.is_empty() {
            return Err(Error::NotWritten { log, next: Index::new(indices.end) });
        }
        let (mut found, mut bytes) = (Vec::new(), 0);
        for location in range.clone().map_while(|index| contents.location(index)) {
            bytes += location.padded_bytes().saturating_sub(7);
            if bytes > bytes_max && !found.is_empty() {
                break;
            }
            found.push(location);
        }
        Ok(found)
    }

    pub(super) fn get(&self, log: u64) -> Option<&Contents> {
        self.rows.get(&log)?.durable.as_ref()
    }

    pub(super) fn staged_count(&self) -> u64 {
        self.staged_count
    }

    /// Whether the group in flight changes the indices of `log`, or its existence.
    pub(super) fn is_changing(&self, log: u64) -> bool {
        self.rows.get(&log).is_some_and(|row| row.staged != row.durable.as_ref().map(Contents::indices))
    }

    /// Replaces the staged indices of `log` by the result of `change`. Returns the old ones and the new ones.
    pub(super) fn stage(
        &mut self,
        log: u64,
        change: impl FnOnce(Option<Range<u64>>) -> Result<Option<Range<u64>>, Error>,
    ) -> Result<[Option<Range<u64>>; 2], Error> {
        let row = self.rows.entry(log).or_default();
        let old = row.staged.clone();
        let new = change(old.clone());
        if let Ok(new) = &new {
            self.staged_count = self.staged_count + u64::from(new.is_some()) - u64::from(old.is_some());
            row.staged.clone_from(new);
        }
        if row.staged.is_none() && row.durable.is_none() {
            self.rows.remove(&log);
        }
        Ok([old, new?])
    }

    /// Applies the staged `manifest`, which is durable at `position` in the open zone.
    pub(super) fn apply(&mut self, manifest: Manifest, position: u64, zones: &mut Zones) {
        let mut locations = manifest.locations(position).into_iter();
        for Update { log, indices, state, run, .. } in manifest.updates {
            let row = self.rows.entry(log).or_default();
            let Some(indices) = indices else {
                let mut contents = row.durable.take().expect("a removed log must have existed");
                contents.locations.trim(0, 0, |location| zones.release_entry(location));
                contents.release_home(zones);
                if row.staged.is_none() {
                    self.rows.remove(&log);
                }
                continue;
            };
            let contents =
                row.durable.get_or_insert_with(|| Contents::new(indices.start, Locations::default()));
            let count = indices.end - indices.start;
            contents.locations.trim(indices.start - contents.first, count, |old| zones.release_entry(old));
            contents.first = indices.start;
            for (index, location) in run.zip(&mut locations) {
                zones.hold(entry_bytes(location));
                if let Some(old) = contents.locations.set(index - indices.start, location) {
                    zones.release_entry(old);
                }
            }
            assert_eq!(contents.locations.len(), count, "each index of a log must have a location");
            if let StateUpdate::Replace(state) = state {
                contents.release_home(zones);
                contents.state = state;
                contents.home = Some(position);
                zones.hold(contents.home_bytes());
            }
        }
    }
}

impl Contents {
    pub(super) fn new(first: u64, locations: Locations) -> Self {
        Self { first, locations, state: None, home: None }
    }

    pub(super) fn indices(&self) -> Range<u64> {
        self.first..self.first + self.locations.len()
    }

    pub(super) fn location(&self, index: u64) -> Option<Location> {
        self.locations.get(index.checked_sub(self.first)?)
    }

    /// The live size of the log without its entries. A manifest and a summary each contain the state record.
    pub(super) fn home_bytes(&self) -> u64 {
        128 + self.state.as_ref().map_or(0, |state| 2 * state.payload.len() as u64)
    }

    fn release_home(&self, zones: &mut Zones) {
        if let Some(home) = self.home {
            zones.release(home, self.home_bytes());
        }
    }
}
