//! Learns between runs: replays a run up to a rare feature, and continues it with other decisions.
//!
//! A bug that needs several unlikely steps then costs about the sum of their odds, and not the product. The choice of
//! the feature with the fewest runs follows AFLFast (Böhme, Pham and Roychoudhury, 2016).

use std::collections::BTreeMap;

use crate::campaign::replay_line::Replay;
use crate::random::choice::{Tape, branch_key, last_branch};
use crate::random::stream::{Stream, scale};
use crate::run::RunReport;

/// The features that a search has reached, and the runs that reached them.
pub(super) struct Corpus {
    features: BTreeMap<u64, Feature>,
    random: Stream,
    runs: u64,
    /// The number of the last run that reached a new feature, from 1.
    last_new: u64,
}

#[derive(Default)]
struct Feature {
    /// Number of runs that reached the feature or will branch from it.
    runs: u64,
    /// A sample of the runs that reached it.
    starts: Vec<Start>,
}

/// A run, up to a number of decisions.
struct Start {
    seed: u64,
    branches: Tape,
    decisions: u32,
}

/// How far a search came.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Reach {
    pub(crate) features: usize,
    pub(crate) runs: u64,
    /// The number of the last run that reached a new feature, from 1.
    pub(crate) last_new: u64,
}

impl Reach {
    /// Whether the second half of the search reached a new feature.
    pub(crate) const fn is_growing(self) -> bool {
        self.last_new > 1 && self.last_new > self.runs / 2
    }
}

impl Corpus {
    pub(super) fn new(master_seed: u64) -> Self {
        let random = Stream::from_seed(master_seed).fork("branches");
        Self { features: BTreeMap::new(), random, runs: 0, last_new: 0 }
    }

    /// Adds the features of a run.
    pub(super) fn learn(&mut self, replay: &Replay, report: &RunReport) {
        self.runs += 1;
        let own_since = replay.tape.as_ref().and_then(last_branch);
        let end = report.coverage.healed_at.unwrap_or(report.decisions);
        for (id, decisions) in &report.coverage.reached {
            // The run that this one branched from has counted the features that both share.
            if own_since.is_some_and(|since| *decisions <= since.into()) {
                continue;
            }
            if !self.features.contains_key(id) {
                self.last_new = self.runs;
                if self.features.len() >= FEATURES_MAX {
                    continue;
                }
            }
            let feature = self.features.entry(*id).or_default();
            feature.runs += 1;
            let has_future = *decisions < end && report.failures.is_empty();
            let Some(decisions) = u32::try_from(*decisions).ok().filter(|_| has_future) else { continue };
            if feature.starts.len() == STARTS_MAX {
                feature.starts.swap_remove(index(&mut self.random, STARTS_MAX));
            }
            let branches = replay.tape.clone().unwrap_or_default();
            feature.starts.push(Start { seed: replay.seed, branches, decisions });
        }
    }

    /// Chooses up to `count` branches, each from the rarest feature at its turn. Common features get none.
    pub(super) fn branches(&mut self, count: usize) -> Vec<Replay> {
        let runs_max = self.runs / RARE_ONE_IN;
        let mut rare: Vec<&mut Feature> =
            self.features.values_mut().filter(|feature| !feature.starts.is_empty()).collect();
        rare.sort_by_key(|feature| feature.runs);
        rare.truncate(count);
        let mut branch = || {
            let feature =
                rare.iter_mut().min_by_key(|feature| feature.runs).filter(|it| it.runs <= runs_max)?;
            feature.runs += 1;
            let start = &feature.starts[index(&mut self.random, feature.starts.len())];
            let mut tape = start.branches.clone();
            // A short value keeps the replay line short.
            tape.insert(branch_key(start.decisions), 1 + (self.random.next_u64() >> 32));
            Some(Replay { seed: start.seed, config: None, tape: Some(tape) })
        };
        (0..count).map_while(|_| branch()).collect()
    }

    pub(super) fn reach(&self) -> Reach {
        Reach { features: self.features.len(), runs: self.runs, last_new: self.last_new }
    }
}

pub(super) fn index(random: &mut Stream, count: usize) -> usize {
    usize::try_from(scale(random.next_u64(), count as u64)).unwrap_or(0)
}

/// A feature is rare if at most one in this many runs reached it.
const RARE_ONE_IN: u64 = 4;
/// Maximum number of runs that are kept per feature.
const STARTS_MAX: usize = 8;
const FEATURES_MAX: usize = 65_536;
