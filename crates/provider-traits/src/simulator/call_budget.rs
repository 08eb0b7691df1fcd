//! Detects loops of I/O calls that never wait, which would stop a simulated clock.

use std::collections::BTreeMap;
use std::time::Duration;

use super::due_sleeps::{PAUSE_MAX, PAUSE_MIN};

/// Counts the [calls that never wait](crate#calls-that-never-wait) in the current poll.
///
/// A change of its limits changes the runs of saved replay lines.
#[derive(Debug, Default)]
pub struct CallBudget {
    poll: u64,
    calls_in_poll: u64,
    /// The last pause of each task that is in a loop.
    pauses: BTreeMap<u64, Pause>,
}

#[derive(Debug, Default)]
struct Pause {
    duration: Duration,
    end: Duration,
    /// The sum of all pauses of this loop.
    total: Duration,
}

impl CallBudget {
    /// Counts a call of `task` in the poll with the number `poll`. If the call must wait, returns the end of its pause.
    #[inline]
    pub fn handle_call(&mut self, task: u64, poll: u64, now: Duration) -> Option<Duration> {
        if poll != self.poll {
            self.poll = poll;
            self.calls_in_poll = 0;
        }
        self.calls_in_poll += 1;
        if self.calls_in_poll <= CALLS_IN_LOOP_MAX { None } else { self.pause_end(task, now) }
    }

    #[cold]
    fn pause_end(&mut self, task: u64, now: Duration) -> Option<Duration> {
        let is_recent = |pause: &Pause| now.saturating_sub(pause.end) <= LOOP_GAP_MAX;
        if !self.pauses.get(&task).is_some_and(is_recent) {
            if self.calls_in_poll <= CALLS_MAX {
                return None;
            }
            self.pauses.retain(|_, pause| is_recent(pause));
        }
        let pause = self.pauses.entry(task).or_default();
        if pause.end <= now {
            let longest = (pause.total / LONG_LOOP_DIVISOR).clamp(PAUSE_MAX, LONG_LOOP_PAUSE_MAX);
            pause.duration = (pause.duration * 2).clamp(PAUSE_MIN, longest);
            pause.total += pause.duration;
            pause.end = now.saturating_add(pause.duration);
        }
        Some(pause.end)
    }
}

/// High enough that a burst of datagrams takes no simulated time.
const CALLS_MAX: u64 = 128 * 1024;
/// A loop that is already detected gets few calls, so that a long timeout takes little CPU time.
const CALLS_IN_LOOP_MAX: u64 = 128;
/// After about 8 s, a pause is this fraction of the loop's time. So an endless loop soon reaches the time limit of its run.
const LONG_LOOP_DIVISOR: u32 = 8192;
const LONG_LOOP_PAUSE_MAX: Duration = Duration::from_secs(1);
/// A loop has ended if its task needs no pause for this long. On a slow node, a task resumes late after a pause.
const LOOP_GAP_MAX: Duration = Duration::from_millis(100);

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::CallBudget;

    #[test]
    fn only_a_task_in_a_loop_gets_the_small_budget() {
        let mut budget = CallBudget::default();
        // The task, the time in microseconds, the calls before the pause, and the end of the pause.
        let polls = [
            (0, 0, 131_072, 1),
            (1, 0, 131_072, 1),
            (0, 1, 128, 3),
            (0, 50, 128, 54),
            (0, 200_000, 131_072, 200_001),
        ];
        for (poll, (task, micros, calls, pause_end)) in (0..).zip(polls) {
            let mut call = || budget.handle_call(task, poll, Duration::from_micros(micros));
            assert!((0..calls).all(|_| call().is_none()), "poll {poll}");
            assert_eq!([call(), call()], [Some(Duration::from_micros(pause_end)); 2], "poll {poll}");
        }
    }

    #[test]
    fn an_hour_of_an_endless_loop_takes_few_polls() {
        let mut budget = CallBudget::default();
        let mut now = Duration::ZERO;
        for poll in 0..60_000 {
            now = (0..200_000).find_map(|_| budget.handle_call(0, poll, now)).unwrap();
        }
        assert!(now > Duration::from_secs(3600), "{now:?}");
    }
}
