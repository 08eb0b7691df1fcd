//! The results of earlier runs by their kinds, so that a similar run that was already made is not made again.

use std::collections::{BTreeMap, VecDeque};

use super::kind::Kind;
use crate::campaign::policy::TestPolicy;
use crate::campaign::replay_line::Replay;
use crate::campaign::replay_line::saved::key_of_message;
use crate::kernel::NodeId;
use crate::kernel::fault_log::effects::Effect;
use crate::random::choice::last_branch;
use crate::run::request::Outcome;

#[derive(Default)]
pub(crate) struct Ledger(BTreeMap<Kind, VecDeque<Entry>>);

/// The result of a run that was not abandoned.
#[derive(Clone)]
pub(super) struct Entry {
    /// Its number in the search. A similar run follows the find whose rate it measures, or else has 0.
    number: usize,
    /// Its shared start, if it had one.
    start: Option<u64>,
    /// The causes of the run's failures, except for known failures.
    pub(super) causes: Vec<String>,
    /// The keys of the messages of its known failures.
    pub(super) known: Vec<String>,
    pub(super) effects: Vec<(NodeId, Effect)>,
}

impl Ledger {
    /// Adds a run of the search. Branches and stalls build on earlier runs, so they are no fair sample.
    pub(crate) fn add_searched(&mut self, number: usize, replay: &Replay, outcome: &Outcome) {
        if !TestPolicy::of(outcome.parts.kind).has_similar_runs || outcome.abandoned().is_some() {
            return;
        }
        let kind = Kind::of(replay, &outcome.parts);
        let is_branch = replay.tape.as_ref().and_then(last_branch).is_some_and(|since| since > 0);
        if !kind.has_stalls && !is_branch && (self.0.len() < KINDS_MAX || self.0.contains_key(&kind)) {
            self.add(kind, Entry { start: replay.outline().start, ..Entry::of(number, outcome) });
        }
    }

    pub(super) fn add(&mut self, kind: Kind, entry: Entry) {
        let entries = self.0.entry(kind).or_default();
        if entries.len() == ENTRIES_MAX {
            entries.pop_front();
        }
        entries.push_back(entry);
    }

    /// A copy with only these kinds, from run number `first` on. A run with a shared start needs one that `is_fair`.
    pub(super) fn select(&self, kinds: &[Kind], first: usize, is_fair: impl Fn(u64) -> bool) -> Self {
        let entries = |kind: &Kind| {
            let later =
                self.0.get(kind)?.iter().filter(|it| it.number >= first && it.start.is_none_or(&is_fair));
            Some((kind.clone(), later.cloned().collect()))
        };
        Self(kinds.iter().filter_map(entries).collect())
    }

    pub(super) fn take(&mut self, kind: &Kind) -> Option<Entry> {
        self.0.get_mut(kind)?.pop_front()
    }
}

impl Entry {
    pub(super) fn of(number: usize, outcome: &Outcome) -> Self {
        let other_tests = outcome.report.other_tests.iter().map(|(cause, ..)| cause.clone());
        let effects = outcome.summary.iter().flat_map(|summary| {
            summary.acted().filter_map(|(service, effect)| Some((summary.members.node_of(service)?, effect)))
        });
        Self {
            number,
            start: None,
            causes: outcome.cause().into_iter().chain(other_tests).collect(),
            known: outcome
                .report
                .diagnostics
                .known
                .failures()
                .map(|it| key_of_message(&it.to_string()))
                .collect(),
            effects: effects.collect(),
        }
    }
}

/// These limit the memory of a long search.
const KINDS_MAX: usize = 1024;
const ENTRIES_MAX: usize = 64;
