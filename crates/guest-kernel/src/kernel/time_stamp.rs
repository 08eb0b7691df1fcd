//! The CPU's time stamp counter.

use std::time::Duration;

use super::rng::Rng;

/// Follows the monotonic clock at 3 GHz.
///
/// Each read takes a random number of cycles. Entropy collectors, such as that of AWS-LC, refuse a counter without
/// jitter.
#[derive(Debug, Default)]
pub(super) struct TimeStamp {
    last: u64,
}

impl TimeStamp {
    pub(super) fn read(&mut self, now: Duration, rng: &mut Rng) -> u64 {
        let cycles = u64::try_from(now.as_nanos() * CYCLES_PER_NANOSECOND).unwrap_or(u64::MAX);
        self.last = self.last.max(cycles).saturating_add(1 + rng.next_u64() % JITTER_CYCLES_MAX);
        self.last
    }
}

const CYCLES_PER_NANOSECOND: u128 = 3;
const JITTER_CYCLES_MAX: u64 = 64;
