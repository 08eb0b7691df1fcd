//! Rebuilds the table and the zones from the manifests, newest first.
//!
//! The first fact that the recovery meets is the current one: a log's indices or its removal, its state record, and the
//! location of each entry. So older records can bring nothing back, and a pruned prefix can only leave a gap, which is
//! detected.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use bytes::Bytes;

use super::State;
use super::limits::Limits;
use super::table::{Contents, Table};
use super::walk::Visit;
use super::zones::{Zone, Zones, entry_bytes};
use crate::error::Error;
use crate::format::{Manifest, StateUpdate, record_bytes};
use crate::location::{Location, Locations, to_usize};

#[derive(Debug)]
pub(crate) struct Recovery {
    start: u64,
    /// `None` for a removed log.
    logs: BTreeMap<u64, Option<Contents>>,
    /// The number of logs according to the newest manifest.
    log_count: Option<u64>,
    /// The first one is the zone that is being visited.
    zones: VecDeque<Zone>,
    /// The encoded manifests of the open zone, newest first.
    open_manifests: Vec<Bytes>,
    /// An upper bound of the number of entries in the logs that are not found yet.
    entries_max: u64,
}

impl Recovery {
    /// For a write-ahead log with the records `positions`, and with files of `disk_bytes`.
    pub(crate) fn new(positions: &Range<u64>, disk_bytes: u64) -> Self {
        Self {
            start: positions.start,
            logs: BTreeMap::new(),
            log_count: None,
            zones: [Zone { end: positions.end, bytes: 0, live_bytes: 0 }].into(),
            open_manifests: Vec::new(),
            // Even a corrupt entry takes five bytes of a manifest.
            entries_max: disk_bytes / 5,
        }
    }

    pub(crate) fn visit(&mut self, visit: Visit) -> Result<(), Error> {
        match visit {
            Visit::Summary { position, bytes } => {
                self.zones.push_front(Zone { end: position + 1, bytes, live_bytes: 0 });
            }
            Visit::Manifest { position, manifest, encoded } => {
                self.log_count.get_or_insert(manifest.log_count);
                self.zones[0].bytes += manifest.entry_bytes() + record_bytes(encoded.len() as u64);
                self.zones[0].live_bytes += self.add_facts(manifest, position)?;
                if self.zones.len() == 1 {
                    self.open_manifests.push(encoded);
                }
            }
        }
        Ok(())
    }

    pub(crate) fn finish(self, limits: Limits, reserve_bytes: u64) -> Result<State, Error> {
        let is_whole = |contents: &Contents| contents.home.is_some() && contents.locations.is_complete();
        let is_pruned_empty = self.log_count.is_none() && self.start > 1;
        let count = self.logs.values().flatten().count() as u64;
        if is_pruned_empty
            || count != self.log_count.unwrap_or(0)
            || !self.logs.values().flatten().all(is_whole)
        {
            return Err(Error::manifest(self.start, "earlier records are missing"));
        }
        let table = Table::new(self.logs.into_iter().filter_map(|(log, contents)| Some((log, contents?))));
        let zones =
            Zones::new(self.start, self.zones, self.open_manifests.iter().rev().map(|bytes| &bytes[..]));
        Ok(State::new(limits, table, zones, reserve_bytes))
    }

    /// Adds the facts of `manifest` that no later update has replaced, and returns their live size.
    fn add_facts(&mut self, manifest: Manifest, position: u64) -> Result<u64, Error> {
        let (mut locations, mut live_bytes) = (manifest.locations(position), 0);
        for update in manifest.updates.into_iter().rev() {
            let run_start = locations.len() - to_usize(update.run.end - update.run.start);
            let run = update.run.zip(locations.drain(run_start..));
            let contents = match (self.logs.entry(update.log), update.indices) {
                (Entry::Occupied(known), _) => known.into_mut(),
                (Entry::Vacant(new), None) => new.insert(None),
                (Entry::Vacant(new), Some(indices)) => {
                    let count = indices.end - indices.start;
                    let too_many =
                        Error::manifest(position, "a log has more entries than the files can hold");
                    self.entries_max = self.entries_max.checked_sub(count).ok_or(too_many)?;
                    new.insert(Some(Contents::new(indices.start, Locations::unknown(to_usize(count)))))
                }
            };
            let Some(contents) = contents else { continue };
            for (index, location) in run {
                if contents.location(index) == Some(Location::UNKNOWN) {
                    contents.locations.set(index - contents.first, location);
                    live_bytes += entry_bytes(location);
                }
            }
            if let (StateUpdate::Replace(state), None) = (update.state, contents.home) {
                contents.state = state;
                contents.home = Some(position);
                live_bytes += contents.home_bytes();
            }
        }
        Ok(live_bytes)
    }
}
