//! The limit on the real time of a run. It never changes the course of a run, and only abandons it.

use std::sync::OnceLock;
use std::time::Duration;

/// The default is no limit.
#[derive(Clone, Copy, Debug, Default, serde::Serialize, serde::Deserialize)]
pub(crate) struct Limit {
    /// In the time of [`real_time`].
    pub(crate) deadline: Option<Duration>,
    /// Whether a [request to stop](is_stop_requested) ends the run.
    pub(crate) ends_at_stop: bool,
}

static IS_STOP_REQUESTED: OnceLock<fn() -> bool> = OnceLock::new();

impl Limit {
    pub(crate) fn is_reached(self) -> bool {
        self.deadline.is_some_and(|deadline| real_time() > deadline)
            || (is_stop_requested() && self.ends_at_stop)
    }
}

/// Ends the search of this process as soon as `is_requested` returns `true`. Forks of the process call it too.
pub fn stop_when(is_requested: fn() -> bool) {
    IS_STOP_REQUESTED.get_or_init(|| is_requested);
}

pub(crate) fn is_stop_requested() -> bool {
    IS_STOP_REQUESTED.get().is_some_and(|is_requested| is_requested())
}

/// A monotonic time that all processes share, and that no run intercepts.
#[cfg(target_os = "linux")]
pub(crate) fn real_time() -> Duration {
    rustix::time::clock_gettime(rustix::time::ClockId::Monotonic).try_into().unwrap_or_default()
}

/// Only programs have limits, and those need Linux.
#[cfg(not(target_os = "linux"))]
pub(crate) fn real_time() -> Duration {
    Duration::ZERO
}
