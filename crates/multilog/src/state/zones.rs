//! Tracks how much of each part of the write-ahead log is live.
//!
//! A *zone* is a run of groups that ends with their summary. The newest zone is *open*: it has no summary yet.

use std::collections::VecDeque;
use std::ops::Range;

use crate::format::{extend_summary, record_bytes};
use crate::location::Location;

#[derive(Debug)]
pub(super) struct Zones {
    /// The position at which the oldest zone begins.
    start: u64,
    /// Oldest first, and never empty.
    all: VecDeque<Zone>,
    total_bytes: u64,
    live_bytes: u64,
    /// The size of the largest zone since the open.
    largest_bytes: u64,
    /// The payload of the open zone's summary, and its number of manifests.
    summary: Vec<u8>,
    manifests: u32,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Zone {
    /// The position after its last record.
    pub(super) end: u64,
    pub(super) bytes: u64,
    pub(super) live_bytes: u64,
}

impl Zones {
    /// `manifests` are those of the open zone, oldest first.
    pub(super) fn new<'a>(
        start: u64,
        all: VecDeque<Zone>,
        manifests: impl Iterator<Item = &'a [u8]>,
    ) -> Self {
        let mut zones = Self {
            start,
            total_bytes: all.iter().map(|zone| zone.bytes).sum(),
            live_bytes: all.iter().map(|zone| zone.live_bytes).sum(),
            largest_bytes: all.iter().map(|zone| zone.bytes).max().expect("there must be an open zone"),
            all,
            summary: Vec::new(),
            manifests: 0,
        };
        manifests.for_each(|manifest| zones.add_to_summary(manifest));
        zones
    }

    /// The positions of all records.
    pub(super) fn positions(&self) -> Range<u64> {
        self.start..self.open().end
    }

    pub(super) fn total_bytes(&self) -> u64 {
        self.total_bytes
    }

    pub(super) fn live_bytes(&self) -> u64 {
        self.live_bytes
    }

    pub(super) fn largest_bytes(&self) -> u64 {
        self.largest_bytes
    }

    /// The payload of the summary that would end the open zone.
    pub(super) fn summary(&self) -> &[u8] {
        &self.summary
    }

    /// Whether the open zone should end. An open reads each of its manifests separately.
    pub(super) fn is_summary_due(&self, zone_bytes: u64) -> bool {
        self.open().bytes >= zone_bytes || self.manifests >= 1024 || self.summary.len() >= 256 << 10
    }

    /// Whether the open zone contains more than the empty manifest after a summary.
    pub(super) fn has_unsummarized(&self) -> bool {
        self.open().live_bytes > 0 || self.manifests > 1
    }

    /// Ends the open zone with its summary.
    pub(super) fn seal(&mut self) {
        self.extend(1, record_bytes(self.summary.len() as u64));
        self.summary = Vec::new();
        self.manifests = 0;
        self.all.push_back(Zone { end: self.open().end, bytes: 0, live_bytes: 0 });
    }

    /// Adds `entries` records of `entry_bytes` in total, and their manifest.
    pub(super) fn add_group(&mut self, entries: u64, entry_bytes: u64, manifest: &[u8]) {
        self.extend(entries + 1, entry_bytes + record_bytes(manifest.len() as u64));
        self.add_to_summary(manifest);
    }

    /// Counts `bytes` of the open zone as live.
    pub(super) fn hold(&mut self, bytes: u64) {
        self.open_mut().live_bytes += bytes;
        self.live_bytes += bytes;
    }

    /// Counts `bytes` at `position` as dead.
    pub(super) fn release(&mut self, position: u64, bytes: u64) {
        let zone = self.all.partition_point(|zone| zone.end <= position);
        self.all[zone].live_bytes -= bytes;
        self.live_bytes -= bytes;
    }

    pub(super) fn release_entry(&mut self, location: Location) {
        self.release(location.position(self.start), entry_bytes(location));
    }

    /// The oldest zone that is live or open.
    pub(super) fn oldest_needed(&self) -> Needed {
        let dead = self.all.iter().take(self.all.len() - 1).take_while(|zone| zone.live_bytes == 0);
        let (count, start, dead_bytes) = dead
            .fold((0, self.start, 0), |(count, _, bytes), zone| (count + 1, zone.end, bytes + zone.bytes));
        Needed { positions: start..self.all[count].end, is_open: count + 1 == self.all.len(), dead_bytes }
    }

    /// Forgets the zones before `start`, which the write-ahead log has pruned.
    pub(super) fn prune(&mut self, start: u64) {
        while self.start < start {
            let zone = self.all.pop_front().expect("the open zone must stay");
            assert!(zone.live_bytes == 0 && zone.end <= start, "only whole, dead zones may be pruned");
            self.total_bytes -= zone.bytes;
            self.start = zone.end;
        }
    }

    fn extend(&mut self, records: u64, bytes: u64) {
        let open = self.open_mut();
        open.end += records;
        open.bytes += bytes;
        self.total_bytes += bytes;
        self.largest_bytes = self.largest_bytes.max(self.open().bytes);
    }

    fn add_to_summary(&mut self, manifest: &[u8]) {
        extend_summary(&mut self.summary, manifest);
        self.manifests += 1;
    }

    fn open(&self) -> &Zone {
        self.all.back().expect("there must be an open zone")
    }

    fn open_mut(&mut self) -> &mut Zone {
        self.all.back_mut().expect("there must be an open zone")
    }
}

/// The result of [`Zones::oldest_needed`].
#[derive(Debug)]
pub(super) struct Needed {
    pub(super) positions: Range<u64>,
    pub(super) is_open: bool,
    /// The size of all zones before it.
    pub(super) dead_bytes: u64,
}

/// The live size of an entry, with its share of a manifest and of a summary.
pub(super) fn entry_bytes(location: Location) -> u64 {
    record_bytes(location.padded_bytes()) + 24
}
