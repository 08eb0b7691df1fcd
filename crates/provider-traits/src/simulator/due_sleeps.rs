//! Detects loops of due sleeps, which would stop a simulated clock.

use std::collections::BTreeMap;
use std::time::Duration;

/// Counts the [due sleeps](crate::TimeProvider#due-sleeps) of each task at the current instant.
///
/// A change of its limits changes the runs of saved replay lines.
#[derive(Debug, Default)]
pub struct DueSleeps {
    now: Duration,
    tasks: BTreeMap<u64, Streak>,
}

/// The due sleeps of one task at one instant.
#[derive(Debug, Default)]
struct Streak {
    last_poll: Option<u64>,
    poll_count: u64,
    sleeps_in_poll: u64,
    /// The task's last pause, or zero.
    pause: Duration,
    pause_end: Duration,
}

impl DueSleeps {
    /// Counts a due sleep of `task` in the poll with the number `poll`. If the sleep must wait, returns its new
    /// deadline.
    pub fn handle_sleep(&mut self, task: u64, poll: u64, now: Duration) -> Option<Duration> {
        if now != self.now {
            self.now = now;
            self.tasks.retain(|_, streak| {
                *streak = Streak { pause: streak.pause, pause_end: streak.pause_end, ..Streak::default() };
                streak.pause_end >= now
            });
        }
        let streak = self.tasks.entry(task).or_default();
        if streak.last_poll.replace(poll) != Some(poll) {
            streak.poll_count += 1;
            streak.sleeps_in_poll = 0;
        }
        streak.sleeps_in_poll += 1;
        let polls_max = if streak.pause.is_zero() { POLLS_MAX } else { POLLS_AFTER_PAUSE_MAX };
        if streak.sleeps_in_poll <= SLEEPS_IN_POLL_MAX && streak.poll_count <= polls_max {
            return None;
        }
        if streak.pause_end <= now {
            streak.pause = (streak.pause * 2).clamp(PAUSE_MIN, PAUSE_MAX);
            streak.pause_end = now.saturating_add(streak.pause);
        }
        Some(streak.pause_end)
    }
}

const SLEEPS_IN_POLL_MAX: u64 = 128;
/// The limit for a loop that also yields, as a timeout of zero does.
const POLLS_MAX: u64 = 1024;
/// Each poll is an event of the run, so a loop that is already detected gets few.
const POLLS_AFTER_PAUSE_MAX: u64 = 4;
/// The pause grows, so that a short loop takes little time, and a long wait takes few polls.
pub(super) const PAUSE_MIN: Duration = Duration::from_micros(1);
pub(super) const PAUSE_MAX: Duration = Duration::from_millis(1);

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::DueSleeps;

    #[test]
    fn limits_apply_per_task_and_instant() {
        let first_pause = |sleep: fn(u64) -> (u64, u64, u64)| {
            let mut due = DueSleeps::default();
            (0..5000).map(sleep).position(|(task, poll, nanos)| {
                due.handle_sleep(task, poll, Duration::from_nanos(nanos)).is_some()
            })
        };
        assert_eq!(first_pause(|_| (0, 0, 0)), Some(128));
        assert_eq!(first_pause(|step| (0, step, 0)), Some(1024));
        assert_eq!(first_pause(|step| (step, step, 0)), None);
        assert_eq!(first_pause(|step| (0, step, step)), None);
    }

    #[test]
    fn pause_grows_until_the_loop_ends() {
        let mut due = DueSleeps::default();
        let mut pause_at = |now| (0..129).find_map(|_| due.handle_sleep(0, 0, now)).unwrap() - now;
        let mut now = Duration::ZERO;
        for micros in [1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1000, 1000] {
            assert_eq!(pause_at(now), Duration::from_micros(micros));
            now += Duration::from_micros(micros);
        }
        assert_eq!(pause_at(now * 2), Duration::from_micros(1));
    }
}
