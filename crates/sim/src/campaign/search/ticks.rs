//! Aims at a *tick*: the end of a second, a minute or a day between two reads of the wall clock by a lone command.
//!
//! A short test has room for one tick, and can read its clock a hundred times. So *probes* find the read that matters. In
//! a probe, the wall clock leaps before each read of a range, and a bisection narrows the range of a probe that fails.
//! No machine has such a clock, so a probe is no run of the search. The run that follows starts at such a time that the
//! tick comes shortly after that read, and the read waits for it.

use std::ops::{ControlFlow, Range};

use super::{Campaign, timed};
use crate::campaign::IterationControl;
use crate::campaign::policy::TestPolicy;
use crate::campaign::replay_line::Replay;
use crate::failure::limit::is_stop_requested;
use crate::random::choice::branch_key;
use crate::random::conditions::{DAY_SECONDS, SECOND};
use crate::random::setup_sites::{FRACTION, LEAP, LEAP_COUNT, PLAIN_ORDER, TICK_READ, TIME_OF_DAY, key};
use crate::scenario::faults::strategy::{Assignment, Strategy};

struct Ticks<'a, 'b> {
    campaign: &'a mut Campaign<'b>,
    /// Number of probes and runs that may still be made.
    budget: usize,
    /// The time of each read, as the last probe that has reached it saw it, in microseconds since 1970.
    times: Vec<u64>,
}

impl Campaign<'_> {
    /// Makes at most `runs_max` probes and runs, once per search. A test that no leap can fail costs one probe.
    pub(super) fn try_ticks(&mut self, runs_max: usize) -> ControlFlow<()> {
        let parts = &self.schedule.facts.parts;
        let applies = TestPolicy::of(parts.kind).varies_fraction && parts.delay_limits().total >= 2 * WAIT;
        if !applies || std::mem::replace(&mut self.has_tried_ticks, true) {
            return ControlFlow::Continue(());
        }
        let mut ticks = Ticks { campaign: self, budget: runs_max.min(RUNS_MAX), times: Vec::new() };
        let [.., (_, longest)] = LEAPS;
        let Some(end) = ticks.probe(1..u64::MAX, longest) else { return ControlFlow::Continue(()) };
        LEAPS.into_iter().try_for_each(|(period, leap)| {
            let mut first = 1;
            let mut known_end = (leap == longest).then_some(end);
            while let Some(end) =
                known_end.take().or_else(|| ticks.probe(first..u64::MAX, leap)).filter(|it| *it > first)
            {
                let read = bisect(first..end, |reads| ticks.probe(reads, leap).is_some());
                ticks.confirm(read, period)?;
                // The test has failed because of the sum of several leaps, or of the length of one.
                first = read + 1;
            }
            ControlFlow::Continue(())
        })
    }
}

impl Ticks<'_, '_> {
    /// If leaps of this many seconds before these `reads` fail the test, returns the number after that of its last read.
    fn probe(&mut self, reads: Range<u64>, leap: u64) -> Option<u64> {
        let replay =
            self.next_run([(TICK_READ, reads.start), (LEAP_COUNT, reads.end - reads.start), (LEAP, leap)])?;
        let outcome = self.campaign.scenario.run(&replay.request());
        if outcome.abandoned().is_some() {
            self.budget = 0;
            return None;
        }
        let times = &outcome.report.code_sites.wall_reads;
        self.times.splice(..times.len().min(self.times.len()), times.iter().copied());
        outcome.failure().map(|_| times.len() as u64 + 1)
    }

    /// Lets a `period` of this many seconds end before a `read`.
    fn confirm(&mut self, read: u64, period: u64) -> ControlFlow<()> {
        let time = self.times[usize::try_from(read - 1).expect("a read must have a time")];
        self.run(read, time, period * SECOND)?;
        if period == DAY_SECONDS {
            // The day of another time zone ends at the first quarter of an hour to which a leap must reach.
            let quarters = bisect(1..DAY_SECONDS / QUARTER + 1, |it| {
                self.probe(read..read + 1, (it.end - 1) * QUARTER).is_some()
            });
            let midnight = (time / SECOND / QUARTER + quarters) * QUARTER;
            self.run(read, time + (DAY_SECONDS - midnight % DAY_SECONDS) * SECOND, period * SECOND)?;
        }
        ControlFlow::Continue(())
    }

    /// Makes the run in which a `read`, which a probe makes at `time`, is just before a multiple of `period`. The search
    /// takes that run if it fails.
    fn run(&mut self, read: u64, time: u64, period: u64) -> ControlFlow<()> {
        let shift = period - 1 - (time + WAIT - 1) % period;
        let entries = [(TICK_READ, read), (TIME_OF_DAY, shift / SECOND), (FRACTION, shift % SECOND)];
        let Some(replay) = self.next_run(entries) else { return ControlFlow::Continue(()) };
        let (outcome, cost) = timed(self.campaign.scenario, &replay.request(), false, None);
        if outcome.failure().is_none() {
            return ControlFlow::Continue(());
        }
        self.budget = 0;
        self.campaign.take(outcome, cost, &replay, false)
    }

    /// A run without delays that has these conditions. `None` if the budget or the time of the search is used up.
    fn next_run(&mut self, conditions: [(u32, u64); 3]) -> Option<Replay> {
        let Campaign { plan, stopwatch, .. } = &*self.campaign;
        let is_late =
            matches!(plan.control, IterationControl::TimeLimit(limit) if stopwatch.elapsed() >= limit);
        self.budget = self.budget.checked_sub(1).filter(|_| !is_late && !is_stop_requested())?;
        let mut tape = Assignment::new(Strategy::Delays).tape();
        tape.extend([(branch_key(0), 0), (key(PLAIN_ORDER), 1)]);
        tape.extend(
            conditions.into_iter().filter(|(_, value)| *value > 0).map(|(site, value)| (key(site), value)),
        );
        Some(Replay { tape: Some(tape), ..Replay::of_seed(plan.seed(0)) })
    }
}

/// The first number of a `range` that fails. `fails` tells whether the lower half of the remaining range has one.
fn bisect(mut range: Range<u64>, mut fails: impl FnMut(Range<u64>) -> bool) -> u64 {
    while range.end - range.start > 1 {
        let middle = range.start.midpoint(range.end);
        range = if fails(range.start..middle) { range.start..middle } else { middle..range.end };
    }
    range.start
}

/// Each period in seconds, with a leap that changes it and all shorter units.
const LEAPS: [(u64, u64); 3] = [(1, 1), (60, 61), (DAY_SECONDS, DAY_SECONDS + 3_661)];
const QUARTER: u64 = 900;
/// The time for which a read waits for its tick, in microseconds. guest allows twice as much.
const WAIT: u64 = 10_000;
const RUNS_MAX: usize = 32;
