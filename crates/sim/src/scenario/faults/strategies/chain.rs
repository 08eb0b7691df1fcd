//! Outages that hand over: one server of a cluster goes out in the instant in which another returns.
//!
//! Bugs of replication need such a chain. For example, C is cut off while A and B confirm a write. Then B loses power,
//! and A is cut off as C returns. A quiet time between these faults would let C catch up.
//!
//! A *restart chain* has such a crash in each step, and cuts its servers off from the clients too. That finds the state
//! that replicas keep only in memory.

use std::collections::VecDeque;
use std::time::Duration;

use samestep_provider_traits::workload::Role;

use super::aim::{Moment, Targets};
use super::pace::Pace;
use crate::kernel::NodeId;
use crate::kernel::fault_log::FaultFamily;
use crate::net::Partition;
use crate::random::choice::Chance;
use crate::scenario::faults::apply::{Fault, Undo, apply};
use crate::scenario::faults::decider::Decider;
use crate::scenario::faults::driver::{Driver, Site};
use crate::scenario::faults::outage::{Outages, nodes_with};
use crate::scenario::faults::strategy::Strategy;

/// The faults that a chain may have.
#[derive(Debug)]
pub(crate) struct Chain {
    pub(crate) outages: Outages,
    /// The longest time of one outage.
    pub(crate) span_max: Duration,
    /// Whether only a minority may be down or paused at a time.
    pub(crate) keeps_majority: bool,
    /// The seed decides whether a [`Strategy::Chain`] is aimed.
    pub(crate) strategy: Strategy,
}

/// The settings that a run draws once. A chain of similar steps is more likely to complete a pattern.
struct Style {
    /// The indices of the cluster's servers.
    servers: Vec<usize>,
    /// Number of servers that are out at a time.
    width: usize,
    /// The families that take a server out.
    ways: Vec<FaultFamily>,
    span: Duration,
    /// Whether its steps wait for their [`Moment`].
    is_aimed: bool,
    /// The chance of a crash of another server in a step.
    crash_chance: Chance,
}

/// A server that is out.
struct Absence {
    index: usize,
    undo: Undo,
}

/// The faults of one step.
struct Step {
    /// The server that goes out.
    next: usize,
    way: FaultFamily,
    /// Another one, which crashes just before.
    crashing: Option<usize>,
}

impl Chain {
    /// The fewest servers that a cluster needs.
    pub(crate) const fn size_min(keeps_majority: bool) -> usize {
        if keeps_majority { 3 } else { 2 }
    }
}

impl Driver {
    pub(super) async fn run_chain(&self, chain: &Chain) -> Option<()> {
        let (schedule, decider) = (self.decider(Site::Schedule), self.decider(Site::Burst));
        let style = self.draw_style(chain, &schedule)?;
        let mut absences: VecDeque<Absence> = VecDeque::new();
        let mut span = Pace::frequent(self.duration).window(&schedule)? * 2;
        let mut moment = Moment::Start;
        for section in 1.. {
            self.begin_section(section)?;
            let mut present = style.servers.clone();
            present.retain(|index| absences.iter().all(|absence| absence.index != *index));
            let mut targets = Targets::default();
            if style.is_aimed {
                targets = self.wait_for_moment(moment, &present, span, chain.span_max).await?;
                self.with_state(|core| core.kernel.coverage.has_leader |= targets.next.is_some())?;
                moment = moment.next(&schedule)?;
            } else {
                self.sleep_until(self.now()?.saturating_add(span)).await?;
            }
            span = schedule.seeded(&(style.span / 2..style.span))?;
            (self.on_burst)(section);

            let step = self.draw_step(&style, &decider, &present, targets);
            // Until a server is out, the others have copies of all that a restart forgets.
            let is_early = chain.strategy == Strategy::RestartChain && absences.is_empty();
            if let Some(index) = step.as_ref().and_then(|step| step.crashing).filter(|_| !is_early) {
                // Its last messages still arrive meanwhile.
                chain.outages.reboot(&decider, index, chain.keeps_majority).await;
            }
            if (absences.len() == style.width || step.is_none())
                && let Some(absence) = absences.pop_front()
            {
                absence.undo.restore(&self.cluster)?;
            }
            if let Some(step) = step {
                absences.extend(self.take_out(chain, &decider, &step).await);
            }
        }
        Some(())
    }

    /// Also limits the power cuts. A system that does not sync may lose data by design if several servers lose power.
    fn draw_style(&self, chain: &Chain, schedule: &Decider<'_>) -> Option<Style> {
        let all = chain.outages.limits.servers(&self.cluster);
        let cluster_of = |index: &usize| -> Vec<usize> {
            all.iter().copied().filter(|other| self.cluster.are_alike(*other, *index)).collect()
        };
        let clusters: Vec<_> = all
            .iter()
            .map(cluster_of)
            .filter(|it| it.len() >= Chain::size_min(chain.keeps_majority))
            .collect();
        let servers = clusters.get(schedule.seeded_index(clusters.len())?)?.clone();
        let width = 1 + schedule.seeded_index((servers.len() - 1) / 2)?;

        let has_restarts = chain.strategy == Strategy::RestartChain;
        let is_aimed = !has_restarts
            && (schedule.seeded_index(3)? > 0 || chain.strategy == Strategy::AimedChain)
            && servers.len() > 2;
        let mut ways = WAYS.to_vec();
        ways.retain(|family| chain.outages.families.contains(family));
        // Only a partition lets an old leader collect entries that it cannot commit.
        if schedule.seeded_index(if is_aimed { 8 } else { 2 })? > 0 || has_restarts {
            ways.truncate(1);
        }
        let divisor = SPAN_DIVISORS[schedule.seeded_index(SPAN_DIVISORS.len())?];
        // An aimed step waits longer by itself, if the cluster needs that.
        let span = if is_aimed { (chain.span_max / 4).min(AIMED_SPAN_MAX) } else { chain.span_max / divisor };
        let limit = POWER_CUTS[schedule.seeded_index(POWER_CUTS.len())?];
        self.with_state(|core| {
            core.disks.power_cuts_left = core.disks.power_cuts_left.into_iter().chain(limit).min();
        })?;
        let crash_chance =
            if has_restarts { Chance::ALWAYS } else { Chance::one_in(1, if is_aimed { 16 } else { 3 }) };
        (!ways.is_empty()).then_some(Style {
            servers,
            width,
            ways,
            span: span.max(SPAN_MIN),
            is_aimed,
            crash_chance,
        })
    }

    /// Chooses among the servers that are `present`. The default outcome is `None`, which only ends an outage.
    fn draw_step(
        &self,
        style: &Style,
        decider: &Decider<'_>,
        present: &[usize],
        targets: Targets,
    ) -> Option<Step> {
        decider.happens(Chance::ALWAYS)?.then_some(())?;
        let index_of =
            |node: Option<NodeId>| self.cluster.index_of_node(node?).filter(|it| present.contains(it));
        let drawn = present[decider.index(present.len())?];
        let next = index_of(targets.next).unwrap_or(drawn);
        let way = style.ways[decider.index(style.ways.len())?];
        let others: Vec<usize> = present.iter().copied().filter(|index| *index != next).collect();
        let other = others.get(decider.index(others.len())?).copied();
        let has_crash = decider.happens(style.crash_chance)?;
        Some(Step { next, way, crashing: index_of(targets.crashing).or(other.filter(|_| has_crash)) })
    }

    /// Returns `None` if the server cannot be hit now.
    async fn take_out(&self, chain: &Chain, decider: &Decider<'_>, step: &Step) -> Option<Absence> {
        let cluster = Some(&self.cluster).filter(|cluster| !cluster.refuses_faults())?;
        let (index, is_pause) = (step.next, step.way == FaultFamily::Pause);
        if step.way == FaultFamily::Partition {
            let node = cluster.node(index);
            let others =
                nodes_with(cluster, Role::Server).into_iter().filter(|other| *other != node).collect();
            let hits_clients = decider
                .happens(Chance::one_in(1, if chain.strategy == Strategy::RestartChain { 1 } else { 6 }))?;
            let partition =
                if hits_clients { Partition::Isolate(node) } else { Partition::Between(vec![node], others) };
            return Some(Absence { index, undo: apply(cluster, Fault::Partition(&partition, None)).await? });
        }
        let victims = chain.outages.limits.victims(cluster, index, is_pause)?;
        let undo = if is_pause {
            apply(cluster, Fault::Pause(&victims)).await?
        } else {
            chain.outages.take_down(decider, victims).await?
        };
        Some(Absence { index, undo })
    }
}

/// Each as often as it is drawn. Many runs have only the first that the test allows.
const WAYS: [FaultFamily; 4] =
    [FaultFamily::Partition, FaultFamily::Pause, FaultFamily::Pause, FaultFamily::Crash];
const SPAN_DIVISORS: [u32; 4] = [1, 2, 4, 8];
const AIMED_SPAN_MAX: Duration = Duration::from_secs(2);
const SPAN_MIN: Duration = Duration::from_millis(10);
const POWER_CUTS: [Option<u32>; 4] = [Some(1), Some(1), Some(2), None];
