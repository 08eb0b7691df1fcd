//! Counters and histograms of a relay. They need no metrics framework: the caller copies them on demand.

use std::fmt;

use crate::relay::reconnect::Answer;

/// Counters, gauges and histograms of a relay and its outbox. [`Relay::metrics`](crate::Relay::metrics) returns a copy.
///
/// Counters start at 0 when the relay is created, and only increase, so the difference of two copies is the
/// activity between them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Metrics {
    /// Pending events in all subscriptions together. A gauge.
    pub pending_entries: u64,
    /// The value of [`Outbox::pending_bytes`](crate::Outbox::pending_bytes). A gauge.
    pub pending_bytes: u64,
    /// Limit of `pending_entries`. A gauge.
    pub pending_entries_max: u64,
    /// Limit of `pending_bytes`. A gauge.
    pub pending_bytes_max: u64,
    /// Number of subscriptions with [`OverflowPolicy::Suspend`] that have reached 80 % of one of their limits. A gauge.
    /// [`Outbox::nearly_full`] lists them.
    ///
    /// Set an alert for values above 0. Once such a subscription is full, all events for its topic are
    /// rejected. So one client that never reconnects blocks every producer of the topic.
    ///
    /// [`OverflowPolicy::Suspend`]: crate::OverflowPolicy::Suspend
    /// [`Outbox::nearly_full`]: crate::Outbox::nearly_full
    pub nearly_full: u64,
    /// Number of subscriptions. A gauge.
    pub subscriptions: u64,
    /// Number of subscriptions whose clients are connected. A gauge.
    pub connected: u64,
    /// Number of deliveries, including resends.
    pub sends: u64,
    /// Number of deliveries of events that had been delivered before on the same connection.
    pub resends: u64,
    /// Number of deliveries that the caller could not send, and reported as failed.
    pub unsent: u64,
    /// Number of acknowledgements of new positions.
    pub acks: u64,
    /// Number of acknowledgements of positions that were acknowledged already.
    pub stale_acks: u64,
    /// Number of acknowledgements of events that were never emitted, or for unknown subscriptions.
    pub refused_acks: u64,
    /// Number of times that a connected client missed events because of a compaction or an eviction, or that
    /// a connected client lost its subscription.
    pub overtaken: u64,
    /// Number of reconnect requests, by response.
    pub reconnects: Reconnects,
    /// Latency from the moment the outbox applied an event to the event's first delivery, in ticks.
    pub commit_to_send_ticks: Histogram,
    /// Number of events that are still pending in the subscription after each acknowledgement of a new position.
    pub ack_lag_entries: Histogram,
}

/// Number of reconnect requests, by response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reconnects {
    /// Requests whose response was [`Answer::Ok`].
    pub ok: u64,
    /// Requests whose response was [`Answer::Stale`].
    pub stale: u64,
    /// Requests whose response was [`Answer::Invalid`].
    pub invalid: u64,
    /// Requests whose response was [`Answer::NotFound`].
    pub not_found: u64,
}

impl Reconnects {
    pub(crate) fn count(&mut self, answer: Answer) {
        *match answer {
            Answer::Ok { .. } => &mut self.ok,
            Answer::Stale { .. } => &mut self.stale,
            Answer::Invalid { .. } => &mut self.invalid,
            Answer::NotFound => &mut self.not_found,
        } += 1;
    }
}

/// A histogram with power-of-two buckets: bucket 0 counts zeros, and bucket *n* counts values from 2^(n-1) to
/// 2^n - 1.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Histogram {
    counts: [u64; BUCKETS],
    sum: u64,
    max: u64,
}

impl Histogram {
    pub(crate) fn record(&mut self, value: u64) {
        self.counts[value.bit_width() as usize] += 1;
        self.sum = self.sum.saturating_add(value);
        self.max = self.max.max(value);
    }

    /// Number of values.
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// Sum of the values, at most `u64::MAX`.
    pub fn sum(&self) -> u64 {
        self.sum
    }

    /// Largest value; 0 if there is none.
    pub fn max(&self) -> u64 {
        self.max
    }

    /// For each bucket that is not empty: its largest possible value, and its count. Lowest bucket first.
    pub fn buckets(&self) -> impl Iterator<Item = (u64, u64)> {
        let counted = self.counts.iter().enumerate().filter(|(_, count)| **count > 0);
        counted.map(|(bucket, &count)| (bucket_max(bucket), count))
    }
}

impl Default for Histogram {
    fn default() -> Self {
        Self { counts: [0; BUCKETS], sum: 0, max: 0 }
    }
}

impl fmt::Debug for Histogram {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.buckets()).finish()
    }
}

/// Largest value of a bucket.
pub(crate) fn bucket_max(bucket: usize) -> u64 {
    1_u64.checked_shl(u32::try_from(bucket).unwrap_or(u32::MAX)).map_or(u64::MAX, |bound| bound - 1)
}

/// One for zero, and one for each position of the highest bit.
const BUCKETS: usize = 65;

#[cfg(test)]
mod tests {
    use super::Histogram;

    #[test]
    fn values_are_counted_by_their_highest_bit() {
        let mut histogram = Histogram::default();
        for value in [0, 1, 2, 3, 4, u64::MAX] {
            histogram.record(value);
        }
        let buckets: Vec<_> = histogram.buckets().collect();
        assert_eq!(buckets, [(0, 1), (1, 1), (3, 2), (7, 1), (u64::MAX, 1)]);
        assert_eq!((histogram.count(), histogram.sum(), histogram.max()), (6, u64::MAX, u64::MAX));
    }
}
