//! Loops that poll a clock or yield.

use std::time::Duration;

/// Counts calls that make no progress by themselves.
///
/// Time does not advance while a thread runs, so `while start.elapsed() < limit {}` would never end. After
/// [`CALLS_MAX`] such calls in a row, the thread sleeps for a microsecond, and each further time for twice as long.
#[derive(Debug, Default)]
pub(super) struct IdleCalls {
    calls: u32,
    pauses: u32,
}

impl IdleCalls {
    /// Counts one call, and returns the time to sleep after it.
    pub(super) fn note(&mut self) -> Option<Duration> {
        self.calls += 1;
        if self.calls < CALLS_MAX {
            return None;
        }
        self.calls = 0;
        let pause = PAUSE_MIN * 2_u32.pow(self.pauses);
        self.pauses = (self.pauses + 1).min(DOUBLINGS_MAX);
        Some(pause)
    }

    /// Forgets the calls: the program made progress.
    pub(super) fn reset(&mut self) {
        *self = Self::default();
    }
}

const CALLS_MAX: u32 = 64;
const PAUSE_MIN: Duration = Duration::from_micros(1);
/// Up to a millisecond.
const DOUBLINGS_MAX: u32 = 10;
