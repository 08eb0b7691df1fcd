//! The kinds of runs that are similar to a saved one.

use std::time::Duration;

use super::story::Story;
use super::system::System;
use crate::campaign::replay_line::Replay;
use crate::campaign::search::outlines::Lengths;
use crate::campaign::search::steps::{self, PlannedStep};
use crate::kernel::NodeId;
use crate::random::choice::{Tape, branch_key};
use crate::random::setup_sites::{NEW_ENTROPY, WITHOUT_FAULTS, key};
use crate::run::outline::Outline;
use crate::scenario::faults::plan::Parts;
use crate::scenario::faults::strategies::lasting::condition::Condition;
use crate::scenario::faults::strategies::rare_step::RareStep;
use crate::scenario::faults::strategy::{Assignment, Strategy};

/// The choices that a search makes for a run. Runs of one kind differ only in their seeds and their code sites.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Kind {
    pub(super) assignment: Option<Assignment>,
    pub(super) has_stalls: bool,
    length: Option<Duration>,
    /// The values of `vary`, and the mark of a run without faults.
    settings: Tape,
}

impl Kind {
    pub(super) fn of(replay: &Replay, parts: &Parts) -> Self {
        let request = replay.request();
        let values = request.settings();
        let mut settings: Tape =
            (0..).zip(&parts.settings).map(|(index, count)| values.pick(index, *count as u64)).collect();
        settings.extend(request.tape.as_ref().and_then(|tape| tape.get_key_value(&key(WITHOUT_FAULTS))));
        let assignment = request.tape.as_ref().and_then(Assignment::on_tape).map(|it| {
            let variant = match it.strategy {
                Strategy::Victim | Strategy::RareStep | Strategy::StallCrashes => it.variant,
                // Only a suspicion is worth a long run.
                Strategy::Lasting => Condition::of_variant(it.variant)
                    .map_or(0, |condition| Condition { is_long: false, ..condition }.variant()),
                _ => 0,
            };
            Assignment { variant, is_final: true, ..it }
        });
        Self { assignment, has_stalls: request.has_code_sites(), length: request.outline.length, settings }
    }

    pub(super) fn has_delays(&self) -> bool {
        self.has_stalls && self.assignment.is_some_and(|it| it.strategy.has_delays())
    }

    /// Follows the target to its node in a system with other services.
    pub(super) fn moved(mut self, current: impl Fn(NodeId) -> Option<NodeId>) -> Self {
        if let Some(assignment) = self.assignment.as_mut().filter(|it| it.strategy.has_target()) {
            assignment.target = current(assignment.target).unwrap_or(assignment.target);
        }
        self
    }

    /// The tape of a run with the start and the point of `outline`, whose seed draws all other decisions.
    pub(super) fn tape(&self, outline: Outline, sites: Tape) -> Option<Tape> {
        let mut tape = self.assignment.map_or_default(Assignment::tape);
        tape.extend(&self.settings);
        tape.extend(sites);
        tape.insert(branch_key(0), 0);
        tape.extend(outline.point.map(|_| (key(NEW_ENTROPY), 1)));
        Outline { length: self.length, ..outline }.join(Some(tape))
    }

    /// The kinds that similar runs have in turn, if this is the kind of a saved run whose `story` has `faults` faults.
    ///
    /// A saved rate belongs to this mix. A release that lowers the rate of the mix must not trust the saved ones.
    pub(super) fn mix(&self, story: &Story, faults: usize, system: &System) -> Vec<Self> {
        let mut kinds = self.mix_for_story(story, faults, system);
        // A fix can add a step to a shutdown or to the end of an outage, and assume that it succeeds.
        let has_sends = system.seen.has_connections && system.admitted.contains(&Strategy::SendResets);
        let with_cut = |kind: &Self| {
            let own =
                kind.assignment.filter(|it| matches!(it.strategy, Strategy::Restart | Strategy::Victim))?;
            let assignment = Some(Assignment { cuts_recovery: true, ..own });
            (has_sends && !own.cuts_recovery).then(|| Self { assignment, ..kind.clone() })
        };
        kinds.extend(kinds.iter().filter_map(with_cut).collect::<Vec<_>>());
        kinds
    }

    fn mix_for_story(&self, story: &Story, faults: usize, system: &System) -> Vec<Self> {
        let with = |assignment| Self { assignment: Some(assignment), ..self.clone() };
        let aimed: Vec<Self> = story.aimed(system).into_iter().map(with).collect();
        let own = vec![self.clone()];
        if system.admitted.contains(&Strategy::Delays) && story.is_of_threads() {
            let mut delayed = Self { has_stalls: true, ..with(Assignment::new(Strategy::Delays)) };
            delayed.settings.remove(&key(WITHOUT_FAULTS));
            // A sleep hides a race from all runs without delays.
            return if self.has_delays() { own } else { vec![self.clone(), delayed] };
        }
        let Some(assignment) = self.assignment else {
            return if self.has_stalls { own } else { in_turn(&aimed, &own) };
        };
        match assignment.strategy {
            Strategy::Bursts | Strategy::Dense | Strategy::PowerCut | Strategy::Victim => {
                in_turn(&aimed, &own)
            }
            Strategy::Chain | Strategy::AimedChain | Strategy::RestartChain if faults < 2 => {
                in_turn(&aimed, &own)
            }
            Strategy::RareStep => {
                let steps = self.steps(assignment, system);
                let (closest, others) = steps.split_at_checked(1).unwrap_or((&own, &[]));
                in_turn(closest, &in_turn(&aimed, others))
            }
            // These have only one kind of fault, or faults that depend on each other.
            _ => own,
        }
    }

    /// A changed program makes other calls. So these are its present rare steps, beginning with the closest to `saved`.
    fn steps(&self, saved: Assignment, system: &System) -> Vec<Self> {
        let lengths = Lengths::only(self.length);
        let cluster = system.cluster_of(saved.target);
        let mut steps = steps::plan(&system.parts, &system.seen, &lengths);
        steps.retain(|step| cluster.contains(&step.node));
        // The last call is the lowest byte.
        let differences = |step: &PlannedStep| u64::from(step.calls.0) ^ (saved.variant / RareStep::ROUNDS);
        steps.sort_by_key(|step| differences(step).to_le_bytes().map(|byte| byte != 0));
        let kind = |step: &PlannedStep| Self {
            assignment: Some(Assignment { variant: RareStep::variant(step.calls, saved.variant), ..saved }),
            length: lengths.get(step.lengths[0]),
            ..self.clone()
        };
        steps.iter().map(kind).collect()
    }
}

/// Alternates between two lists, and repeats the shorter one.
fn in_turn(first: &[Kind], second: &[Kind]) -> Vec<Kind> {
    let pair =
        |index: usize| [first, second].into_iter().filter_map(move |it| it.get(index.checked_rem(it.len())?));
    (0..first.len().max(second.len())).flat_map(pair).cloned().collect()
}
