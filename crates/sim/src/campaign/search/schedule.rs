//! Chooses the next run: that of the [row](super::table) that is furthest below its share.
//!
//! This is stride scheduling (Waldspurger and Weihl, 1995). Shares count runs, and not their cost. So a fault that makes a
//! system busy, as in a storm of retries, does not become rare for that reason.

use std::collections::{BTreeSet, VecDeque};

use super::branches::{Corpus, index};
use super::code_sites::SiteCorpus;
use super::outlines::{Length, Lengths, Starts};
use super::steps::PlannedStep;
use super::table::{ROWS, Row};
use crate::campaign::replay_line::Replay;
use crate::kernel::NodeId;
use crate::kernel::coverage::Seen;
use crate::random::choice::{Tape, branch_key};
use crate::random::stream::Stream;
use crate::run::outline::Outline;
use crate::run::request::Outcome;
use crate::scenario::faults::plan::Parts;
use crate::scenario::faults::strategy::{Assignment, Strategy};

pub(super) struct Schedule {
    pub(super) facts: Facts,
    pub(super) corpora: Corpora,
    /// `None` in a Rust test, whose runs are full and have their own starts.
    pub(super) starts: Option<Starts>,
    lengths: Lengths,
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
    /// Whether an aimed chain has found a leader.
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
    pub(super) fn new(master_seed: u64, starts: Option<Starts>, lengths: Lengths) -> Self {
        let corpora = Corpora {
            features: Corpus::new(master_seed),
            branches: VecDeque::new(),
            sites: SiteCorpus::new(master_seed),
            steps: Vec::new(),
        };
        let facts = Facts { has_short_runs: lengths.shortest().is_some(), ..Facts::default() };
        let offset = index(&mut Stream::from_seed(master_seed).fork("targets"), 1 << 16);
        Self { facts, corpora, starts, lengths, offset, counters: vec![Counter::default(); ROWS.len()] }
    }

    pub(super) fn learn(&mut self, replay: &Replay, outcome: &Outcome) {
        self.facts.learn(outcome);
        self.corpora.features.learn(replay, &outcome.report);
        self.corpora.sites.learn(replay, &outcome.report);
    }

    /// One run for each of `seeds`, after `made` earlier ones. At most `branches_max` are branches.
    pub(super) fn generation(
        &mut self,
        made: usize,
        seeds: impl Iterator<Item = u64>,
        branches_max: usize,
    ) -> Vec<Replay> {
        self.facts.has_sites = self.corpora.sites.has_sites();
        self.corpora.branches = self.corpora.features.branches(branches_max).into();
        let has_branches = !self.corpora.branches.is_empty();
        self.counters.iter_mut().for_each(|counter| counter.is_exhausted = false);
        let mut generation = Vec::new();
        for (runs, seed) in (made..).zip(seeds) {
            self.facts.runs = runs;
            generation.push(self.next(seed));
        }
        if has_branches {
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
        let weights = if self.starts.is_some() { row.command } else { row.rust };
        u64::from(applies) * u64::from(weights[usize::from(self.facts.runs >= LONG_SEARCH_MIN)])
    }

    fn run_of(&mut self, row: &Row, turn: usize, seed: u64) -> Option<Replay> {
        let (lengths, offset) = (row.lengths, self.offset);
        let mut draft =
            Draft { turn, offset, target: NodeId(0), variant: 0, lengths, sites: Tape::new(), branch: None };
        (row.next)(&mut self.corpora, &self.facts, &mut draft)?;
        let length = self.lengths.get(draft.lengths[draft.turn % draft.lengths.len()]);
        let Draft { target, variant, sites: mut tape, branch: None, .. } = draft else { return draft.branch };
        if let Some(strategy) = row.strategy {
            tape.extend(Assignment { target, variant, ..Assignment::new(strategy) }.tape());
        }
        let start = self.starts.as_mut().and_then(|starts| starts.next(&mut tape));
        // The seed draws all other decisions.
        let tape = (!tape.is_empty()).then(|| tape.into_iter().chain([(branch_key(0), 0)]).collect());
        Some(Replay { seed, config: None, tape: Outline { start, length }.join(tape) })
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

    /// Whether servers write and have clients, and none calls a server of another kind.
    pub(super) fn is_store(&self) -> bool {
        self.seen.has_disk_changes && self.seen.has_connections && self.seen.dependencies.is_empty()
    }

    pub(super) fn admits(&self, strategy: Strategy) -> bool {
        self.admitted.contains(&strategy)
    }
}

/// After this many runs, a search has found the bugs that are easy to reach.
const LONG_SEARCH_MIN: usize = 64;
const STRIDE: u64 = 1 << 20;

#[cfg(test)]
mod tests {
    use super::super::outlines::Starts;
    use super::{Lengths, NodeId, ROWS, Schedule, Strategy};

    /// The runs of each strategy in a search of two clusters, of which the second calls the first.
    fn counts(admitted: &[Strategy], runs: u64) -> Vec<usize> {
        let mut schedule = Schedule::new(1, Some(Starts::new(1, &[])), Lengths::default());
        let facts = &mut schedule.facts;
        facts.admitted.extend(admitted);
        facts.has_short_runs = true;
        facts.has_leader = true;
        facts.parts.clusters = vec![vec![NodeId(0)], vec![NodeId(1)]];
        facts.parts.movable = vec![NodeId(0)];
        facts.seen.dependencies.insert(NodeId(0));
        facts.seen.parents.insert(NodeId(1));
        facts.seen.has_connections = true;
        facts.seen.has_disk_changes = true;
        schedule.generation(0, 0..runs, 0);
        let count = |strategy: &Strategy| {
            let rows = ROWS.iter().zip(&schedule.counters).filter(|(row, _)| row.strategy == Some(*strategy));
            rows.map(|(_, counter)| counter.runs).sum()
        };
        admitted.iter().map(count).collect()
    }

    #[test]
    fn the_first_runs_reach_each_row_that_applies() {
        let needs_findings = |it: &Strategy| matches!(it, Strategy::RareStep | Strategy::StallCrashes);
        let all: Vec<Strategy> =
            ROWS.iter().filter_map(|row| row.strategy).filter(|it| !needs_findings(it)).collect();
        assert!(!counts(&all, 16).contains(&0), "{all:?}: {:?}", counts(&all, 16));
    }

    #[test]
    fn the_admitted_rows_divide_all_runs_by_their_weights() {
        let admitted = [Strategy::Bursts, Strategy::SendStalls, Strategy::Dense];
        let weight =
            |strategy| ROWS.iter().find(|row| row.strategy == Some(strategy)).unwrap().command[0] as usize;
        let expected = admitted.map(|strategy| 3 * weight(strategy));
        let counts = counts(&admitted, expected.iter().sum::<usize>() as u64);
        assert!(
            counts.iter().zip(expected).all(|(count, expected)| count.abs_diff(expected) <= 1),
            "{counts:?}"
        );
    }
}
