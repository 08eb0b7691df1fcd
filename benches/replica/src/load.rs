//! The timing of callers, which is the same for all systems.

use std::time::{Duration, Instant};

/// The outcome of a row.
#[derive(serde::Serialize, serde::Deserialize)]
pub(crate) struct Timing {
    pub(crate) requests: usize,
    pub(crate) seconds: f64,
    pub(crate) median_millis: f64,
    pub(crate) p99_millis: f64,
}

/// The latencies of one caller.
pub(crate) struct Laps {
    last: Instant,
    end: Instant,
    millis: Vec<f32>,
}

impl Laps {
    pub(crate) fn until(end: Instant) -> Self {
        Self { last: Instant::now(), end, millis: Vec::new() }
    }

    /// Records a call that has just returned, and returns whether the caller should make another.
    pub(crate) fn lap(&mut self) -> bool {
        let now = Instant::now();
        self.millis.push((now - std::mem::replace(&mut self.last, now)).as_secs_f32() * 1e3);
        now < self.end
    }
}

impl Timing {
    pub(crate) fn of(callers: Vec<Laps>, requests_per_lap: usize, time: Duration) -> Self {
        let mut millis: Vec<_> = callers.into_iter().flat_map(|laps| laps.millis).collect();
        let laps = millis.len();
        let mut at = |percent: usize| {
            f64::from(*millis.select_nth_unstable_by(laps * percent / 100, f32::total_cmp).1)
        };
        let (requests, seconds) = (laps * requests_per_lap, time.as_secs_f64());
        Self { requests, seconds, median_millis: at(50), p99_millis: at(99) }
    }
}
