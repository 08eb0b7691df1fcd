//! Makes the similar runs of one saved failure.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use samestep_provider_traits::simulator::CodeSite;

use super::beginning::{Beginning, Beginnings, Purpose};
use super::kind::Kind;
use super::ledger::{Entry, Ledger};
use super::{ROUND, RUNS_MIN, Similar};
use crate::campaign::parallel::run_in_order;
use crate::campaign::replay_line::Replay;
use crate::campaign::search::availability::{Confirmation, confirm};
use crate::campaign::search::code_sites::{DelayAim, SiteCorpus};
use crate::failure::limit::is_stop_requested;
use crate::random::choice::{Tape, code_key, is_branched};
use crate::random::conditions::{self, GOLDEN_STEP};
use crate::random::setup_sites::{DELAY_PARTS, VARIANT, key};
use crate::random::stream::Stream;
use crate::run::outline::Outline;
use crate::run::request::Outcome;
use crate::scenario::faults::strategy::Strategy;
use crate::world::nodes::delays::is_clock;

pub(super) struct Sampler<'a> {
    similar: &'a Similar<'a>,
    ledger: &'a mut Ledger,
    /// The runs of the ledger that this sample has not used yet.
    unused: Ledger,
    first: usize,
    /// Each second run is a [probe](Self::probe), up to this number.
    pub(super) probes_max: usize,
    /// Number of new runs that may still be made.
    budget: usize,
    drawn: usize,
    probes: usize,
    pub(super) purpose: Purpose,
    beginnings: Beginnings,
    /// The beginning of the run that is being drawn.
    beginning: Beginning,
    /// By branch point. A compiler moves code sites, so a sample surveys a changed program again.
    pub(super) sites: BTreeMap<Option<u64>, SiteCorpus>,
}

pub(super) struct Sample {
    pub(super) entry: Entry,
    pub(super) is_probe: bool,
    /// `None` if the ledger had the run.
    pub(super) run: Option<(Replay, Outcome)>,
}

enum Slot {
    Earlier(Entry),
    /// A run that is no evidence, such as a probe, has no kind.
    New(Option<Kind>, Replay),
}

impl<'a> Sampler<'a> {
    /// Makes at most `budget` new runs. Reuses the runs of the search from number `first` on, unless they have a
    /// shared start that is not fair.
    pub(super) fn new(
        similar: &'a Similar<'a>,
        ledger: &'a mut Ledger,
        first: usize,
        budget: usize,
        is_fair: impl Fn(u64) -> bool,
    ) -> Self {
        let unused = ledger.select(&similar.kinds, first, is_fair);
        let purpose = Purpose::Rate;
        let beginning = similar.beginnings.main(purpose, 0);
        let sites = BTreeMap::new();
        Self {
            similar,
            ledger,
            unused,
            first,
            probes_max: 0,
            budget,
            drawn: 0,
            probes: 0,
            purpose,
            beginnings: similar.beginnings,
            beginning,
            sites,
        }
    }

    /// A change can move the race before the branch point. If only an earlier beginning still reaches a site of the saved
    /// stalls, the runs begin there.
    pub(super) fn follow_saved_sites(&mut self) {
        let saved = self.similar.saved_sites();
        if self.budget == 0 || saved.is_empty() || self.beginnings.main_point().is_none() {
            return;
        }
        for beginnings in self.beginnings.ever_earlier() {
            self.beginning = beginnings.main(self.purpose, 0);
            if saved.iter().any(|site| self.sites().has_site(*site)) {
                self.beginnings = beginnings;
                return;
            }
        }
    }

    /// Passes up to `count` further runs to `take`. Returns `Break` if `take` does, or if no more runs may be made.
    pub(super) fn next(
        &mut self,
        count: usize,
        mut take: impl FnMut(Sample) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        let Similar { scenario, jobs, .. } = *self.similar;
        // Each round of stalls learns from the one before.
        let count = if self.similar.kinds[0].has_stalls { count.min(ROUND) } else { count };
        let slots: Vec<Slot> = std::iter::from_fn(|| self.slot()).take(count).collect();
        let run = |index: usize| match &slots[index] {
            Slot::New(_, replay) if !is_stop_requested() => Some(scenario.run(&replay.request())),
            _ => None,
        };
        let mut flow = ControlFlow::Break(());
        run_in_order(slots.len(), jobs, run, |index, outcome| {
            flow = match (&slots[index], outcome.filter(|_| !is_stop_requested())) {
                (Slot::Earlier(entry), _) => {
                    take(Sample { entry: entry.clone(), is_probe: false, run: None })
                }
                (Slot::New(kind, replay), Some(outcome)) => {
                    take(self.learn(kind.as_ref(), (replay.clone(), outcome)))
                }
                (Slot::New(..), None) => ControlFlow::Break(()),
            };
            flow
        });
        flow
    }

    fn slot(&mut self) -> Option<Slot> {
        let (beginnings, made) = (self.beginnings, self.drawn + self.probes);
        self.beginning = beginnings.of_probe(self.purpose, self.probes, made);
        if self.probes < self.probes_max
            && self.budget > 0
            && self.probes <= self.drawn
            && let Some(probe) = self.probe()
        {
            self.probes += 1;
            self.budget -= 1;
            return Some(Slot::New(None, probe));
        }
        self.beginning = beginnings.of_run(self.purpose, self.drawn, made);
        let kind = &self.similar.kinds[self.drawn % self.similar.kinds.len()];
        let slot = if let Some(entry) = self.unused.take(kind) {
            Slot::Earlier(entry)
        } else {
            self.budget = self.budget.checked_sub(1)?;
            let turn = self.drawn / self.similar.kinds.len();
            let sites = match kind.assignment.map(|it| it.strategy) {
                _ if !kind.has_stalls || !self.sites().has_sites() => None,
                Some(Strategy::StallCrashes) => self.sites().choose_with_crashes().map(|(_, sites)| sites),
                // A wrong fix can be a sleep, which only a long delay exposes.
                Some(Strategy::Orders) if turn % 3 < 2 => {
                    let limit = self.similar.delay_max;
                    self.sites().choose_order(turn - turn / 3, limit)
                }
                Some(Strategy::Delays | Strategy::Orders) => {
                    let aim = self.delay_aim(turn);
                    // No change of the program moves the site of a clock.
                    self.sites().choose_delays(DelayAim { near: aim.near.filter(|it| is_clock(*it)), ..aim })
                }
                _ => self.sites().choose(),
            };
            let run = self.new_run(kind, sites.unwrap_or_default());
            Slot::New(self.beginning.is_evidence.then(|| kind.clone()), run)
        };
        self.drawn += 1;
        Some(slot)
    }

    fn new_run(&self, kind: &Kind, mut sites: Tape) -> Replay {
        let seed =
            Stream::from_seed(self.similar.saved.seed).fork("similar").nth((self.drawn + self.probes) as u64);
        sites.extend(self.fraction());
        Replay { seed, config: Some(self.similar.config), tape: kind.tape(self.beginning.outline, sites) }
    }

    /// The entry for the fraction of the second, if the search varies that. A probe keeps the saved one. So do all
    /// runs from the saved start, because the runs from a branch point share their fraction.
    fn fraction(&self) -> Tape {
        let Similar { saved, policy, .. } = self.similar;
        if !policy.varies_fraction {
            return Tape::new();
        }
        let Beginning { outline, is_evidence } = self.beginning;
        let steps = match outline.point.and(outline.start) {
            _ if conditions::has_tick(saved.tape.as_ref()) => 0,
            None if is_evidence => self.drawn as u64,
            start => start.filter(|_| start != saved.outline().start).unwrap_or(0),
        };
        conditions::later(&conditions::of_start(saved.tape.as_ref()), steps.wrapping_mul(GOLDEN_STEP))
    }

    /// A run that stays close to the saved one: it stalls near the saved code sites, or has the saved decisions after
    /// another start. It can show a rare bug. Its pass is no evidence, because one change can make all probes miss.
    fn probe(&mut self) -> Option<Replay> {
        let Similar { saved, kinds, .. } = self.similar;
        let (outline, tape) = Outline::split(saved.tape.clone());
        if let Some(kind) = self.similar.kind_of_delay_probes() {
            let has_orders = kind.assignment.is_some_and(|it| it.strategy == Strategy::Orders);
            if has_orders && self.probes >= RUNS_MIN {
                // A rare race needs several stalls at once. If a sleep hides it, they must outlast that sleep.
                let (centers, limit) = (self.similar.saved_sites(), self.similar.delay_max);
                let sites = self.sites().hold_near_each(&centers, limit)?;
                return Some(self.new_run(kind, sites));
            }
            let aim = DelayAim { at_calls: true, ..self.delay_aim(self.probes) };
            let length = if self.probes < PROBES_OF_SAVED_LENGTH && aim.near.is_some() {
                aim.length
            } else {
                Some(aim.total >> (2 * (self.probes % 3)))
            };
            let is_hold = has_orders && self.probes % 4 < 2;
            let count = 1 + self.probes % 4 + self.probes / 4;
            let sites = match aim.near.zip(length).filter(|_| is_hold) {
                Some((center, length)) => self.sites().hold_near(center, count, length, aim.total),
                None => self.sites().choose_delays(DelayAim { length, ..aim }),
            }?;
            return Some(self.new_run(kind, sites));
        }
        if kinds[0].has_stalls {
            let count = 2 << (self.probes % 4);
            let sites = self.sites().near(&tape?, count)?;
            return Some(self.new_run(&kinds[0], sites));
        }
        let start = self.probes as u64 + 1;
        Some(Replay { tape: Outline { start: Some(start), ..outline }.join(tape), ..*saved })
    }

    /// Most turns have delays like the saved ones, but twice as long. The others have any delays up to the limit.
    fn delay_aim(&self, turn: usize) -> DelayAim {
        let Similar { saved, kinds, delay_max: total, .. } = self.similar;
        let tape = saved.tape.clone().filter(|_| kinds[0].has_delays()).unwrap_or_default();
        let stalls: Vec<_> = tape.range(code_key(0)..).collect();
        let near = turn.checked_rem(stalls.len()).map(|index| stalls[index].0.place);
        let length = if is_branched(&tape) {
            tape.get(&key(VARIANT))
                .zip(tape.get(&key(DELAY_PARTS)))
                .and_then(|(total, parts)| total.checked_div(*parts))
        } else {
            stalls.iter().map(|(_, length)| length.saturating_mul(2).max(DELAY_MIN)).max()
        };
        let length = length.filter(|_| turn % 3 < 2);
        let at_calls = length.and(near).map_or(turn.is_multiple_of(2) || stalls.is_empty(), |site| {
            CodeSite::decode(site).thread().is_some()
        });
        DelayAim { total: *total, length, at_calls, near }
    }

    fn sites(&mut self) -> &mut SiteCorpus {
        let Similar { scenario, saved, kinds, .. } = self.similar;
        let (outline, has_points) = (self.beginning.outline, saved.outline().point.is_some());
        let without_stalls =
            |seed| Replay { seed, tape: kinds[kinds.len() - 1].tape(outline, Tape::new()), ..*saved };
        let sites = self.sites.entry(outline.point).or_insert_with(|| {
            let mut plain = saved.clone();
            plain.tape.iter_mut().for_each(|tape| tape.retain(|key, _| *key < code_key(0)));
            if has_points {
                plain.tape = outline.join(Outline::split(plain.tape).1);
            }
            let mut sites = SiteCorpus::new(saved.seed);
            // A survey needs a run that passes, and a race can fail without stalls.
            for run in [plain].into_iter().chain((0..SURVEY_SEEDS).map(without_stalls)) {
                let report = scenario.run(&run.request()).report;
                sites.learn(&run, &report);
                if report.failures.is_empty() && report.code_sites.boots > 0 {
                    break;
                }
            }
            sites
        });
        if !(has_points && sites.is_surveyed()) {
            // One order of threads can miss the code of a rare race, such as a worker's wait for a job.
            if self.probes_max > RUNS_MIN && sites.is_surveyed() && sites.is_survey_due(self.drawn) {
                let run = without_stalls(self.drawn as u64);
                sites.learn(&run, &scenario.run(&run.request()).report);
            }
            sites.survey(*scenario, self.drawn.max(ROUND));
        }
        sites
    }

    fn learn(&mut self, kind: Option<&Kind>, mut run: (Replay, Outcome)) -> Sample {
        let point = run.0.outline().point;
        // A run that misses its point has no faults.
        let kind = kind.filter(|_| point.is_none() || run.1.report.has_branched);
        if let Some(sites) = self.sites.get_mut(&point).filter(|_| run.1.abandoned().is_none()) {
            // A rate counts only a cause that the search has confirmed.
            let is_new = self.purpose != Purpose::Rate;
            let excused =
                run.1.failure().and_then(|_| sites.excuse(self.similar.scenario, &run.0, &run.1, is_new));
            run = excused.unwrap_or(run);
            sites.learn(&run.0, &run.1.report);
        }
        let kind = match confirm(self.similar.scenario, &run.0, &run.1) {
            Some(Confirmation::Failed(long)) => {
                run = *long;
                kind
            }
            Some(Confirmation::Undecided(_)) => None,
            Some(Confirmation::Passed(_)) | None => kind,
        };
        let entry = Entry::of(self.first, &run.1);
        if let Some(kind) = kind.filter(|_| run.1.abandoned().is_none()) {
            self.ledger.add(kind.clone(), entry.clone());
        }
        Sample { entry, is_probe: kind.is_none(), run: Some(run) }
    }
}

/// In microseconds.
const DELAY_MIN: u64 = 200;
/// Later probes have long delays, which outlast an added sleep.
const PROBES_OF_SAVED_LENGTH: usize = 4;
const SURVEY_SEEDS: u64 = 4;
