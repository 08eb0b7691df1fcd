//! CPU time, for the budget of a search. It never affects a run.

use std::time::Duration;

/// The CPU time that this thread has used.
#[cfg(target_os = "linux")]
pub(super) fn of_thread() -> Duration {
    Duration::try_from(rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime)).unwrap_or_default()
}

/// Stands in for the CPU time of this thread: the real time since the first call.
#[cfg(not(target_os = "linux"))]
#[expect(clippy::disallowed_types, clippy::disallowed_methods, reason = "never affects a run")]
pub(super) fn of_thread() -> Duration {
    static START: std::sync::LazyLock<std::time::Instant> = std::sync::LazyLock::new(std::time::Instant::now);
    START.elapsed()
}
