//! Waiting for another thread or process, at any speed of the machine.

use std::time::Duration;

/// The time after which a wait counts as a hang. No correct run comes near it, even on an overloaded machine.
pub const HANG_TIMEOUT: Duration = Duration::from_secs(300);

/// Polls `is_done` until it returns true. Use it only if the event has no pipe or channel to block on.
///
/// # Panics
///
/// After [`HANG_TIMEOUT`], with `event` in the message.
#[track_caller]
#[expect(clippy::disallowed_methods, clippy::disallowed_types, reason = "the event happens in real time")]
pub fn wait_until(event: &str, mut is_done: impl FnMut() -> bool) {
    let start = std::time::Instant::now();
    while !is_done() {
        assert!(start.elapsed() < HANG_TIMEOUT, "waited {HANG_TIMEOUT:?} until {event}");
        std::thread::sleep(Duration::from_millis(2));
    }
}
