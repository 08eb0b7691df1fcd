//! Chooses the next run: that of the [row](super::table) that is furthest below its share.
//!
//! This is stride scheduling (Waldspurger and Weihl, 1995). Shares count runs, and not their cost. So a fault that makes a
//! system busy, as in a storm of retries, does not become rare for that reason.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use super::branches::{Corpus, index};
use super::code_sites::SiteCorpus;
use super::code_sites::sweep::{self, LateWorker};
use super::outlines::{Length, Lengths, Starts};
use super::parked::Parked;
use super::steps::PlannedStep;
use super::table::{ROWS, Row};
use crate::campaign::policy::{Shares, TestPolicy};
use crate::campaign::replay_line::Replay;
use crate::kernel::NodeId;
use crate::kernel::coverage::Seen;
use crate::random::choice::{Tape, branch_key};
use crate::random::conditions::Fractions;
use crate::random::stream::Stream;
use crate::run::outline::Outline;
use crate::run::request::Outcome;
use crate::scenario::faults::plan::Parts;
use crate::scenario::faults::strategies::walk::PlannedOutage;
use crate::scenario::faults::strategy::{Assignment, Strategy};
use crate::world::nodes::wakes::Wakes;

pub(super) struct Schedule {
    pub(super) facts: Facts,
    pub(super) corpora: Corpora,
    pub(super) parked: Parked,
    /// The threads of the run without faults, until their sweep is planned.
    pub(super) wakes: Wakes,
    shares: Shares,
    /// `None` if all runs are full and have their own starts.
    pub(super) starts: Option<Starts>,
    lengths: Lengths,
    fractions: Fractions,
    /// Selects the first target of each row. So other master seeds reach the targets that a short search leaves out.
    offset: usize,
    /// One for each row.
    counters: Vec<Counter>,
}

/// The knowledge about the system and its test, from the runs so far.
#[derive(Default)]
pub(super) struct Facts {
    /// Number of runs before the next one.
    pub(super) runs: usize,
    admitted: BTreeSet<Strategy>,
    pub(super) parts: Parts,
    pub(super) seen: Seen,
    pub(super) has_short_runs: bool,
    pub(super) has_sites: bool,
    /// Whether a run has found the leader of a replicated log.
    pub(super) has_leader: bool,
}

/// The findings from which rows make their runs.
pub(super) struct Corpora {
    pub(super) features: Corpus,
    /// The unused branches of this generation.
    pub(super) branches: VecDeque<Replay>,
    pub(super) sites: SiteCorpus,
    pub(super) steps: Vec<PlannedStep>,
}

/// A run that its row can still change.
pub(super) struct Draft {
    /// Number of earlier runs of its row, or of those with its target.
    pub(super) turn: usize,
    offset: usize,
    pub(super) target: NodeId,
    pub(super) variant: u64,
    pub(super) lengths: &'static [Length],
    pub(super) cuts_recovery: bool,
    pub(super) sites: Tape,
    /// Replaces all the above.
    pub(super) branch: Option<Replay>,
}

#[derive(Clone, Copy, Default)]
struct Counter {
    runs: usize,
    /// Each run advances it by the inverse of the row's weight.
    position: u64,
    /// Whether the row has no more runs in this generation.
    is_exhausted: bool,
}

impl Schedule {
    pub(super) fn new(master_seed: u64, shares: Shares, starts: Option<Starts>, lengths: Lengths) -> Self {
        let corpora = Corpora {
            features: Corpus::new(master_seed),
            branches: VecDeque::new(),
            sites: SiteCorpus::new(master_seed),
            steps: Vec::new(),
        };
        let facts = Facts { has_short_runs: lengths.shortest().is_some(), ..Facts::default() };
        let offset = index(&mut Stream::from_seed(master_seed).fork("targets"), 1 << 16);
        Self {
            facts,
            corpora,
            parked: starts.as_ref().map_or_default(|it| Parked::new(master_seed, &it.points)),
            wakes: Wakes::default(),
            shares,
            starts,
            lengths,
            fractions: Fractions::new(master_seed),
            offset,
            counters: vec![Counter::default(); ROWS.len()],
        }
    }

    pub(super) fn learn(&mut self, replay: &Replay, outcome: &Outcome) {
        self.facts.learn(outcome);
        self.corpora.features.learn(replay, &outcome.report);
        self.sites_at(replay.outline().point).learn(replay, &outcome.report);
    }

    pub(super) fn points(&self) -> &[u64] {
        self.starts.as_ref().map_or(&[], |it| &it.points.all)
    }

    /// Prepares the rows for the branch point of the next run.
    fn enter_point(&mut self) {
        self.facts.has_sites = self.sites_at(self.starts.as_ref().and_then(Starts::point)).has_sites();
    }

    /// One run for each of `seeds`, after `made` earlier ones. At most `branches_max` are branches.
    pub(super) fn generation(
        &mut self,
        made: usize,
        seeds: impl Iterator<Item = u64>,
        branches_max: usize,
    ) -> Vec<Replay> {
        self.corpora.branches = self.corpora.features.branches(branches_max).into();
        let has_branches = !self.corpora.branches.is_empty();
        self.counters.iter_mut().for_each(|counter| counter.is_exhausted = false);
        let mut generation = Vec::new();
        for (runs, seed) in (made..).zip(seeds) {
            self.facts.runs = runs;
            self.enter_point();
            if runs == LONG_SEARCH_MIN {
                // A row that had a low weight is a long stride ahead.
                self.counters.iter_mut().for_each(|counter| counter.position = 0);
            }
            generation.push(self.next(seed));
        }
        if has_branches && self.points().is_empty() {
            // A branch has the start of an earlier run, and a worker has a snapshot of only one start.
            generation.sort_by_cached_key(|replay| replay.outline().start);
        }
        generation
    }

    fn next(&mut self, seed: u64) -> Replay {
        loop {
            let index = self.lowest();
            let replay = self.run_of(&ROWS[index], self.counters[index].runs, seed);
            self.counters[index].is_exhausted = replay.is_none();
            let Some(replay) = replay else { continue };
            self.counters[index].runs += 1;
            self.counters[index].position += STRIDE / self.weight(&ROWS[index]);
            // A row gains no credit while it does not apply.
            let position = self.counters[self.lowest()].position;
            self.counters.iter_mut().for_each(|counter| counter.position = counter.position.max(position));
            return replay;
        }
    }

    /// The index of the row that applies, and is furthest below its share.
    fn lowest(&self) -> usize {
        let rows = (0..ROWS.len())
            .filter(|index| !self.counters[*index].is_exhausted && self.weight(&ROWS[*index]) > 0);
        rows.min_by_key(|index| self.counters[*index].position)
            .expect("plain seeds or bursts must always apply")
    }

    /// 0 if the row does not apply.
    fn weight(&self, row: &Row) -> u64 {
        let applies = row.strategy.is_none_or(|it| self.facts.admits(it)) && (row.applies)(&self.facts);
        let weights = match self.shares {
            Shares::Seeds => row.seeds,
            Shares::Aimed => row.aimed,
        };
        let weight = weights[usize::from(self.facts.runs >= LONG_SEARCH_MIN)];
        u64::from(applies) * u64::from(weight) * (row.factor)(&self.facts) as u64
    }

    fn run_of(&mut self, row: &Row, turn: usize, seed: u64) -> Option<Replay> {
        let (lengths, offset) = (row.lengths, self.offset);
        let mut draft = Draft {
            turn,
            offset,
            target: NodeId(0),
            variant: 0,
            lengths,
            cuts_recovery: false,
            sites: Tape::new(),
            branch: None,
        };
        (row.next)(&mut self.corpora, &self.facts, &mut draft)?;
        let length = self.lengths.get(draft.lengths[draft.turn % draft.lengths.len()]);
        let Draft { target, variant, cuts_recovery, sites: mut tape, branch: None, .. } = draft else {
            return draft.branch;
        };
        if let Some(strategy) = row.strategy {
            tape.extend(Assignment { target, variant, cuts_recovery, ..Assignment::new(strategy) }.tape());
        }
        let point = self.starts.as_ref().and_then(Starts::point);
        Some(self.run_from(point, length, seed, tape))
    }

    /// The runs of the sweep over the workers in `wakes`, one for each of the first `seeds`.
    pub(super) fn sweep(&mut self, wakes: &Wakes, seeds: &[u64]) -> Vec<Replay> {
        if !self.facts.admits(Strategy::Delays) || !TestPolicy::of(self.facts.parts.kind).sweeps_workers {
            return Vec::new();
        }
        let workers = sweep::plan(wakes, self.points(), self.facts.parts.delay_limits().total);
        let run = |(LateWorker { point, mut tape }, seed): (LateWorker, &u64)| {
            tape.extend(Assignment::new(Strategy::Delays).tape());
            self.run_from(point, None, *seed, tape)
        };
        workers.into_iter().zip(seeds).map(run).collect()
    }

    fn run_from(
        &mut self,
        point: Option<u64>,
        length: Option<Duration>,
        seed: u64,
        mut tape: Tape,
    ) -> Replay {
        let start = self.starts.as_mut().and_then(|starts| starts.next(point, &mut tape));
        if TestPolicy::of(self.facts.parts.kind).varies_fraction {
            self.fractions.next(point.and(start), &mut tape);
        }
        // The seed draws all other decisions.
        let tape = (!tape.is_empty()).then(|| tape.into_iter().chain([(branch_key(0), 0)]).collect());
        Replay { seed, config: None, tape: Outline { start, point, length }.join(tape) }
    }
}

impl Draft {
    /// Gives each of `targets` a run in turn. The variant counts the rounds. Returns `None` if there is no target.
    pub(super) fn aim_at(&mut self, targets: impl Iterator<Item = NodeId>) -> Option<()> {
        let targets: Vec<NodeId> = targets.collect();
        self.target = targets[(self.offset + self.turn).checked_rem(targets.len())?];
        self.turn /= targets.len();
        self.variant = self.turn as u64;
        Some(())
    }

    /// Gives each cluster in turn the next outage of its walk. Returns `None` if there is no cluster.
    pub(super) fn walk(
        &mut self,
        facts: &Facts,
        first: impl Iterator<Item = NodeId>,
        later: impl Iterator<Item = NodeId>,
    ) -> Option<()> {
        let offset = std::mem::take(&mut self.offset);
        let rotated = |mut targets: Vec<NodeId>| {
            let count = offset.checked_rem(targets.len()).unwrap_or(0);
            targets.rotate_left(count);
            targets
        };
        self.aim_at([first.collect(), later.collect()].into_iter().flat_map(rotated))?;
        let size = facts.parts.clusters.iter().find(|it| it.contains(&self.target))?.len();
        self.variant = PlannedOutage::of_walk(&facts.parts.ways, self.turn, size).variant();
        Some(())
    }
}

impl Facts {
    /// One server of each cluster on which other servers depend, or of each other cluster.
    pub(super) fn clusters(&self, are_dependencies: bool) -> impl Iterator<Item = NodeId> {
        let is_dependency = |cluster: &[NodeId]| cluster.iter().any(|it| self.seen.dependencies.contains(it));
        self.parts.clusters.iter().filter(move |it| is_dependency(it) == are_dependencies).map(|it| it[0])
    }

    pub(super) fn learn(&mut self, outcome: &Outcome) {
        self.admitted.extend(&outcome.admitted);
        self.parts.clone_from(&outcome.parts);
        self.seen.absorb(&outcome.report.seen);
        self.has_leader |= outcome.report.coverage.has_leader;
    }

    pub(super) fn admits(&self, strategy: Strategy) -> bool {
        self.admitted.contains(&strategy)
    }
}

/// After this many runs, a search has found the bugs that are easy to reach.
const LONG_SEARCH_MIN: usize = 64;
const STRIDE: u64 = 1 << 20;

#[cfg(test)]
mod tests;
