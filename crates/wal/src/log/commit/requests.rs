//! The writes and syncs that callers have requested and that are not complete yet.

use std::time::Duration;

use crate::log::Active;

/// How far the active segment must be written and synced. Offsets are in its file.
#[derive(Debug, Default)]
pub(in crate::log) struct CommitRequests {
    /// Offset up to which a write is requested.
    flush_to: Option<u64>,
    /// Offset up to which a sync is requested.
    sync_to: Option<u64>,
    /// A group was written for a sync. That sync comes before the next group: under constant load it might otherwise
    /// never come.
    is_sync_due: bool,
    /// Time at which unsynced bytes were first seen, under [`CommitPolicy::Interval`](crate::CommitPolicy::Interval).
    unsynced_since: Option<Duration>,
}

impl CommitRequests {
    pub(in crate::log) fn request_flush(&mut self, to: u64) {
        self.flush_to = Some(to);
    }

    pub(in crate::log) fn request_sync(&mut self, to: u64) {
        self.sync_to = Some(to);
    }

    pub(in crate::log) fn is_empty(&self) -> bool {
        self.flush_to.is_none() && self.sync_to.is_none()
    }

    /// Whether the open group must be written now.
    pub(in crate::log) fn wants_write(&self, active: &Active) -> bool {
        self.flush_to.max(self.sync_to).is_some_and(|to| active.written < to) && !self.is_sync_due
    }

    /// Whether a sync is requested for the open group, and for nothing else.
    pub(in crate::log) fn wants_durable_write(&self, active: &Active) -> bool {
        active.durable == active.written && self.sync_to.is_some_and(|to| active.written < to)
    }

    /// Whether a sync is requested for bytes that are written and not durable.
    pub(in crate::log) fn wants_sync(&self, active: &Active) -> bool {
        self.sync_to.is_some_and(|to| active.durable < to.min(active.written))
    }

    pub(in crate::log) fn handle_written(&mut self, active: &Active) {
        self.is_sync_due = self.sync_to.is_some_and(|to| active.durable < to);
    }

    pub(in crate::log) fn handle_synced(&mut self) {
        self.is_sync_due = false;
    }

    /// Drops the request for a write if it is fulfilled.
    pub(in crate::log) fn retire_flush(&mut self, active: &Active) {
        self.flush_to.take_if(|to| *to <= active.written);
    }

    /// Drops the request for a sync if it is fulfilled.
    pub(in crate::log) fn retire_sync(&mut self, active: &Active) {
        self.sync_to.take_if(|to| *to <= active.durable);
    }

    pub(in crate::log) fn cancel_sync(&mut self) {
        self.sync_to = None;
    }

    /// Limits the requests to the bytes that are written already.
    pub(in crate::log) fn cancel_unwritten(&mut self, active: &Active) {
        self.flush_to = None;
        self.sync_to = self.sync_to.map(|to| to.min(active.written));
    }

    /// Limits the requests to the bytes before `end`.
    pub(in crate::log) fn limit(&mut self, end: u64) {
        self.flush_to = self.flush_to.map(|to| to.min(end));
        self.sync_to = self.sync_to.map(|to| to.min(end));
    }

    /// The highest offset of a request, or 0.
    pub(in crate::log) fn end(&self) -> u64 {
        self.flush_to.max(self.sync_to).unwrap_or(0)
    }

    /// Starts the sync interval at `now`, unless it is running. Returns the time at which it ends.
    pub(in crate::log) fn start_interval(&mut self, now: Duration, interval: Duration) -> Duration {
        self.unsynced_since.get_or_insert(now).saturating_add(interval)
    }

    pub(in crate::log) fn stop_interval(&mut self) {
        self.unsynced_since = None;
    }
}
