//! Decides when the waiting commands leave as a batch.
//!
//! Callers that have just got their replies often return immediately, and one large batch is cheaper than two small ones.
//! So a batch waits for the commit of the previous one, and then for its callers, until none has arrived for a moment.
//! It waits at most for the duration of a sync, so a slow network adds no delay.

use std::time::Duration;

use crate::intake::{FULL_BYTES, Load};

#[derive(Default)]
pub(crate) struct Batcher {
    /// The time since which the batch could have left.
    since: Option<Duration>,
    /// The number of its callers, and the time at which the last one was seen.
    calls: usize,
    grown_at: Duration,
    /// The moving average of the duration of a flush.
    sync_time: Duration,
}

/// The facts that decide about a batch.
#[derive(Clone, Copy, Default)]
pub(crate) struct Demand {
    pub(crate) waiting: Load,
    /// The number of commands that will wait once the last callers have returned.
    pub(crate) expected: usize,
    pub(crate) is_batch_in_flight: bool,
    /// Whether the leader is about to flush other entries, which can take the batch along.
    pub(crate) is_flush_due: bool,
}

impl Batcher {
    /// Returns the time until which the batch waits, or `None` if it must leave now.
    pub(crate) fn poll(&mut self, now: Duration, demand: Demand) -> Option<Duration> {
        let Demand { waiting, expected, is_batch_in_flight, is_flush_due } = demand;
        if std::mem::replace(&mut self.calls, waiting.calls) != waiting.calls || is_batch_in_flight {
            self.grown_at = now;
        }
        let limit = *self.since.get_or_insert(now) + self.sync_time;
        let until = if waiting.bytes >= FULL_BYTES || is_flush_due {
            now
        } else if is_batch_in_flight {
            self.calls = 0;
            limit
        } else if waiting.calls < expected {
            limit.min(self.grown_at + QUIET_TIME)
        } else {
            now
        };
        if now < until {
            return Some(until);
        }
        self.reset();
        None
    }

    /// Ends the wait, because no batch can leave.
    pub(crate) fn reset(&mut self) {
        *self = Self { sync_time: self.sync_time, ..Self::default() };
    }

    pub(crate) fn handle_sync(&mut self, duration: Duration) {
        // One stall must not make later batches wait long.
        self.sync_time = (self.sync_time * 3 + duration.min(self.sync_time * 4 + QUIET_TIME)) / 4;
    }
}

const QUIET_TIME: Duration = Duration::from_micros(100);

#[cfg(test)]
mod tests {
    use super::{Batcher, Demand, Duration, FULL_BYTES, Load, QUIET_TIME};

    const SYNC: Duration = Duration::from_millis(1);

    fn batcher() -> Batcher {
        Batcher { sync_time: SYNC, ..Batcher::default() }
    }

    fn demand(calls: usize, expected: usize) -> Demand {
        Demand { waiting: Load { calls, bytes: calls }, expected, ..Demand::default() }
    }

    #[test]
    fn a_batch_waits_for_the_previous_one_for_at_most_a_sync() {
        let mut batcher = batcher();
        let demand = Demand { is_batch_in_flight: true, ..demand(1, 0) };
        assert_eq!(
            [0, 1, 2].map(|half| batcher.poll(SYNC * half / 2, demand)),
            [Some(SYNC), Some(SYNC), None]
        );
    }

    #[test]
    fn a_batch_waits_for_expected_callers_while_they_arrive() {
        let mut batcher = batcher();
        assert_eq!(batcher.poll(Duration::ZERO, demand(1, 3)), Some(QUIET_TIME));
        assert_eq!(batcher.poll(QUIET_TIME, demand(2, 3)), Some(2 * QUIET_TIME));
        assert_eq!(batcher.poll(2 * QUIET_TIME, demand(2, 3)), None);
    }

    #[test]
    fn a_complete_batch_leaves_immediately() {
        let behind = Demand { is_batch_in_flight: true, ..demand(1, 9) };
        let full = Demand { waiting: Load { calls: 1, bytes: FULL_BYTES }, ..behind };
        for demand in [demand(3, 3), full, Demand { is_flush_due: true, ..behind }] {
            assert_eq!(batcher().poll(Duration::ZERO, demand), None);
        }
    }

    #[test]
    fn one_stalled_sync_less_than_doubles_the_wait() {
        let mut batcher = batcher();
        batcher.handle_sync(Duration::from_secs(10));
        assert!((SYNC..2 * SYNC).contains(&batcher.sync_time));
    }
}
