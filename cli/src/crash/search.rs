//! Tries the faults at each point, and groups the bad states by their causes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use samestep_sim::crash::{CrashState, FileState, Fill, Plan, Walk, map_in_order};

use super::baseline::Baseline;
use super::calls::{Mistake, whole_calls};
use super::full_disk::{Outcome, Trials};
use super::judge::{Judge, Verdict};
use super::node::{Aftermath, Moment, NoVerdict, Node};
use super::points::{self, Crash, Point};
use crate::args::Fault;
use crate::terminal::note;

pub(super) struct Search<'a> {
    baseline: &'a Baseline,
    faults: &'a [Fault],
    jobs: usize,
    /// No further state is begun after this.
    end: Option<Instant>,
    node: Node,
    judge: Judge<'a>,
    seen: BTreeSet<(Fault, u64, Option<Moment>)>,
    /// For each fault, the cause of each compared file that was corrupt, and of each that was missing.
    blamed: BTreeMap<Fault, Vec<[Option<Key>; 2]>>,
    /// The states that wait for the check, and the full disks that wait for their runs, with their steps.
    cases: Vec<Case>,
    fills: Vec<(usize, Fill)>,
    /// The steps of the points at which something was not tried.
    left: BTreeSet<usize>,
    point_count: usize,
    last_progress: Instant,
    results: Results,
}

#[derive(Default)]
pub(super) struct Results {
    pub(super) tallies: BTreeMap<Fault, Tally>,
    pub(super) causes: BTreeMap<(Fault, Key), Cause>,
    pub(super) points_tried: usize,
    pub(super) points_left: usize,
    /// The reason why the search cannot pass.
    pub(super) doubt: Option<String>,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Tally {
    pub(super) points: usize,
    pub(super) states: usize,
    pub(super) bad_states: usize,
}

/// The fact that the bad states of one cause share.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Key {
    Comparison(Option<Mistake>),
    Check(String),
}

pub(super) struct Cause {
    /// The first crash that has shown it, and the file that was wrong then.
    pub(super) example: (Crash, Option<String>),
    pub(super) files: BTreeSet<String>,
    pub(super) state_count: usize,
}

/// One state, with the crash that leaves it.
struct Case {
    step: usize,
    crash: Crash,
    aftermath: Aftermath,
    known: Option<Verdict>,
}

impl<'a> Search<'a> {
    pub(super) fn new(
        baseline: &'a Baseline,
        faults: &'a [Fault],
        jobs: usize,
        end: Option<Instant>,
    ) -> Self {
        let deadline = end.and_then(|end| end.checked_add(OVERTIME_MIN.max(4 * baseline.real_time)));
        Self {
            baseline,
            faults,
            jobs,
            end,
            node: Node { deadline, ..baseline.node.clone() },
            judge: Judge::new(baseline),
            seen: BTreeSet::new(),
            blamed: BTreeMap::new(),
            cases: Vec::new(),
            fills: Vec::new(),
            left: BTreeSet::new(),
            point_count: 0,
            last_progress: Instant::now(),
            results: Results::default(),
        }
    }

    pub(super) fn run(mut self) -> Results {
        if let Some(doubt) = self.baseline.doubt() {
            return Results { doubt: Some(doubt.to_owned()), ..self.results };
        }
        let points = points::find(self.baseline, self.faults);
        self.point_count = points.len();
        let rounds = points::rounds(&points);
        // A kill has one state, and a power cut dozens. So kills run ahead, and a short search still has many.
        let mut ahead = rounds.iter();
        for (index, round) in rounds.iter().enumerate() {
            for round in ahead.by_ref().take(if index == 0 { KILL_ROUNDS_AHEAD } else { 1 }) {
                self.try_kills(round);
            }
            self.try_round(round, false);
        }
        // These can have many states, which must not take the time of the other points.
        let is_far = |it: &&Point| {
            it.faults.contains(&Fault::PowerCut)
                && self.baseline.end.run.recording.reach(it.step, true).is_some()
        };
        self.try_round(&points.iter().filter(is_far).collect::<Vec<_>>(), true);
        for &fault in self.faults {
            self.tally(fault).points = points
                .iter()
                .filter(|it| it.faults.contains(&fault) && !self.left.contains(&it.step))
                .count();
        }
        let doubt = if points.is_empty() {
            Some("no call of the command needs space, so no fault was tried")
        } else if self.left.len() == points.len() {
            Some("the time ended before any point was complete: raise --time")
        } else if self.baseline.subject().check.is_some() && !self.judge.has_seen_change {
            Some(
                "the check looks at nothing that the command changes in this directory, so nothing was compared",
            )
        } else {
            None
        };
        Results {
            points_tried: points.len() - self.left.len(),
            points_left: self.left.len(),
            doubt: self.results.doubt.or(doubt.map(str::to_owned)),
            ..self.results
        }
    }

    fn try_round(&mut self, round: &[&Point], is_far: bool) {
        let mut walk = self.baseline.walk();
        for point in round {
            if self.is_over() && point.faults != [Fault::Kill] {
                self.left.insert(point.step);
                continue;
            }
            if point.faults.contains(&Fault::PowerCut) {
                walk.advance(point.step);
                self.try_power_cuts(&mut walk, point.step, is_far);
            }
            if !is_far {
                self.fills.extend(point.fills.iter().map(|fill| (point.step, *fill)));
                self.results.points_tried += 1;
            }
        }
        self.run_cases();
        // Full disks are cheapest all together, but a limited time must be spread over all faults.
        if is_far || self.end.is_some() {
            self.fills.sort_by_key(|(step, _)| *step);
            self.run_fills();
        }
    }

    fn try_kills(&mut self, round: &[&Point]) {
        let mut walk = self.baseline.walk();
        for &&Point { step, .. } in round.iter().filter(|it| it.faults.contains(&Fault::Kill)) {
            if self.is_over() {
                self.left.insert(step);
                continue;
            }
            walk.advance(step);
            self.try_crash(&mut walk, step, Crash::Kill { step }, Plan::KEEPS_ALL);
        }
        self.run_cases();
    }

    fn try_power_cuts(&mut self, walk: &mut Walk<'_>, step: usize, is_far: bool) {
        let reach = self.baseline.end.run.recording.reach(step, is_far);
        let plans = reach.map_or_else(|| vec![Plan::KEEPS_ALL], |reach| walk.plans(reach));
        for (index, plan) in plans.into_iter().enumerate() {
            if self.is_over() {
                self.left.insert(step);
                return;
            }
            self.try_crash(walk, step, Crash::PowerCut { step, is_far, plan: index }, plan);
        }
    }

    fn try_crash(&mut self, walk: &mut Walk<'_>, step: usize, crash: Crash, plan: Plan) {
        self.show_progress();
        let run = &self.baseline.end.run;
        let moment = self.baseline.subject().check.as_ref().map(|_| run.moment(step));
        let state = walk.state(plan);
        if !self.seen.insert((crash.fault(), state.digest, moment)) {
            return;
        }
        let Some(moment) = moment else { return self.compare(crash, step, &state, plan != Plan::KEEPS_ALL) };
        let aftermath = Aftermath { disk: Arc::new(walk.snapshot(plan)), run: Arc::clone(run), moment };
        self.cases.push(Case { step, crash, known: self.judge.recall(&aftermath), aftermath });
        let unknown_count = self.cases.iter().filter(|case| case.known.is_none()).count();
        if unknown_count == 0
            || unknown_count >= self.jobs
            || self.cases.len() / CASES_PER_JOB_MAX >= self.jobs
        {
            self.run_cases();
        }
    }

    fn compare(&mut self, crash: Crash, step: usize, state: &CrashState, has_lost_data: bool) {
        let (baseline, fault) = (self.baseline, crash.fault());
        let mut blamed =
            self.blamed.remove(&fault).unwrap_or_else(|| vec![[None, None]; baseline.compared.len()]);
        let mut keys = Vec::new();
        for index in state.other_than(&baseline.allowed) {
            let key = blamed[index][usize::from(state.files[index] == FileState::Missing)]
                .get_or_insert_with(|| {
                    let path = &baseline.compared[index];
                    let mistake = match state.files[index] {
                        FileState::Missing => Some(Mistake::RemovalFirst),
                        _ => Mistake::find(whole_calls(baseline.steps(), step), path, has_lost_data),
                    };
                    self.blame(crash, Key::Comparison(mistake), Some(baseline.subject().show(path)))
                });
            if !keys.contains(key) {
                keys.push(key.clone());
            }
        }
        self.blamed.insert(fault, blamed);
        self.count(fault, keys);
    }

    fn run_cases(&mut self) {
        let cases = std::mem::take(&mut self.cases);
        let unknown: Vec<&Case> = cases.iter().filter(|case| case.known.is_none()).collect();
        let mut checks =
            map_in_order(&unknown, self.jobs, |case| self.node.run_check(&case.aftermath)).into_iter();
        for Case { step, crash, aftermath, known } in cases {
            let learn = || {
                Ok(self.judge.learn(&aftermath, &checks.next().expect("each unknown case must have a run")?))
            };
            match known.map_or_else(learn, Ok) {
                Ok(verdict) => self.take_verdict(crash, verdict),
                Err(reason) => self.give_up(step, &reason),
            }
        }
    }

    fn run_fills(&mut self) {
        let fills = std::mem::take(&mut self.fills);
        let trials = Trials {
            baseline: self.baseline,
            node: &self.node,
            judge: &self.judge,
            jobs: self.jobs,
            end: self.end,
        };
        for (outcome, (step, fill)) in trials.run(&fills).into_iter().zip(fills) {
            let crash = Crash::FullDisk(fill);
            match outcome {
                None => _ = self.left.insert(step),
                Some(Err(reason)) => self.give_up(step, &reason),
                Some(Ok(Outcome::Checked { verdict, has_seen_change })) => {
                    self.judge.has_seen_change |= has_seen_change;
                    self.take_verdict(crash, verdict);
                }
                Some(Ok(Outcome::Compared(wrong))) => {
                    let blame = |(file, mistake)| self.blame(crash, Key::Comparison(mistake), Some(file));
                    let keys: BTreeSet<Key> = wrong.into_iter().map(blame).collect();
                    self.count(Fault::FullDisk, keys.into_iter().collect());
                }
            }
        }
    }

    fn take_verdict(&mut self, crash: Crash, verdict: Verdict) {
        let key = verdict.map(|cause| self.blame(crash, Key::Check(cause), None));
        self.count(crash.fault(), key.into_iter().collect());
    }

    /// Adds a cause if it is new, and returns its key.
    fn blame(&mut self, crash: Crash, key: Key, file: Option<String>) -> Key {
        let new = || Cause { example: (crash, file.clone()), files: BTreeSet::new(), state_count: 0 };
        self.results.causes.entry((crash.fault(), key.clone())).or_insert_with(new).files.extend(file);
        key
    }

    /// Counts a state with these causes.
    fn count(&mut self, fault: Fault, keys: Vec<Key>) {
        self.tally(fault).states += 1;
        self.tally(fault).bad_states += usize::from(!keys.is_empty());
        for key in keys {
            self.results.causes.entry((fault, key)).and_modify(|cause| cause.state_count += 1);
        }
    }

    fn show_progress(&mut self) {
        if self.last_progress.elapsed() >= PROGRESS_INTERVAL {
            self.last_progress = Instant::now();
            note(&format!(
                "  {} of {} points, {} states; causes so far: {}",
                self.results.points_tried,
                self.point_count,
                self.results.tallies.values().map(|it| it.states).sum::<usize>(),
                self.results.causes.len()
            ));
        }
    }

    fn give_up(&mut self, step: usize, reason: &NoVerdict) {
        self.left.insert(step);
        self.results.doubt.get_or_insert_with(|| reason.to_string());
    }

    fn is_over(&self) -> bool {
        self.end.is_some_and(|end| Instant::now() >= end)
    }

    fn tally(&mut self, fault: Fault) -> &mut Tally {
        self.results.tallies.entry(fault).or_default()
    }
}

/// Each round has twice the points of the one before.
const KILL_ROUNDS_AHEAD: usize = 6;
/// Each has a copy of the disk's metadata.
const CASES_PER_JOB_MAX: usize = 8;
/// The time after the end of a search for the runs that have begun.
const OVERTIME_MIN: Duration = Duration::from_secs(10);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
