//! Real time, for limits and reports of campaigns. It never affects a run.

#![expect(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "measures campaigns, and never affects a run"
)]

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Measures the real time since its start.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WallTimer(Instant);

impl WallTimer {
    pub(crate) fn start() -> Self {
        Self(Instant::now())
    }

    pub(crate) fn elapsed(self) -> Duration {
        self.0.elapsed()
    }
}

/// Measures only the time in which it runs. It begins paused.
#[derive(Debug, Default)]
pub(crate) struct Stopwatch(Mutex<(Duration, Option<WallTimer>)>);

impl Stopwatch {
    /// Returns whether it ran before.
    pub(crate) fn set_running(&self, runs: bool) -> bool {
        let (past, current) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let ended = std::mem::replace(current, runs.then(WallTimer::start));
        *past += ended.map_or(Duration::ZERO, WallTimer::elapsed);
        ended.is_some()
    }

    pub(crate) fn elapsed(&self) -> Duration {
        let (past, current) = *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        past + current.map_or(Duration::ZERO, WallTimer::elapsed)
    }
}
