//! Counters and histograms of a log, copied on demand. They depend on no metrics framework.

use std::time::Duration;

use samestep_replay_traits::Index;

use crate::format::to_u64;
use crate::log::Log;
use crate::log::next_op::InFlight;
use crate::options::SlowSync;
use crate::record::NewRecord;

/// A snapshot of the counters and histograms of a log, returned by [`Wal::metrics`](crate::Wal::metrics) and
/// [`LocalWal::metrics`](crate::LocalWal::metrics). They start at 0 when the log is opened.
///
/// Counts and sums never decrease. So the difference between two snapshots describes the time between them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Metrics {
    /// Number of appended records, including those that were removed again because the disk was full.
    pub appended_records: u64,
    /// Total payload size of the appended records, in bytes.
    pub appended_bytes: u64,
    /// Number of segments started. This includes the first segment of a new log, and a segment that a recovery started.
    pub rotations: u64,
    /// Number of completed file operations. If it does not increase while an append waits, the disk is
    /// stalled.
    pub operations: u64,
    /// 1 if opening had to recover the log, otherwise 0.
    pub recoveries: u64,
    /// Number of syncs that took at least [`SlowSync::threshold`](crate::SlowSync::threshold). 0 if
    /// [`Options::slow_sync`](crate::Options::slow_sync) is not set.
    pub slow_syncs: u64,
    /// Duration of each sync of records, in nanoseconds. A direct write includes its sync, so it counts here too.
    pub sync_latency_ns: Histogram,
    /// Duration of each write of records, in nanoseconds.
    pub write_latency_ns: Histogram,
    /// Size of each write of records in bytes, including headers and padding.
    pub group_bytes: Histogram,
    /// Number of entries that each sync made durable.
    pub group_records: Histogram,
    /// Time for which a group of records waited to be written, in nanoseconds: from the first call that waits for the
    /// group's sync to the start of its write. Groups that did not have to wait are not counted.
    pub queue_wait_ns: Histogram,
}

/// A write or sync of records, from its start until it is counted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Commit {
    /// The size of the group, if the operation writes one.
    written_bytes: Option<u64>,
    syncs: bool,
    /// [`Log::durable_next`] before the operation.
    durable_next: Index,
}

impl Commit {
    pub(crate) fn writes(self) -> bool {
        self.written_bytes.is_some()
    }

    pub(crate) fn syncs(self) -> bool {
        self.syncs
    }
}

impl Log {
    pub(crate) fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    /// The operation in flight, if it writes or syncs records.
    pub(crate) fn commit_in_flight(&self) -> Option<Commit> {
        let (written_bytes, syncs) = match self.in_flight? {
            InFlight::WriteGroup { end, is_durable, .. } => (Some(end - self.active.written), is_durable),
            InFlight::SyncGroup { .. } => (None, true),
            _ => return None,
        };
        Some(Commit { written_bytes, syncs, durable_next: self.durable_next() })
    }

    /// Counts `commit`, which has succeeded. If it was a slow sync, returns the hook that the driver must call.
    pub(crate) fn count_commit(&mut self, commit: Commit, took: Duration) -> Option<SlowSync> {
        if let Some(bytes) = commit.written_bytes {
            self.metrics.write_latency_ns.record_duration(took);
            self.metrics.group_bytes.record(bytes);
        }
        if !commit.syncs {
            return None;
        }
        let records = self.durable_next().get().saturating_sub(commit.durable_next.get());
        self.metrics.sync_latency_ns.record_duration(took);
        self.metrics.group_records.record(records);
        let slow = self.options.slow_sync.as_ref().filter(|slow| took >= slow.threshold)?;
        self.metrics.slow_syncs += 1;
        Some(slow.clone())
    }

    /// Counts the time for which a group has waited for its write.
    pub(crate) fn count_queue_wait(&mut self, waited: Duration) {
        self.metrics.queue_wait_ns.record_duration(waited);
    }

    /// Counts records that got their indices.
    #[inline]
    pub(crate) fn count_appended(&mut self, records: &[NewRecord<'_>]) {
        self.metrics.appended_records += to_u64(records.len());
        self.metrics.appended_bytes += records.iter().map(|record| to_u64(record.payload.len())).sum::<u64>();
    }
}

/// A histogram with one bucket per power of two. Bucket 0 counts zeros. Bucket *n* counts values of at least 2^(n-1)
/// and less than 2^n.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Histogram {
    counts: [u64; BUCKETS],
    sum: u64,
    max: u64,
}

impl Histogram {
    pub(crate) fn record(&mut self, value: u64) {
        self.counts[bucket_of(value)] += 1;
        self.sum = self.sum.saturating_add(value);
        self.max = self.max.max(value);
    }

    pub(crate) fn record_duration(&mut self, duration: Duration) {
        self.record(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX));
    }

    /// Number of values.
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// Sum of the values. A sum above `u64::MAX` is returned as `u64::MAX`.
    pub fn sum(&self) -> u64 {
        self.sum
    }

    /// The largest value, or 0 if there are no values.
    pub fn max(&self) -> u64 {
        self.max
    }

    /// The buckets that are not empty, as pairs: the largest value that belongs in the bucket, and the number of values
    /// in it.
    pub fn buckets(&self) -> impl Iterator<Item = (u64, u64)> {
        let counts = self.counts.iter().enumerate();
        counts.filter(|&(_, &count)| count > 0).map(|(bucket, &count)| (bucket_max(bucket), count))
    }

    /// Returns an upper bound of a percentile: at least `percent` percent of the values are at most this number. The
    /// bound is less than twice the exact percentile. Returns 0 if there are no values.
    pub fn percentile(&self, percent: u8) -> u64 {
        let wanted = u128::from(self.count()) * u128::from(percent.min(100));
        let mut seen = 0;
        for (value_max, count) in self.buckets() {
            seen += u128::from(count) * 100;
            if seen >= wanted {
                return value_max.min(self.max);
            }
        }
        0
    }
}

impl Default for Histogram {
    fn default() -> Self {
        Self { counts: [0; BUCKETS], sum: 0, max: 0 }
    }
}

impl std::fmt::Debug for Histogram {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_map().entries(self.buckets()).finish()
    }
}

fn bucket_of(value: u64) -> usize {
    value.bit_width() as usize
}

fn bucket_max(bucket: usize) -> u64 {
    1_u64.checked_shl(u32::try_from(bucket).unwrap_or(u32::MAX)).map_or(u64::MAX, |power| power - 1)
}

const BUCKETS: usize = 65;

#[cfg(test)]
mod tests;
