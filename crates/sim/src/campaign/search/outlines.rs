//! The starts and the lengths that the runs of a Compose file can have.
//!
//! Most bugs need only one fault at the right moment, and a short run has that at a fraction of the cost. Others need a
//! long history or a timeout.

mod combinations;

use std::time::Duration;

use crate::campaign::search::outlines::combinations::Combinations;
use crate::campaign::search::points::Points;
use crate::campaign::search::work::WorkSummary;
use crate::kernel::progress::Work;
use crate::random::choice::Tape;
use crate::random::setup_sites::{NEW_ENTROPY, key};
use crate::random::stream::Stream;
use crate::run::outline::{Outline, quiet_time};
use crate::run::request::{Outcome, Request, Scenario};
use crate::scenario::faults::strategies::pace::RECOVERY_MIN;

/// The lengths that suit the clients of a system.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lengths {
    /// At most two, in ascending order. The full length is not among them.
    short: Vec<Duration>,
    /// The work in the quiet time of the shortest run.
    work: Option<Work>,
}

/// The reason why all runs are full.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The clients do not end sooner in a short run.
    IgnoredLength,
    /// The clients fail or hardly work in a short run.
    NeedsMoreTime,
}

/// The length that a row asks for. If the clients do not allow it, the run gets a longer one.
#[derive(Clone, Copy, Debug)]
pub(super) enum Length {
    Brief,
    /// The system has time to recover from a fault, and to work again.
    Middle,
    Full,
}

pub(super) struct Starts {
    /// Number of runs so far.
    count: usize,
    /// The seed of the current shared start. Later ones are higher.
    start: u64,
    /// The value of `count` at which the next shared start begins.
    next_start: usize,
    runs_per_start_max: usize,
    combinations: Combinations,
    /// The entries that each run with the current shared start has.
    settings: Tape,
    pub(super) points: Points,
    last_point: Option<u64>,
}

impl Lengths {
    /// Tries each length without faults, with only its quiet time for the workload. If the clients pass that, then no
    /// lack of time fails them in a run with faults. A second trial shows that they still work when the faults would
    /// come. `full` is the run without faults.
    pub(crate) fn calibrate(scenario: &dyn Scenario, full: &Outcome) -> Result<Self, Obstacle> {
        let (Some((_, duration)), Some(full_end), Some(full_work)) =
            (full.chaos, clients_end(full), &full.report.work)
        else {
            return Ok(Self::default());
        };
        let mut short = candidates(duration);
        let mut result = Ok(Self::default());
        let trial = |length| {
            let outline = Outline { length: Some(length), ..Outline::default() };
            let outcome = scenario.run(&Request { outline, ..Request::without_faults() });
            clients_end(&outcome).map(|end| (end, outcome.report.work.unwrap_or_default()))
        };
        let is_busy =
            |answers, time| rate(answers, time) * RATE_DIVISOR >= rate(full_work.answers, full_work.time);
        while let Some(&length) = short.first() {
            let quiet = quiet_time(length);
            if let Some((end, early)) = trial(quiet) {
                if full_end.saturating_sub(end) < (duration - quiet) / 2 {
                    return Err(Obstacle::IgnoredLength);
                }
                let goes_on = |(_, whole): (_, Work)| {
                    is_busy(whole.answers.saturating_sub(early.answers), length - quiet)
                };
                if is_busy(early.answers, early.time) && trial(length).is_some_and(goes_on) {
                    return Ok(Self { short, work: Some(early) });
                }
            }
            result = Err(Obstacle::NeedsMoreTime);
            short.remove(0);
        }
        result
    }

    /// The full length, and the one of a saved run.
    pub(super) fn only(length: Option<Duration>) -> Self {
        Self { short: length.into_iter().collect(), work: None }
    }

    pub(crate) fn shortest(&self) -> Option<Duration> {
        self.short.first().copied()
    }

    /// `None` is the full length.
    pub(super) fn get(&self, length: Length) -> Option<Duration> {
        match length {
            Length::Brief => self.shortest(),
            Length::Middle => self.short.last().copied().filter(|it| *it - quiet_time(*it) >= RECOVERY_MIN),
            Length::Full => None,
        }
    }

    /// The summary for the work of the short runs, if there are any.
    pub(super) fn work_summary(&self) -> Option<Box<WorkSummary>> {
        self.work.clone().map(|work| Box::new(WorkSummary::with_baseline(work)))
    }
}

impl Starts {
    /// The runs of one start have the same settings. So if the test varies them, starts change often. `counts` has
    /// the number of values of each variable.
    pub(super) fn new(master_seed: u64, counts: &[usize]) -> Self {
        // A short value keeps the replay line short.
        let start = Stream::from_seed(master_seed).fork("starts").nth(0) >> 36;
        let runs_per_start_max = match counts.iter().product::<usize>() {
            1 => RUNS_PER_START_MAX,
            total => (RUNS_PER_ROUND / total).clamp(1, RUNS_PER_SETTINGS),
        };
        Self {
            count: 0,
            start,
            next_start: 0,
            runs_per_start_max,
            combinations: Combinations::new(master_seed, counts),
            settings: Tape::new(),
            points: Points::default(),
            last_point: None,
        }
    }

    /// The branch point of the next run.
    pub(super) fn point(&self) -> Option<u64> {
        self.points.of_run(self.count)
    }

    /// The shared start of the next run, which has a new seed and this `point`, or `None` if it has its own. Adds its settings to `tape`.
    pub(super) fn next(&mut self, point: Option<u64>, tape: &mut Tape) -> Option<u64> {
        let has_own_start = if self.points.all.is_empty() {
            self.count.is_multiple_of(CYCLE) || self.count < OWN_STARTS_FIRST
        } else {
            point.is_none()
        };
        // A start begins at its early point, from whose snapshot a worker reaches the late one.
        let may_change = self.points.all.len() < 2
            || (point != self.last_point && point.as_ref() == self.points.all.first());
        self.last_point = point.or(self.last_point);
        if !has_own_start && self.count >= self.next_start && (may_change || self.next_start == 0) {
            self.start += 1;
            self.settings = self.combinations.next();
            self.settings.insert(key(NEW_ENTROPY), 1);
            self.next_start = self.count + self.count.max(CYCLE).min(self.runs_per_start_max);
        }
        self.count += 1;
        tape.extend(if has_own_start { self.combinations.next() } else { self.settings.clone() });
        (!has_own_start).then_some(self.start)
    }

    /// Gives up the current shared start, because it has failed.
    pub(super) const fn change_start(&mut self) {
        self.next_start = 0;
    }
}

/// A tenth and a third of `duration`. A length must save at least half of the time.
fn candidates(duration: Duration) -> Vec<Duration> {
    let lengths = [10, 3].map(|divisor| Duration::from_secs(duration.as_secs() / divisor).max(LENGTH_MIN));
    let mut lengths: Vec<Duration> = lengths.into_iter().filter(|length| *length * 2 <= duration).collect();
    lengths.dedup();
    lengths
}

/// The time from readiness until the last client has ended. `None` if the run has a failure, known or not.
fn clients_end(outcome: &Outcome) -> Option<Duration> {
    let has_passed =
        outcome.failure().is_none() && outcome.report.diagnostics.known.failures().next().is_none();
    outcome.summary.as_ref()?.clients_end.filter(|_| has_passed)
}

/// Answers per hour.
fn rate(answers: u64, time: Duration) -> u128 {
    u128::from(answers) * 3_600_000 / time.as_millis().max(1)
}

/// Its quiet time is one second, the least that clients can be asked for.
const LENGTH_MIN: Duration = Duration::from_secs(3);
/// Clients that are slower than in a full run by this factor have not really begun.
const RATE_DIVISOR: u128 = 4;
/// Of this many runs, one has a start of its own.
const CYCLE: usize = 16;
/// Number of runs at the beginning of a search that have a start of their own.
pub(crate) const OWN_STARTS_FIRST: usize = 4;
const RUNS_PER_START_MAX: usize = 256;
/// This many runs meet all combinations of the settings, if there are no more of those.
const RUNS_PER_ROUND: usize = 48;
const RUNS_PER_SETTINGS: usize = 6;

#[cfg(test)]
mod tests {
    use super::{Duration, candidates};

    #[test]
    fn short_lengths_save_at_least_half_of_the_time() {
        let cases: [(u64, &[u64]); 5] = [(5, &[]), (6, &[3]), (10, &[3]), (30, &[3, 10]), (120, &[12, 40])];
        for (duration, lengths) in cases {
            let found: Vec<u64> =
                candidates(Duration::from_secs(duration)).iter().map(Duration::as_secs).collect();
            assert_eq!(found, lengths, "{duration} s");
        }
    }
}
