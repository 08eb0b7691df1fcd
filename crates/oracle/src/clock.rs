//! The clock for the times of calls in explanations.

use std::sync::OnceLock;
use std::time::Duration;

/// Sets the clock for the times that an [`Explanation`](crate::Explanation) shows. `clock` returns the time since the
/// run began, or `None` if there is no run on this thread.
///
/// The clock is process-wide, and only the first call of this function takes effect. Without a clock,
/// explanations show no times. The clock does not affect verdicts, because a history orders its calls as they
/// were reported.
pub fn set_clock(clock: fn() -> Option<Duration>) {
    CLOCK.get_or_init(|| clock);
}

/// The current time, if there is a clock with one.
pub(crate) fn now() -> Option<Duration> {
    CLOCK.get().and_then(|clock| clock())
}

static CLOCK: OnceLock<fn() -> Option<Duration>> = OnceLock::new();
