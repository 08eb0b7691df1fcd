//! Decides when the oldest zone is rewritten, and when the write-ahead log is pruned.
//!
//! Normally, a rewrite starts when more than half of the records are dead, so that it copies no more than it frees. On a
//! full disk, a *sweep* rewrites zones whatever that costs, and the callers' batches wait for it.

use std::ops::Range;

use super::limits::Limits;
use super::zones::Zones;

/// The next step of the cleaner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Chore {
    /// Prune the records before this position.
    Prune(u64),
    /// End the open zone, so that it can be rewritten.
    Seal,
    /// Copy all that is live in the zone with these positions.
    Rewrite(Range<u64>),
}

#[derive(Debug, Default)]
pub(super) struct Cleaning {
    /// The position after the callers' last group. Later zones hold only copies, so rewriting them would never end.
    horizon: u64,
    sweep: Option<Sweep>,
    /// The dead bytes that the last sweep could not free, such as manifests.
    dead_bytes_min: u64,
    /// After a failure, chores wait until the zones have grown to this size.
    resumes_at_bytes: u64,
    /// The bytes that callers have written since the last rewrite.
    debt_bytes: u64,
}

#[derive(Clone, Copy, Debug)]
struct Sweep {
    /// The sweep ends early when no more bytes than these are dead.
    dead_bytes_goal: Option<u64>,
}

impl Cleaning {
    pub(super) fn new(zones: &Zones) -> Self {
        Self { horizon: zones.positions().end, ..Self::default() }
    }

    pub(super) fn is_sweeping(&self) -> bool {
        self.sweep.is_some()
    }

    /// If `is_awaited`, even a few dead zones are pruned, and an earlier failure delays nothing.
    pub(super) fn next_chore(&self, zones: &Zones, limits: &Limits, is_awaited: bool) -> Option<Chore> {
        let is_urgent = is_awaited || self.is_sweeping();
        if zones.total_bytes() < self.resumes_at_bytes && !is_urgent {
            return None;
        }
        let oldest = zones.oldest_needed();
        if oldest.dead_bytes >= if is_urgent { 1 } else { limits.segment_bytes / 4 } {
            return Some(Chore::Prune(oldest.positions.start));
        }
        let is_due = match self.sweep {
            Some(sweep) => !sweep.has_succeeded(zones),
            None => zones.total_bytes() - oldest.dead_bytes > 2 * zones.live_bytes() + limits.segment_bytes,
        };
        let chore = if oldest.is_open { Chore::Seal } else { Chore::Rewrite(oldest.positions.clone()) };
        (is_due && oldest.positions.start < self.horizon).then_some(chore)
    }

    /// Counts a durable group, of which `caller_bytes` came from callers.
    pub(super) fn handle_group(&mut self, zones: &Zones, caller_bytes: u64) {
        if caller_bytes > 0 {
            self.horizon = zones.positions().end;
            self.debt_bytes += caller_bytes;
        }
    }

    pub(super) fn handle_prune(&mut self, zones: &Zones) {
        self.resumes_at_bytes = 0;
        self.dead_bytes_min = self.dead_bytes_min.min(dead_bytes(zones));
    }

    pub(super) fn handle_failure(&mut self, zones: &Zones, limits: &Limits) {
        self.resumes_at_bytes = zones.total_bytes() + limits.zone_bytes(zones.total_bytes());
        self.end_sweep(zones);
    }

    /// The size of the next rewrite. It grows with the callers' writes, so that the cleaner keeps up with them.
    pub(super) fn take_rewrite_bytes(&mut self, limits: &Limits) -> u64 {
        let debt_bytes = std::mem::take(&mut self.debt_bytes);
        let bytes = if self.is_sweeping() { 0 } else { 2 * debt_bytes };
        bytes.clamp(limits.group_bytes / 4, limits.segment_bytes / 4)
    }

    /// Starts a sweep, unless too little has died since the last one. Returns whether it has started.
    pub(super) fn start_sweep(&mut self, zones: &Zones, limits: &Limits, reserve_bytes: u64) -> bool {
        let dead_bytes = dead_bytes(zones);
        if dead_bytes >= self.dead_bytes_min + limits.zone_bytes(zones.total_bytes()) / 2 {
            let dead_bytes_goal = dead_bytes.checked_sub(reserve_bytes + 3 * limits.segment_bytes);
            self.sweep = Some(Sweep { dead_bytes_goal });
            self.horizon = zones.positions().end;
        }
        self.is_sweeping()
    }

    pub(super) fn end_sweep(&mut self, zones: &Zones) {
        if self.sweep.take().is_some_and(|sweep| !sweep.has_succeeded(zones)) {
            self.dead_bytes_min = dead_bytes(zones);
        }
    }
}

impl Sweep {
    fn has_succeeded(self, zones: &Zones) -> bool {
        self.dead_bytes_goal.is_some_and(|goal| dead_bytes(zones) <= goal)
    }
}

fn dead_bytes(zones: &Zones) -> u64 {
    zones.total_bytes().saturating_sub(zones.live_bytes())
}
