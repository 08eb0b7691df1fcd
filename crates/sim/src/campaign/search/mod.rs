//! The order of the runs of a campaign: saved runs, seeds and branches, then crash points.

pub(super) mod availability;
pub(super) mod branches;
mod code_sites;
mod explain;
pub(crate) mod outlines;
mod parked;
mod points;
pub(crate) mod retries;
mod saved;
mod schedule;
pub(crate) mod similar;
mod steps;
mod table;
pub(crate) mod tally;
mod ticks;
pub(super) mod work;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use samestep_coverage::{Ending, Totals};

use crate::assertions::all_sometimes_reached;
use crate::campaign::fresh_process::FreshProcess;
use crate::campaign::parallel::{run_in_order, run_with_tail};
use crate::campaign::policy::TestPolicy;
use crate::campaign::progress::Progress;
use crate::campaign::replay_line::Replay;
use crate::campaign::replay_line::inputs::Inputs;
use crate::campaign::replay_line::saved::{Facts, Saved};
use crate::campaign::run_twice::{compare_with_repetitions, run_twice};
use crate::campaign::search::explain::Causes;
use crate::campaign::search::outlines::{Lengths, Starts};
use crate::campaign::search::schedule::Schedule;
use crate::campaign::search::similar::Effort;
use crate::campaign::stopwatch::{Stopwatch, WallTimer};
use crate::campaign::verdict::KnownCause;
use crate::campaign::{CampaignPlan, CampaignReport, FailedRun, IterationControl, OtherTest, SeedReport};
use crate::failure::Failure;
use crate::failure::diagnostics::WARNINGS_MAX;
use crate::failure::known::{Known, warning_of_two_panics};
use crate::failure::limit::is_stop_requested;
use crate::failure::note::NoteKind;
use crate::failure::stuck::with_watch;
use crate::kernel::fault_log::FaultFamily;
use crate::kernel::trace::Keep;
use crate::random::conditions::has_tick;
use crate::random::stream::Stream;
use crate::run::request::{Outcome, Request, Scenario, Source};
use crate::scenario::faults::strategies::crash_point::{CrashPoint, KINDS};
use crate::scenario::faults::strategy::Strategy;
use crate::scenario::supervisor::evidence::Evidence;
use crate::world::nodes::wakes::Wakes;

/// The runs that precede the search of a Compose file.
pub(crate) struct Prelude<'a> {
    pub(crate) without_faults: Outcome,
    pub(crate) lengths: Lengths,
    /// A saved failure whose own run has passed, with the facts of that run, and the number of its similar runs.
    pub(crate) fix: Option<(Saved, Facts, Effort)>,
    /// The number of this shard, from 1, and the number of all. They divide the saved failures.
    pub(crate) shard: (usize, usize),
    /// The search lets it run only while it makes new runs.
    pub(crate) stopwatch: &'a Stopwatch,
    /// Saves the results so far. If its second argument is set, it first repeats new failures for their stories.
    pub(crate) save: &'a dyn Fn(&CampaignReport, bool),
}

impl Prelude<'_> {
    fn schedule(&self, plan: &CampaignPlan) -> Schedule {
        let mut starts = Starts::new(plan.master_seed, &self.without_faults.parts.settings);
        let (marks, wakes) =
            (&self.without_faults.report.marks, &self.without_faults.report.code_sites.wakes);
        let has_threads = marks.first().is_none_or(|it| code_sites::sweep::has_threads(wakes, it.position));
        starts.points = points::Points::new(marks, has_threads, plan.control);
        let mut schedule =
            Schedule::new(plan.master_seed, plan.policy.shares, Some(starts), self.lengths.clone());
        schedule.facts.learn(&self.without_faults);
        schedule.wakes.clone_from(wakes);
        schedule.corpora.steps =
            steps::plan(&self.without_faults.parts, &self.without_faults.report.seen, &self.lengths);
        schedule
    }
}

/// Like [`run`]. With a `prelude`, runs can be short, and share their start.
pub(crate) fn run_after(
    plan: &CampaignPlan,
    scenario: &dyn Scenario,
    prelude: Option<Prelude<'_>>,
) -> CampaignReport {
    let whole_time = Stopwatch::default();
    whole_time.set_running(true);
    let mut campaign = Campaign {
        plan,
        scenario,
        report: CampaignReport::default(),
        has_tried_ticks: false,
        plateau: 0,
        reached: 0,
        stopwatch: prelude.as_ref().map_or(&whole_time, |prelude| prelude.stopwatch),
        save: prelude.as_ref().map_or(&|_, _| (), |prelude| prelude.save),
        shard: prelude.as_ref().map_or((1, 1), |prelude| prelude.shard),
        cpu_time: Duration::ZERO,
        causes: Causes::default(),
        code: Totals::default(),
        plan_sleeps: BTreeMap::new(),
        fixes: saved::Fixes::new(prelude.as_ref().map(|it| &it.without_faults)),
        schedule: prelude.as_ref().map_or_else(
            || Schedule::new(plan.master_seed, plan.policy.shares, None, Lengths::default()),
            |it| it.schedule(plan),
        ),
    };
    campaign.report.work.short = prelude.as_ref().and_then(|prelude| prelude.lengths.work_summary());
    with_watch(|| {
        let _is_stopped = campaign.run_all(prelude);
        campaign.explain_first_start_failures();
        campaign.complete_rates();
        campaign.report_code();
    });
    for (site, _) in
        campaign.plan_sleeps.iter().filter(|(_, is_excused)| !**is_excused && plan.only.is_none())
    {
        let warning = format!(
            "the sleep at {site} was cut short in every run, so its plan never applied the faults after it: let the \
             faults last longer with `test.chaos(Chaos::none().for_secs(..))`, and keep a client running until then"
        );
        campaign.report.warnings.insert(warning.clone(), warning);
    }
    campaign.report
}

impl CampaignPlan {
    fn seed(&self, number: usize) -> u64 {
        let drawn = || Stream::from_seed(self.master_seed).fork("seeds").nth(number as u64);
        self.seeds.get(number).copied().unwrap_or_else(drawn)
    }
}

struct Campaign<'a> {
    plan: &'a CampaignPlan,
    scenario: &'a dyn Scenario,
    report: CampaignReport,
    has_tried_ticks: bool,
    /// Number of runs in a row that reached nothing new, and number of sites that were reached so far.
    plateau: usize,
    reached: usize,
    stopwatch: &'a Stopwatch,
    save: &'a dyn Fn(&CampaignReport, bool),
    shard: (usize, usize),
    /// The CPU time of the runs so far, without shrinking.
    cpu_time: Duration,
    causes: Causes,
    code: Totals,
    /// The sum of `Diagnostics::plan_sleeps` over all runs.
    plan_sleeps: BTreeMap<String, bool>,
    fixes: saved::Fixes,
    schedule: Schedule,
}

impl Campaign<'_> {
    fn run_all(&mut self, prelude: Option<Prelude<'_>>) -> ControlFlow<()> {
        if let Some(replay) = &self.plan.only {
            let (outcome, cost) = timed(self.scenario, &replay.request(), true, self.plan.process.as_ref());
            return self.take(outcome, cost, replay, true);
        }
        let mut passed = self.replay_regressions()?;
        if let Some(Prelude { without_faults, fix, .. }) = prelude {
            passed.extend(fix);
            self.take_without_faults(without_faults)?;
        }
        self.stopwatch.set_running(true);
        self.run_seeds()?;
        // A change can move the read of the clock at which a saved run has its tick.
        if passed.iter().any(|(saved, ..)| has_tick(saved.replay.tape.as_ref())) {
            self.try_ticks(usize::MAX)?;
        }
        self.recheck(&passed)?;
        if self.plan.has_baseline && TestPolicy::of(self.report.kind).judges_baseline {
            self.take_without_faults(self.scenario.run(&Request::without_faults()))?;
        } else if self.plan.has_baseline && !self.causes.has_ordinary() && self.report.work.needs_baseline() {
            let request = Request { is_baseline: true, ..Request::of_seed(self.plan.seed(0)) };
            self.report.work.baseline = self.scenario.run(&request).report.work;
        }
        self.run_crash_points()
    }

    /// The run without faults is the work baseline. It counts as a run of the search only if it has a failure, known or not.
    fn take_without_faults(&mut self, mut outcome: Outcome) -> ControlFlow<()> {
        self.report.work.baseline = outcome.report.work.take();
        for (cause, message) in std::mem::take(&mut outcome.report.diagnostics.warnings) {
            self.report.warnings.entry(cause).or_insert(message);
        }
        if outcome.failure().is_none() && outcome.report.diagnostics.known.failures().next().is_none() {
            self.code.add(&outcome.counts, Ending::Passed, false);
            return ControlFlow::Continue(());
        }
        self.take(outcome, Cost::default(), &Replay::without_faults(), false)
    }

    /// Makes the runs in generations. Each depends only on the earlier ones, and so not on the number of threads.
    fn run_seeds(&mut self) -> ControlFlow<()> {
        let Self { plan, scenario, stopwatch, .. } = *self;
        let count = match plan.control {
            IterationControl::FixedCount(count) | IterationControl::UntilAllSometimesReached(count) => count,
            IterationControl::UntilCoverageStable { max_iterations, .. } => max_iterations,
            IterationControl::TimeLimit(_) | IterationControl::CpuTimeLimit(_) => usize::MAX,
        };
        let progress = Progress::start(&plan.name);
        let (mut made, mut has_enough, mut flow) = (0, false, ControlFlow::Continue(()));
        while made < count && !has_enough && flow.is_continue() {
            if made > 0 && self.shard.0 == 1 {
                self.try_ticks(count)?;
            }
            let generation = self.generation(made, count - made);
            has_enough = generation.is_empty();
            let (first, has_outlines) = (made, self.schedule.starts.is_some());
            let thins_checks = plan.policy.thins_checks && !self.schedule.points().is_empty();
            let run = |index: usize| {
                let number = (first + index) as u64;
                let is_checked = is_checked(number, count, plan.check_every, has_outlines)
                    && (!thins_checks || number <= 1 || (number / plan.check_every + 1).is_multiple_of(8));
                let is_late = plan.policy.finishes_begun_runs
                    && number > 0
                    && matches!(plan.control, IterationControl::TimeLimit(limit) if stopwatch.elapsed() >= limit);
                if is_late || is_stop_requested() {
                    return None;
                }
                let _shared = plan.process.as_ref().filter(|_| number != 0).map(FreshProcess::exclude);
                timed(
                    scenario,
                    &generation[index].request(),
                    is_checked,
                    plan.process.as_ref().filter(|_| number == 0),
                )
                .into()
            };
            run_with_tail(
                generation.len(),
                &self.longest_first(&generation),
                plan.jobs,
                run,
                |index, result| {
                    let Some((outcome, cost)) = result else {
                        has_enough = true;
                        return flow;
                    };
                    made += 1;
                    let replay = &generation[index];
                    let excused =
                        outcome.cause().filter(|_| outcome.abandoned().is_none()).and_then(|cause| {
                            self.schedule.sites_at(replay.outline().point).excuse(
                                scenario,
                                replay,
                                &outcome,
                                !self.report.causes.contains_key(&cause),
                            )
                        });
                    let (replay, outcome) = excused.unwrap_or_else(|| (replay.clone(), outcome));
                    if outcome.abandoned().is_none() {
                        self.schedule.learn(&replay, &outcome);
                    }
                    let confirmed = self.report.availability.add(scenario, &replay, &outcome);
                    let (replay, outcome) = confirmed.unwrap_or((replay, outcome));
                    // A suspicion without a verdict says nothing about a fix.
                    if availability::suspicion(&outcome).is_none() {
                        self.fixes.ledger.add_searched(self.report.runs + 1, &replay, &outcome);
                    }
                    // The other runs with that start would only repeat its failure.
                    let is_start_broken = outcome.report.is_in_setup && replay.outline().start.is_some();
                    self.schedule
                        .starts
                        .iter_mut()
                        .filter(|_| is_start_broken)
                        .for_each(Starts::change_start);
                    // Such a run has had no fault, so all further runs begin at the start.
                    let has_missed_point = replay.outline().point.is_some()
                        && !outcome.report.has_branched
                        && outcome.failure().is_none();
                    self.schedule
                        .starts
                        .iter_mut()
                        .filter(|_| has_missed_point)
                        .for_each(|it| it.points.all.clear());
                    flow = self.take(outcome, cost, &replay, false);
                    self.report
                        .tally
                        .note_behaviours(self.report.runs, self.schedule.corpora.features.reach().features);
                    has_enough = self.has_enough();
                    progress.report_runs(made, count, self.report.failed_runs());
                    let drops_rest = has_enough && !plan.policy.finishes_begun_runs;
                    if drops_rest || is_start_broken || has_missed_point {
                        ControlFlow::Break(())
                    } else {
                        flow
                    }
                },
            );
        }
        self.report.reach = self.schedule.corpora.features.reach();
        self.report_sites(made);
        flow
    }

    /// Adds the depth and the warnings of the surveys to the report, after `made` runs.
    fn report_sites(&mut self, made: usize) {
        if self.plan.branches && self.report.causes.is_empty() {
            let unstalled = self.schedule.sites_at(None).note_of_servers(self.fixes.services());
            self.report.work.code_sites =
                unstalled.or(self.schedule.note_of_sites(made, self.first_generation()));
        }
        for sites in self.schedule.all_sites() {
            if sites.is_noticed {
                self.report.warnings.insert(NOTICED.to_owned(), NOTICED.to_owned());
            }
            for (cause, message) in std::mem::take(&mut sites.warnings) {
                if self.report.warnings.len() < WARNINGS_MAX {
                    self.report.warnings.entry(cause).or_insert(message);
                }
            }
        }
    }

    /// The last runs of a generation, with the longest first, so that all jobs end at about the same time. The order of
    /// earlier runs does not matter for that.
    fn longest_first(&self, generation: &[Replay]) -> Vec<usize> {
        let count = self.plan.jobs.saturating_mul(self.plan.policy.sorted_runs_per_job);
        let mut tail: Vec<usize> = (generation.len().saturating_sub(count)..generation.len()).collect();
        tail.sort_by_cached_key(|index| {
            Reverse(generation[*index].outline().length.unwrap_or(Duration::MAX))
        });
        tail
    }

    /// At most `count` runs that follow the first `made` ones.
    fn generation(&mut self, made: usize, count: usize) -> Vec<Replay> {
        let size = if made == 0 {
            self.first_generation()
        } else {
            (made / 8).clamp(GENERATION_MIN, GENERATION_MAX)
        };
        let seeds: Vec<u64> = (made..made + size.min(count)).map(|number| self.plan.seed(number)).collect();
        if self.needs_plain_seeds() {
            return seeds.into_iter().map(Replay::of_seed).collect();
        }
        let threads = if made > 0 { std::mem::take(&mut self.schedule.wakes) } else { Wakes::default() };
        let mut runs = self.schedule.sweep(&threads, &seeds);
        if runs.is_empty() {
            self.schedule.survey(self.scenario, made);
            let goroutines = std::mem::take(&mut self.schedule.sites_at(None).wakes);
            runs = self.schedule.sweep(&goroutines, &seeds);
        }
        if runs.is_empty() { self.schedule.generation(made, seeds.into_iter(), size / 2) } else { runs }
    }

    /// The number of runs before the first survey.
    fn first_generation(&self) -> usize {
        let has_delays = self.schedule.facts.admits(Strategy::Delays);
        let runs = self.plan.policy.runs_before_delays.filter(|_| has_delays).unwrap_or(GENERATION_FIRST);
        runs.max(1 + self.schedule.points().len())
    }

    /// After a failure, a short search of a Rust test has only these, so that a seed alone reproduces a failed run.
    fn needs_plain_seeds(&self) -> bool {
        let is_long =
            matches!(self.plan.control, IterationControl::TimeLimit(_) | IterationControl::CpuTimeLimit(_));
        !self.plan.branches || (!is_long && self.schedule.starts.is_none() && self.causes.has_ordinary())
    }

    fn has_enough(&mut self) -> bool {
        match self.plan.control {
            _ if is_stop_requested() => true,
            IterationControl::FixedCount(_) => false,
            IterationControl::TimeLimit(limit) => self.stopwatch.elapsed() >= limit,
            IterationControl::CpuTimeLimit(limit) => self.cpu_time >= limit,
            IterationControl::UntilAllSometimesReached(_) => all_sometimes_reached(&self.report.checks),
            IterationControl::UntilCoverageStable { plateau_seeds, .. } => {
                let reached = self.report.checks.reached();
                self.plateau = if reached > self.reached { 0 } else { self.plateau + 1 };
                self.reached = reached;
                self.plateau >= plateau_seeds
            }
        }
    }

    fn run_crash_points(&mut self) -> ControlFlow<()> {
        let (plan, scenario) = (self.plan, self.scenario);
        let (progress, mut flow) = (Progress::start(&plan.name), ControlFlow::Continue(()));
        for number in 0..plan.crash_point_seeds {
            let seed = self.plan.seed(number);
            let calls = scenario.run(&Request::of_seed(seed)).report.disk_calls;
            // The last crash point is the end of the workload.
            let points = if calls == 0 { 0 } else { usize::try_from(calls + 1).unwrap_or(usize::MAX) };
            let before = *self.report.crash_points.get_or_insert(0);
            let run = |index: usize| {
                // The run of the first enumerated state counts the others.
                let (mut runs, mut state_count) = (Vec::new(), 1);
                while runs.len() < KINDS.len() + state_count {
                    let point = CrashPoint { call: index as u64 + 1, kind: runs.len() as u64 };
                    let replay = Replay { seed, config: None, tape: Some(point.tape()) };
                    let (outcome, cost) = timed(scenario, &replay.request(), false, None);
                    state_count = state_count.max(outcome.report.crash_states);
                    runs.push((outcome, cost, replay));
                }
                runs
            };
            run_in_order(points, plan.jobs, run, |index, runs| {
                self.report.crash_points = Some(before + index + 1);
                flow = runs
                    .into_iter()
                    .try_for_each(|(outcome, cost, replay)| self.take(outcome, cost, &replay, false));
                progress.report_crash_points(seed, index + 1, points);
                flow
            });
            flow?;
        }
        flow
    }

    /// Adds a run to the report. Returns `Break` if no more runs may follow.
    fn take(&mut self, mut outcome: Outcome, cost: Cost, replay: &Replay, is_saved: bool) -> ControlFlow<()> {
        let is_abandoned = outcome.abandoned().is_some();
        if is_abandoned && self.plan.policy.skips_abandoned_runs {
            return ControlFlow::Continue(());
        }
        let is_new = outcome.cause().is_some_and(|cause| !self.report.causes.contains_key(&cause));
        let can_move = is_new && !is_saved && !is_abandoned && outcome.source != Source::RefutedSnapshot;
        let moved = outcome.cause().filter(|_| can_move).and_then(|cause| self.move_to_point(replay, &cause));
        if let Some((replay, outcome)) = moved {
            return self.take(outcome, cost, &replay, false);
        }
        if is_new && outcome.source == Source::Snapshot {
            compare_with_repetitions(self.scenario, &replay.request(), &mut outcome, 1, None);
        }
        if outcome.source == Source::RefutedSnapshot {
            self.report.refuted_run = Some(Replay { config: Some(outcome.config), ..replay.clone() });
            return ControlFlow::Break(());
        }
        let (simulated, cause) = (outcome.simulated_time(), outcome.cause());
        let inputs = Inputs::of_run(&outcome.report.diagnostics);
        let facts = cause.as_ref().and_then(|_| Facts::of(&outcome));
        self.cpu_time += cost.cpu;
        self.report.kind = outcome.parts.kind;
        if !is_saved || self.plan.only.is_some() {
            self.report.work.add(&outcome);
        }
        self.report.tally.add(&outcome);
        self.count_code(&outcome);
        let Outcome { report, checks, config, families_on, notes, summary, .. } = outcome;
        if let Some(summary) = summary.filter(|_| self.plan.only.is_none()) {
            self.take_evidence(summary.evidence);
        }
        if self.plan.only.is_none() {
            self.take_known(&report.diagnostics.known);
        }
        self.report.runs_ended_early += usize::from(report.diagnostics.has_ended_early);
        self.report.refused.wipes += report.diagnostics.refused.wipes;
        self.report.refused.corruptions += report.diagnostics.refused.corruptions;
        self.take_warnings(report.diagnostics.warnings, replay);
        for (site, is_excused) in report.diagnostics.plan_sleeps {
            *self.plan_sleeps.entry(site).or_default() |= is_excused;
        }
        self.report.runs += 1;
        self.report.saved_runs += usize::from(is_saved);
        self.report.notes.extend(notes.into_iter().map(|text| NoteKind::Detail.note(text)));
        self.report.checks.absorb(&checks);
        for family in families_on {
            *self.report.on.entry(family).or_default() += 1;
        }
        for family in FaultFamily::ALL {
            let count = report.faults.count(family);
            if count > 0 {
                *self.report.acted.entry(family).or_default() += count;
            }
        }
        if self.plan.lists_runs {
            let (seed, hash, events, has_failed) = (report.seed, report.hash, report.events, cause.is_some());
            self.report.seeds.push(SeedReport { seed, hash, events, simulated, wall: cost.wall, has_failed });
        }
        let Some(cause) = cause else { return ControlFlow::Continue(()) };
        for cause in [&cause].into_iter().chain(report.other_tests.iter().map(|(cause, ..)| cause)) {
            self.report.first_runs.entry(cause.clone()).or_insert(self.report.runs);
        }
        let is_check = |failure: &&Failure| matches!(failure, Failure::Check { .. });
        self.report
            .false_checks
            .extend(report.failures.iter().filter(is_check).map(|it| it.kind().to_owned()));
        let is_without_faults = replay.tape == Replay::without_faults().tape;
        let replay =
            if is_saved { replay.clone() } else { Replay { config: Some(config), ..replay.clone() } };
        for (cause, message, label) in report.other_tests {
            let first =
                || OtherTest { runs: 0, failure: Failure::Error { message }, label, replay: replay.clone() };
            self.report.other_tests.entry(cause).or_insert_with(first).runs += 1;
        }
        let run = FailedRun {
            seed: replay.seed,
            is_without_faults,
            number: self.plan.policy.numbers_runs.then_some(self.report.runs),
            failures: report.failures,
            label: report.label,
            shrunk: None,
            found: replay.clone(),
            found_facts: facts.clone(),
            replay,
            hash: report.hash,
            inputs,
            facts,
            is_saved,
            cause,
            is_first: false,
            is_abandoned,
            awaits_shrinking: false,
            rank: report.rank,
        };
        self.take_failure(run);
        if self.plan.stops_at_first_failure { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    fn take_evidence(&mut self, evidence: Evidence) {
        match &mut self.report.evidence {
            Some(earlier) => earlier.absorb(evidence),
            None => self.report.evidence = Some(evidence),
        }
    }

    fn take_known(&mut self, known: &Known) {
        for (text, failure) in &known.hits {
            let new = || KnownCause { text: text.clone(), runs: 0, message: None };
            let cause = self.report.known.entry(text.clone()).or_insert_with(new);
            cause.runs += usize::from(failure.is_some());
            let Some(message) = failure.as_ref().map(ToString::to_string) else { continue };
            if let Some(warning) =
                warning_of_two_panics(text, cause.message.get_or_insert(message.clone()), &message)
            {
                self.report.warnings.entry(format!("two panics of {text}")).or_insert(warning);
            }
        }
    }

    /// Keeps the warnings with new causes. Repeats their run, because only a run that keeps events names source lines.
    fn take_warnings(&mut self, mut warnings: BTreeMap<String, String>, replay: &Replay) {
        let known = &mut self.report.warnings;
        warnings.retain(|cause, _| !known.contains_key(cause));
        if warnings.is_empty() || known.len() >= WARNINGS_MAX || is_stop_requested() {
            return;
        }
        let request = Request { keep: Keep::Last(1), ..replay.request() };
        let mut located = self.scenario.run(&request).report.diagnostics.warnings;
        for (cause, message) in warnings {
            let message = located.remove(&cause).unwrap_or(message);
            known.insert(cause, message);
        }
    }
}

/// Whether the run with this `number`, of `count` runs, is repeated. With outlines, each sixteenth run from 0
/// has no snapshot. So others are chosen: the second, and then runs that follow other ones from their snapshot.
fn is_checked(number: u64, count: usize, every: u64, has_outlines: bool) -> bool {
    match every {
        0 => false,
        _ if !has_outlines => number.is_multiple_of(every),
        _ => number == u64::from(count > 1) || number % every == FIRST_CHECK_OF_SNAPSHOT % every,
    }
}

/// The time that a run and its repetitions took.
#[derive(Clone, Copy, Default)]
struct Cost {
    wall: Duration,
    cpu: Duration,
}

/// Makes a run, and repeats it if `is_checked`. Returns its outcome without events.
fn timed(
    scenario: &dyn Scenario,
    request: &Request,
    is_checked: bool,
    process: Option<&FreshProcess>,
) -> (Outcome, Cost) {
    let timer = WallTimer::start();
    let cpu_nanos = AtomicU64::new(0);
    let metered = |request: &Request| {
        let outcome = scenario.run(request);
        let nanos = outcome.report.diagnostics.cpu_time.as_nanos();
        cpu_nanos.fetch_add(u64::try_from(nanos).unwrap_or(0), Ordering::Relaxed);
        outcome
    };
    let mut outcome = if is_checked { run_twice(&metered, request, 1, process) } else { metered(request) };
    // Many outcomes can wait to be merged, which needs no events.
    outcome.report.trace = Vec::new();
    (outcome, Cost { wall: timer.elapsed(), cpu: Duration::from_nanos(cpu_nanos.into_inner()) })
}

const NOTICED: &str = "races inside executables are not searched, because a run changed when their code had \
    breakpoints. A program may read its own code, or may not be deterministic";
const FIRST_CHECK_OF_SNAPSHOT: u64 = 7;
/// Sizes of generations. A small one learns sooner, and a large one uses more cores.
const GENERATION_FIRST: usize = 32;
const GENERATION_MIN: usize = 16;
const GENERATION_MAX: usize = 1024;
