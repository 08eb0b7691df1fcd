//! The kinds of faults of a saved failure, and the servers that they hit.

use super::system::System;
use crate::campaign::replay_line::saved::Effects;
use crate::kernel::NodeId;
use crate::kernel::fault_log::effects::Effect;
use crate::scenario::faults::strategies::walk::{PlannedOutage, Scope, Way};
use crate::scenario::faults::strategy::{Assignment, Strategy};

pub(super) struct Story(Vec<Hit>);

/// One kind of fault in one cluster.
struct Hit {
    effect: Effect,
    victims: Vec<NodeId>,
    /// The victims, and the other servers of their kind.
    cluster: Vec<NodeId>,
}

impl Story {
    /// `node_of` finds a saved service in `system`.
    pub(super) fn new(effects: &Effects, node_of: impl Fn(&str) -> Option<NodeId>, system: &System) -> Self {
        let mut hits: Vec<Hit> = Vec::new();
        for (node, names) in effects.iter().filter_map(|(service, names)| Some((node_of(service)?, names))) {
            let has = |effect: &Effect| names.contains(effect.name());
            let implies_crash = [Effect::PowerCut, Effect::Restart].iter().any(has);
            for effect in Effect::all().filter(|it| has(it) && !(implies_crash && *it == Effect::Crash)) {
                match hits.iter_mut().find(|it| it.effect == effect && it.cluster.contains(&node)) {
                    Some(hit) => hit.victims.push(node),
                    None => hits.push(Hit { effect, victims: vec![node], cluster: system.cluster_of(node) }),
                }
            }
        }
        // Shrinking often keeps minor faults only for their effect on the timing.
        let is_major = |hit: &Hit| !matches!(hit.effect, Effect::Network | Effect::Clock | Effect::Disk);
        if hits.iter().any(is_major) {
            hits.retain(is_major);
        }
        Self(hits)
    }

    /// Whether it has no other faults than stalls.
    pub(super) fn is_of_threads(&self) -> bool {
        self.0.iter().all(|hit| hit.effect == Effect::Stall)
    }

    /// Whether a run with these `effects` has had each kind of fault of the story.
    pub(super) fn is_tried_by(&self, effects: &[(NodeId, Effect)]) -> bool {
        self.0.iter().all(|hit| {
            let is_of_link =
                matches!(hit.effect, Effect::Partition | Effect::Send | Effect::Network | Effect::SlowDns);
            effects
                .iter()
                .any(|(node, effect)| *effect == hit.effect && (is_of_link || hit.cluster.contains(node)))
        })
    }

    /// The strategies that inject only the faults of the story. There are none if it needs several kinds.
    pub(super) fn aimed(&self, system: &System) -> Vec<Assignment> {
        let Some(first) = self.0.first().filter(|first| self.0.iter().all(|it| it.effect == first.effect))
        else {
            return Vec::new();
        };
        let has_many = self.0.len() > 1 || first.victims.len() > 1;
        let targets = || {
            let victims = self.0.iter().map(|hit| hit.victims[0]);
            victims.filter(|victim| system.parts.servers().any(|it| it == *victim))
        };
        let at_targets =
            |strategy| targets().map(move |target| Assignment { target, ..Assignment::new(strategy) });
        let outages = |way| {
            let scope = if first.victims.len() > 1 { Scope::All } else { Scope::TargetOrLeader };
            let variants =
                [false, true].map(|is_long| PlannedOutage { way: Some(way), scope, is_long }.variant());
            at_targets(Strategy::Victim)
                .flat_map(|it| variants.map(|variant| Assignment { variant, ..it }))
                .collect()
        };
        let mut aimed: Vec<Assignment> = match first.effect {
            Effect::PowerCut if has_many => vec![Assignment::new(Strategy::PowerCut)],
            Effect::PowerCut => outages(Way::PowerCut),
            Effect::Crash => outages(Way::Kill),
            Effect::Restart if has_many => at_targets(Strategy::Restart).collect(),
            Effect::Restart => outages(Way::Shutdown),
            Effect::Pause => outages(Way::Pause),
            Effect::Partition => outages(Way::Partition),
            Effect::Disk => outages(Way::DiskHang),
            Effect::Network | Effect::Send => {
                [Strategy::SendResets, Strategy::SendStalls].map(Assignment::new).into()
            }
            Effect::Clock => vec![Assignment::new(Strategy::Dense)],
            Effect::FailedSync
            | Effect::FullDisk
            | Effect::FlippedBit
            | Effect::LostDisk
            | Effect::OldDisk => {
                vec![Assignment::new(Strategy::DiskFailure)]
            }
            // Only their own strategies have the first three, and any strategy can have the others.
            Effect::ChildKill | Effect::Stall | Effect::NewAddress | Effect::WrongClock | Effect::SlowDns => {
                Vec::new()
            }
        };
        aimed.retain(|it| system.admitted.contains(&it.strategy));
        aimed
    }
}
