//! The order in which the runs of all lanes start.
//!
//! Lanes run in groups. Within a group, each iteration runs for all lanes before the next iteration begins. So the runs
//! of a lane are spread over time, with changing neighbours on the machine. The lanes of the first group finish early.
//! The schedule has no clock: the caller passes the time.

use std::time::Duration;

/// Runs that have not started, and runs in progress.
#[derive(Debug)]
pub(crate) struct Schedule {
    variations: Vec<u32>,
    lanes: Vec<LaneProgress>,
    next: usize,
}

/// Progress of one lane.
#[derive(Clone, Copy, Debug, Default)]
struct LaneProgress {
    /// The earliest start of the last run.
    last_due: Option<Duration>,
    running_count: usize,
    ended_count: usize,
    is_settled: bool,
}

/// The next action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Run this lane with this variation.
    Run { lane: usize, variation: u32 },
    /// Poll again at this time.
    WaitUntil(Duration),
    /// No run is left to start.
    Done,
}

/// Whether a lane needs further runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LaneState {
    Open,
    Finished,
}

impl Schedule {
    /// Runs each of `lane_count` lanes once with each of `variations`.
    pub(crate) fn new(lane_count: usize, variations: Vec<u32>) -> Self {
        Self { variations, lanes: vec![LaneProgress::default(); lane_count], next: 0 }
    }

    /// The next step, `now` after the start.
    #[must_use]
    pub(crate) fn poll_step(&mut self, now: Duration) -> Step {
        let last_row = self.variations.len().saturating_sub(1);
        while self.next < self.total_count() {
            let (row, lane) = self.position(self.next);
            let progress = &mut self.lanes[lane];
            if progress.is_settled {
                self.next += 1;
                continue;
            }
            let due = progress.last_due.unwrap_or_default();
            if row > 0 && row == last_row && now < due {
                return Step::WaitUntil(due);
            }
            progress.last_due.get_or_insert(now + SPAN_MIN);
            progress.running_count += 1;
            self.next += 1;
            return Step::Run { lane, variation: self.variations[row] };
        }
        Step::Done
    }

    /// Index of the variation, and the lane, of the run with this number.
    fn position(&self, number: usize) -> (usize, usize) {
        let runs_per_group = GROUP_LANES * self.variations.len();
        let first = number / runs_per_group * GROUP_LANES;
        let lane_count = GROUP_LANES.min(self.lanes.len() - first);
        let in_group = number % runs_per_group;
        (in_group / lane_count, first + in_group % lane_count)
    }

    /// Records the end of a run of `lane` at `now`. If the run settled the lane, no further run starts.
    pub(crate) fn handle_end(&mut self, lane: usize, is_settled: bool, now: Duration) -> LaneState {
        let run_count = self.variations.len();
        let progress = &mut self.lanes[lane];
        progress.last_due = progress.last_due.map(|due| due.min(now + CLOCK_STEP));
        progress.running_count -= 1;
        progress.ended_count += 1;
        progress.is_settled |= is_settled;
        let is_last = progress.is_settled || progress.ended_count == run_count;
        if is_last && progress.running_count == 0 { LaneState::Finished } else { LaneState::Open }
    }

    /// Total number of runs.
    pub(crate) fn total_count(&self) -> usize {
        self.lanes.len() * self.variations.len()
    }

    /// Number of runs that have ended or are no longer needed.
    pub(crate) fn ended_count(&self) -> usize {
        let count = |lane: &LaneProgress| {
            if lane.is_settled { self.variations.len() - lane.running_count } else { lane.ended_count }
        };
        self.lanes.iter().map(count).sum()
    }
}

/// The last run of a lane starts this much after a run has ended. So wall times in whole seconds differ, and the check
/// catches a lane that writes one. The excess covers the tick of a coarse clock.
pub(crate) const CLOCK_STEP: Duration = Duration::from_millis(1010);
/// If the first run is slow, the last one does not wait for its end, but starts this much after its start.
const SPAN_MIN: Duration = Duration::from_millis(1100);
/// Number of lanes per group.
const GROUP_LANES: usize = 12;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{CLOCK_STEP, GROUP_LANES, LaneState, SPAN_MIN, Schedule, Step};

    fn run(lane: usize, variation: u32) -> Step {
        Step::Run { lane, variation }
    }

    #[test]
    fn lanes_run_round_robin_and_the_last_round_waits() {
        let mut schedule = Schedule::new(2, vec![0, 1, 2]);
        let at = Duration::from_millis;
        for (now, step) in [(at(0), run(0, 0)), (at(5), run(1, 0)), (at(6), run(0, 1)), (at(7), run(1, 1))] {
            assert_eq!(schedule.poll_step(now), step);
        }
        assert_eq!(schedule.poll_step(at(8)), Step::WaitUntil(SPAN_MIN));
        assert_eq!(schedule.poll_step(SPAN_MIN), run(0, 2));
        assert_eq!(schedule.poll_step(SPAN_MIN), Step::WaitUntil(SPAN_MIN + at(5)));
        assert_eq!(schedule.poll_step(SPAN_MIN + at(5)), run(1, 2));
        assert_eq!(schedule.poll_step(SPAN_MIN + at(5)), Step::Done);
    }

    #[test]
    fn a_group_is_done_before_the_next_begins() {
        let mut schedule = Schedule::new(GROUP_LANES + 2, vec![0, 1]);
        let mut steps = Vec::new();
        let mut now = Duration::ZERO;
        while let Step::Run { lane, variation } = schedule.poll_step(now) {
            steps.push((lane, variation));
            now += SPAN_MIN;
        }
        let group = |lanes: std::ops::Range<usize>| {
            [0, 1].map(|variation| lanes.clone().map(move |lane| (lane, variation)))
        };
        let expected = [group(0..GROUP_LANES), group(GROUP_LANES..GROUP_LANES + 2)];
        assert_eq!(steps, expected.into_iter().flatten().flatten().collect::<Vec<_>>());
    }

    #[test]
    fn a_lane_is_finished_by_its_last_run() {
        let mut schedule = Schedule::new(1, vec![0, 7]);
        assert_eq!(schedule.poll_step(Duration::ZERO), run(0, 0));
        assert_eq!(schedule.poll_step(SPAN_MIN), run(0, 7));
        assert_eq!(schedule.handle_end(0, false, SPAN_MIN), LaneState::Open);
        assert_eq!(schedule.handle_end(0, false, SPAN_MIN), LaneState::Finished);
        assert_eq!((schedule.ended_count(), schedule.total_count()), (2, 2));
    }

    #[test]
    fn a_settled_lane_starts_no_more_and_finishes_when_its_runs_have_ended() {
        let mut schedule = Schedule::new(2, vec![0, 1, 2]);
        for _ in 0..3 {
            let _ = schedule.poll_step(Duration::ZERO);
        }
        assert_eq!(schedule.handle_end(0, true, SPAN_MIN), LaneState::Open, "another run of it is in flight");
        assert_eq!(schedule.handle_end(0, false, SPAN_MIN), LaneState::Finished);
        assert_eq!(schedule.poll_step(Duration::ZERO), run(1, 1));
        assert_eq!(schedule.ended_count(), 3);
    }

    #[test]
    fn last_run_starts_a_clock_step_after_a_quick_first_run() {
        let mut schedule = Schedule::new(1, vec![0, 1]);
        let ended = Duration::from_millis(5);
        assert_eq!(schedule.poll_step(Duration::ZERO), run(0, 0));
        assert_eq!(schedule.handle_end(0, false, ended), LaneState::Open);
        assert_eq!(schedule.poll_step(ended), Step::WaitUntil(ended + CLOCK_STEP));
    }

    #[test]
    fn one_run_waits_for_nothing() {
        let mut schedule = Schedule::new(1, vec![5]);
        assert_eq!(schedule.poll_step(Duration::ZERO), run(0, 5));
        assert_eq!(schedule.poll_step(Duration::ZERO), Step::Done);
    }
}
