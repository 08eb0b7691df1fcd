//! Finds the fewest faults, and then the fewest decisions, that still make a run fail.
//!
//! A tape lists the decisions with a non-default outcome, so a subset of it is a simpler run. The first steps remove
//! whole [`faults`], and each kind of test has its list of [`passes`]. Later steps remove ever smaller chunks
//! (Zeller and Hildebrandt, "Simplifying and isolating failure-inducing input", 2002), and lower the values that are
//! left. The number of nodes and the durations are decisions too.

mod faults;
mod fraction;
mod isolate;
pub(crate) mod needs;
mod passes;
mod stalls;
mod threads;

use std::collections::BTreeSet;

use crate::campaign::replay_line::saved::{Effects, effects_of};
use crate::campaign::run_twice::run_twice;
use crate::failure::Failure;
use crate::failure::cause::DIVERGENCE;
use crate::failure::rank::Rank;
use crate::random::choice::{ChoiceFamily, ChoiceKey, Tape};
use crate::random::settings::is_setting;
use crate::random::setup_sites::LATENCY;
use crate::random::stream::{Stream, combine};
use crate::run::RunReport;
use crate::run::request::{Outcome, Request, Scenario};
use crate::scenario::faults::strategy::Strategy;
pub(crate) use passes::Passes;

/// The result of shrinking.
#[derive(Debug)]
pub(crate) struct Shrunk {
    /// The seed of the shrunk run. It can differ from the seed that failed first.
    pub(crate) seed: u64,
    pub(crate) tape: Tape,
    /// The hash of the shrunk run.
    pub(crate) hash: u64,
    /// The failures of the shrunk run.
    pub(crate) failures: Vec<Failure>,
    pub(crate) rank: Rank,
    pub(crate) fault_count: usize,
    pub(crate) effects: Option<Effects>,
    /// See [`Facts::delay_micros`](crate::campaign::replay_line::saved::Facts::delay_micros).
    pub(crate) delay_micros: Option<u64>,
    /// Numbers of faults and of decisions before shrinking.
    pub(crate) faults_before: usize,
    pub(crate) choices_before: usize,
    /// Number of runs that were made.
    pub(crate) runs: u32,
    /// Whether a limit ended the search. If not, each fault that is left is needed.
    pub(crate) is_cut_short: bool,
    pub(crate) passes: &'static Passes,
}

impl Shrunk {
    fn size(&self) -> (usize, usize) {
        (self.fault_count, self.tape.len())
    }
}

/// A reader counts faults, so they come first.
fn size(report: &RunReport) -> (usize, usize) {
    (report.fault_count, report.tape.len())
}

/// The limits of the search. At a limit, the best result so far is used.
#[derive(Clone, Copy)]
pub(crate) struct Limits<'a> {
    pub(crate) runs_max: u32,
    /// Receives the number of runs made and of faults left. Returns whether the time limit is reached.
    pub(crate) is_late: &'a dyn Fn(u32, usize) -> bool,
}

/// Shrinks a run like [`shrink`]. If many decisions are left, also shrinks runs of other seeds that fail in the same
/// way, and returns the smallest result.
pub(crate) fn shrink_best(
    scenario: &dyn Scenario,
    failed: &Request,
    cause: &str,
    limits: Limits<'_>,
) -> Option<Shrunk> {
    let mut best = shrink(scenario, failed, cause, limits)?;
    let mut seeds = Stream::from_seed(failed.seed).fork("simpler");
    for attempt in Attempt::all().take(best.passes.other_seeds_max) {
        if best.tape.len() <= FEW
            || best.tape.keys().any(is_stall)
            || best.runs >= limits.runs_max
            || (limits.is_late)(best.runs, best.fault_count)
        {
            break;
        }
        let request = attempt.request(&best.tape, &mut seeds);
        let outcome = scenario.run(&request);
        best.runs += 1;
        let is_divergence = cause == DIVERGENCE;
        if is_divergence || outcome.cause().is_some_and(|found| found == cause) {
            let rest = Limits {
                runs_max: limits.runs_max - best.runs,
                is_late: &|runs, _| (limits.is_late)(best.runs + runs, best.fault_count),
            };
            let shrunk = shrink(scenario, &Request::of_tape(request.seed, outcome.report.tape), cause, rest);
            let Some(mut shrunk) = shrunk else {
                best.runs += 1;
                continue;
            };
            let runs = best.runs + shrunk.runs;
            if shrunk.size() < best.size() {
                shrunk.faults_before = best.faults_before;
                shrunk.choices_before = best.choices_before;
                best = shrunk;
            }
            best.runs = runs;
        }
    }
    Some(best)
}

/// A way to run another seed, in search of a simpler run with the same failure.
struct Attempt {
    /// Whether the run starts from the faults that the best run still has. Otherwise it draws new ones.
    keeps_setup: bool,
    /// Whether a random half of those faults is dropped.
    thins_setup: bool,
    /// Whether latencies and schedules have their defaults. A fault at one moment of such a run is simpler.
    has_default_timing: bool,
}

impl Attempt {
    /// The three cycles have different lengths, so twelve attempts cover all combinations.
    fn all() -> impl Iterator<Item = Self> {
        let mut keeps_setup = [true, true, false].into_iter().cycle();
        let mut thins_setup = [false, true].into_iter().cycle();
        let mut has_default_timing = [false, false, true, true].into_iter().cycle();
        std::iter::from_fn(move || {
            Some(Self {
                keeps_setup: keeps_setup.next()?,
                thins_setup: thins_setup.next()?,
                has_default_timing: has_default_timing.next()?,
            })
        })
    }

    fn request(&self, best: &Tape, random: &mut Stream) -> Request {
        let seed = random.next_u64();
        // One bit per decision on the tape.
        let mut dropped = if self.thins_setup { random.next_u64() } else { 0 };
        let mut setup = best.clone();
        setup.retain(|key, _| {
            dropped = dropped.rotate_right(1);
            key.is_setup() && dropped & 1 == 0 && !(self.has_default_timing && key.place == LATENCY)
        });
        Request {
            setup: self.keeps_setup.then_some(setup),
            defaulted: if self.has_default_timing { DEFAULTED } else { &[] },
            keeps_tape: true,
            ..Request::of_seed(seed)
        }
    }
}

/// Shrinks the run `failed` within `limits`. Returns `None` if it does not fail with `cause`, which means that the run
/// is not deterministic.
pub(crate) fn shrink(
    scenario: &dyn Scenario,
    failed: &Request,
    cause: &str,
    limits: Limits<'_>,
) -> Option<Shrunk> {
    let is_divergence = cause == DIVERGENCE;
    let mut search = Search {
        scenario,
        seed: failed.seed,
        cause,
        is_divergence,
        attempts: FIRST_ATTEMPTS,
        runs: 0,
        limits,
        best: None,
        passed: BTreeSet::new(),
        has_gap: false,
        strategy: Strategy::Plain,
        effects: None,
        passes: &Passes::RUST,
        has_least_delays: false,
    };
    search.try_run(failed.clone(), usize::MAX).then_some(())?;
    let (faults_before, choices_before) = size(search.best());
    search.attempts = DIVERGENCE_ATTEMPTS;
    search.apply(search.passes.required);
    let needed = (!search.is_over()).then_some(search.best().fault_count);
    search.apply(search.passes.optional);
    let is_cut_short = search.has_gap || (needed != Some(search.best().fault_count) && search.is_over());
    let Search { seed, runs, best, effects, passes, has_least_delays, .. } = search;
    let RunReport { tape, hash, failures, rank, fault_count, code_sites, .. } = best?;
    assert!(fault_count <= faults_before, "shrinking must not make a story longer");
    Some(Shrunk {
        seed,
        tape,
        hash,
        failures,
        rank,
        fault_count,
        effects,
        delay_micros: has_least_delays.then_some(code_sites.delayed),
        faults_before,
        choices_before,
        runs,
        is_cut_short,
        passes,
    })
}

struct Search<'a> {
    scenario: &'a dyn Scenario,
    seed: u64,
    cause: &'a str,
    /// Whether the failure is a difference between two runs.
    is_divergence: bool,
    /// How often each run is then repeated to detect the difference.
    attempts: u32,
    runs: u32,
    limits: Limits<'a>,
    /// The smallest run that fails.
    best: Option<RunReport>,
    /// Hashes of the seeds and tapes that were tried in vain.
    passed: BTreeSet<u64>,
    /// Whether a run was abandoned, so that a removal is untested.
    has_gap: bool,
    /// The strategy of the smallest run. `effects` belongs to the same run.
    strategy: Strategy,
    effects: Option<Effects>,
    passes: &'static Passes,
    /// Whether no delay can be lower.
    has_least_delays: bool,
}

impl Search<'_> {
    /// Runs `tape`, and keeps the entries that the run uses if it still fails.
    fn try_tape(&mut self, tape: Tape) -> bool {
        let words = tape
            .iter()
            .flat_map(|(key, value)| [key.family as u64, key.place.into(), key.number.into(), *value]);
        let hash = words.fold(self.seed, combine);
        let faults_max = self.best().fault_count;
        let fails =
            !self.passed.contains(&hash) && self.try_run(Request::of_tape(self.seed, tape), faults_max);
        // A difference between two runs can show at the next try.
        self.passed.extend((!fails && !self.is_divergence).then_some(hash));
        fails
    }

    fn try_run(&mut self, request: Request, faults_max: usize) -> bool {
        if self.is_over() {
            return false;
        }
        self.runs += 1;
        let seed = request.seed;
        let outcome = self.run(&Request { keeps_tape: true, ..request });
        let fails = self.fails(&outcome) && outcome.report.fault_count <= faults_max;
        self.has_gap |= outcome.abandoned().is_some();
        if fails {
            self.seed = seed;
            self.strategy = outcome.strategy;
            self.effects = outcome.summary.as_ref().map(effects_of);
            self.passes = Passes::of(outcome.parts.kind);
            self.best = Some(outcome.report);
        }
        fails
    }

    /// Tries to remove the decisions that `is_dropped` selects. Returns whether none of them is left.
    fn try_without(&mut self, is_dropped: impl Fn(&ChoiceKey) -> bool) -> bool {
        let mut fewer = self.tape().clone();
        fewer.retain(|key, _| !is_dropped(key));
        fewer.len() == self.tape().len() || self.try_tape(fewer)
    }

    fn run(&self, request: &Request) -> Outcome {
        if self.is_divergence {
            run_twice(self.scenario, request, self.attempts, None)
        } else {
            self.scenario.run(request)
        }
    }

    fn fails(&self, outcome: &Outcome) -> bool {
        outcome.cause().is_some_and(|cause| cause == self.cause)
    }

    fn drop_decisions(&mut self) {
        self.drop_groups(|key| Some(key.family));
        self.drop_groups(|key| Some((key.family, key.place)));
        // Decisions that are drawn again have no stalls.
        if !self.tape().keys().any(is_stall) {
            self.drop_setup();
        }
        while (self.drop_pieces() | self.drop_shifting() | self.lower_values() | self.drop_pairs())
            && !self.is_over()
        {}
    }

    /// Delays hold each other in place, so removing them one by one takes hundreds of runs, and gains little. Another
    /// seed often fails without any. This keeps the one with the fewest faults, and returns whether there is one.
    fn try_seeds_without_delays(&mut self) -> bool {
        let mut seeds = Stream::from_seed(self.seed).fork("without delays");
        for attempt in Attempt::all().filter(|it| it.has_default_timing).take(SEEDS_WITHOUT_DELAYS) {
            let request = attempt.request(self.tape(), &mut seeds);
            if self.try_run(request, self.best().fault_count) && self.best().fault_count <= 1 {
                break;
            }
        }
        !self.needs_delays()
    }

    fn needs_delays(&self) -> bool {
        self.tape().keys().any(|key| key.family == ChoiceFamily::Latency)
    }

    /// Tries the default of each setting. That changes the whole run, so it is more likely to succeed with few faults.
    fn drop_settings(&mut self) {
        self.drop_groups(|key| is_setting(key).then_some(key.place));
    }

    /// Tries fewer families of faults and fewer members, and draws all other decisions again.
    fn drop_setup(&mut self) {
        let mut setup = self.tape().clone();
        setup.retain(|key, _| key.is_setup());
        let mut defaulted: &'static [ChoiceFamily] = &[];
        for key in [None].into_iter().chain(setup.keys().copied().map(Some).collect::<Vec<_>>()) {
            let mut fewer = setup.clone();
            let more_defaulted = match key {
                None => DEFAULTED,
                Some(key) => {
                    fewer.remove(&key);
                    defaulted
                }
            };
            let drawn = Request {
                setup: Some(fewer.clone()),
                defaulted: more_defaulted,
                keeps_tape: true,
                ..Request::of_seed(self.seed)
            };
            if self.is_over() {
                return;
            }
            self.runs += 1;
            let outcome = self.run(&drawn);
            // The recorded tape must reproduce the run. It fails to do so only if the run is not deterministic.
            let is_shorter = outcome.report.tape.len() < self.tape().len();
            if is_shorter && self.fails(&outcome) && self.try_tape(outcome.report.tape) {
                (setup, defaulted) = (fewer, more_defaulted);
            }
        }
    }

    /// Tries to remove each group of decisions. `group` returns `None` for the decisions to keep.
    fn drop_groups<G: Ord + Copy>(&mut self, group: impl Fn(&ChoiceKey) -> Option<G>) {
        let groups: BTreeSet<G> = self.tape().keys().filter_map(&group).collect();
        self.bisect(&groups.into_iter().collect::<Vec<_>>(), &group, |_| ());
    }

    /// Tries to remove each half of the sorted `groups`, and then the halves of a half that is needed. The later half
    /// goes first, because the run before it stays exact. `after_removal` follows each success.
    fn bisect<G: Ord + Copy>(
        &mut self,
        groups: &[G],
        group: &impl Fn(&ChoiceKey) -> Option<G>,
        after_removal: fn(&mut Self),
    ) {
        let (earlier, later) = groups.split_at(groups.len() / 2);
        for half in [later, earlier] {
            let is_in_half =
                |key: &ChoiceKey| group(key).is_some_and(|group| half.binary_search(&group).is_ok());
            if self.is_over() {
                return;
            }
            if self.try_without(is_in_half) {
                after_removal(self);
            } else if half.len() > 1 {
                self.bisect(half, group, after_removal);
            }
        }
    }

    /// Tries to remove each half, then each quarter, and so on. Returns whether anything was removed.
    fn drop_pieces(&mut self) -> bool {
        let before = self.tape().len();
        let mut chunk = before.div_ceil(2);
        while chunk > 0 {
            let mut start = 0;
            while start < self.tape().len() && !self.is_over() {
                let keys: Vec<ChoiceKey> = self.tape().keys().skip(start).take(chunk).copied().collect();
                let mut fewer = self.tape().clone();
                fewer.retain(|key, _| !keys.contains(key));
                if !self.try_tape(fewer) {
                    start += chunk;
                }
            }
            chunk /= 2;
        }
        self.tape().len() < before
    }

    /// Tries to remove each decision and to renumber the later decisions of its site. If a fault does not happen, the
    /// program can need fewer decisions. For example, a complete write has no second write after it.
    fn drop_shifting(&mut self) -> bool {
        let before = self.tape().len();
        if before > SHIFTED_MAX {
            return false;
        }
        for key in self.tape().keys().copied().collect::<Vec<_>>().into_iter().rev() {
            for shift in 1..=SHIFT_MAX {
                if !self.tape().contains_key(&key) || self.is_over() {
                    break;
                }
                let is_later = |other: &ChoiceKey| {
                    (other.family, other.place) == (key.family, key.place)
                        && other.number > key.number + shift
                };
                if !self.tape().keys().any(is_later) {
                    break;
                }
                let moved = self.tape().iter().filter(|(other, _)| **other != key).map(|(other, value)| {
                    let number = if is_later(other) { other.number - shift } else { other.number };
                    (ChoiceKey { number, ..*other }, *value)
                });
                let moved = moved.collect();
                self.try_tape(moved);
            }
        }
        self.tape().len() < before
    }

    /// Tries to remove each pair of decisions, if few are left. If two decisions cancel each other, neither can be
    /// removed alone.
    fn drop_pairs(&mut self) -> bool {
        let keys: Vec<ChoiceKey> = self.tape().keys().copied().collect();
        if keys.len() > LOWERED_MAX {
            return false;
        }
        let pairs = keys
            .iter()
            .enumerate()
            .flat_map(|(index, one)| keys[..index].iter().map(move |other| [one, other]));
        for pair in pairs {
            let mut fewer = self.tape().clone();
            if pair.iter().all(|key| fewer.remove(key).is_some()) && self.try_tape(fewer) {
                return true;
            }
        }
        false
    }

    /// Tries to lower each value towards its default. Returns whether any value was lowered.
    fn lower_values(&mut self) -> bool {
        let mut has_lowered = false;
        if self.tape().len() > LOWERED_MAX {
            return false;
        }
        for key in self.tape().keys().copied().collect::<Vec<_>>() {
            // Bisection works because most values are durations or fractions, of which a smaller one is simpler.
            let mut least = 1;
            while let Some(&value) = self.tape().get(&key).filter(|value| **value > least) {
                let middle = least + (value - least) / 2;
                let mut lower = self.tape().clone();
                lower.insert(key, middle);
                if self.try_tape(lower) {
                    has_lowered = true;
                } else if self.is_over() {
                    return has_lowered;
                } else {
                    least = middle + 1;
                }
            }
        }
        has_lowered
    }

    fn tape(&self) -> &Tape {
        &self.best().tape
    }

    fn best(&self) -> &RunReport {
        self.best.as_ref().expect("a run must fail before it is shrunk")
    }

    fn is_over(&self) -> bool {
        let left = self.best.as_ref().map_or(0, |best| best.fault_count);
        self.runs >= self.limits.runs_max || (self.limits.is_late)(self.runs, left)
    }
}

fn is_stall(key: &ChoiceKey) -> bool {
    key.family == ChoiceFamily::Code
}

/// The families of faults that a run has by the hundred.
const MINOR: [ChoiceFamily; 3] = [ChoiceFamily::Network, ChoiceFamily::Clock, ChoiceFamily::Buggify];
/// Maximum number of decisions that are renumbered, and the maximum distance.
const SHIFTED_MAX: usize = 128;
const SHIFT_MAX: u32 = 4;
/// Families with many decisions, few of which matter.
pub(crate) const DEFAULTED: &[ChoiceFamily] = &[ChoiceFamily::Latency, ChoiceFamily::Schedule];
/// A failure with this many decisions is small enough to understand.
const FEW: usize = 8;
const SEEDS_WITHOUT_DELAYS: usize = 48;
/// How often the run to shrink is repeated at first to detect a difference. If none is found, nothing is shrunk. If two
/// equally likely orders differ, 20 repetitions miss it once in a million cases.
const FIRST_ATTEMPTS: u32 = 20;
/// How often later runs are repeated. A missed difference only keeps a decision that could have been removed.
const DIVERGENCE_ATTEMPTS: u32 = 5;
/// Maximum number of decisions whose values are lowered. Each takes up to 64 runs.
const LOWERED_MAX: usize = 24;

#[cfg(test)]
mod tests;
