//! Decides the faults of one run.

use std::ops::Range;
use std::time::Duration;

use super::attrition::{Attrition, Limits};
use super::chaos::{Chaos, ChaosKind};
use super::driver::Driver;
use super::events::EventFaults;
use super::outage::Outages;
use super::strategies::Script;
use super::strategies::bursts::Bursts;
use super::strategies::chain::Chain;
use super::strategies::pace::{Pace, RECOVERY_MIN};
use super::swarm::Draw;
use crate::assertions::Buggify;
use crate::disk::StorageConfiguration;
use crate::kernel::fault_arrivals::Spared;
use crate::kernel::fault_log::FaultFamily;
use crate::net::{NetworkConfiguration, NetworkFaults};
use crate::random::choice::{Chance, ChoiceFamily, ChoiceKey, Choices};
use crate::random::setup_sites::{self, CHAIN, EARLY, STAYS_SLOW};
use crate::scenario::cluster::{Cluster, FaultStop};
use crate::scenario::version::Version;
use crate::wall_clock::ClockConfiguration;
use crate::world::nodes::code_sites::StallCrashes;
use crate::world::{SchedulePolicy, SimWorld, WorldConfig, enter};

/// The parts of a test that decide the timing of its faults.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Parts {
    pub(crate) has_servers: bool,
    /// The most servers of one kind that faults may hit.
    pub(crate) cluster_size: usize,
    pub(crate) has_setup: bool,
    /// Whether the duration is only a part of the one that the test has set.
    pub(crate) is_short: bool,
}

/// The faults of one run.
#[derive(Debug)]
pub(crate) struct Faults {
    pub(crate) schedule: SchedulePolicy,
    pub(crate) network: NetworkConfiguration,
    pub(crate) arrivals: NetworkFaults,
    pub(crate) storage: StorageConfiguration,
    /// The latency of all messages until faults are healed, if the network is slow.
    pub(crate) latency: Option<Range<Duration>>,
    pub(crate) clocks: ClockConfiguration,
    /// The attrition and the faults at events that act all the time.
    pub(crate) attrition: Option<Limits>,
    pub(crate) events: Option<EventFaults>,
    script: Option<Script>,
    /// Whether faults begin without waiting for the test's setup.
    pub(crate) is_early: bool,
    pub(crate) buggify: Buggify,
    /// The families that can act.
    pub(crate) on: Vec<FaultFamily>,
}

impl Chaos {
    /// Decides the faults of one run. Makes only the decisions that `version` has. Bursts give servers time to
    /// recover, so a test without servers has none.
    pub(crate) fn resolve(&self, choices: &mut Choices, version: Version, parts: Parts) -> Faults {
        let mut draw = Draw { choices, without: &self.without, on: Vec::new() };
        let is_swarm = self.kind != ChaosKind::Given;
        let schedule = if is_swarm { draw.schedule() } else { SchedulePolicy::default() };
        let mut network = (NetworkConfiguration::without_faults(), NetworkFaults::default());
        let mut storage = StorageConfiguration::default();
        let mut clocks = ClockConfiguration::default();
        let mut attrition = self.attrition.clone();
        if is_swarm {
            // Faults that the test sets replace the drawn ones, which are then not on.
            draw.network(&mut network.0, &mut network.1);
            draw.forget_since(0, self.network.is_some());
            let before = draw.on.len();
            draw.storage(&mut storage);
            draw.forget_since(before, self.storage.is_some());
            let before = draw.on.len();
            clocks = draw.clocks();
            draw.forget_since(before, self.clocks.is_some());
            attrition = attrition.map(|attrition| draw.attrition(attrition));
        }
        let (mut latency, mut events) = (None, None);
        if is_swarm && version >= Version::V2 {
            draw.kills(&mut storage);
            latency = draw.latency().filter(|_| self.network.is_none());
            events = self.event_faults(draw.choices);
        }
        if let Some(given) = &self.network {
            network = given.clone();
        }
        if let Some(given) = &self.storage {
            storage = given.clone();
        }
        if let Some(given) = &self.clocks {
            clocks = given.clone();
        }
        if self.has_bad_disks {
            draw.bad_disks(&mut storage);
        }
        if self.has_corruption {
            draw.corruption(&mut network.0, &mut storage);
        }
        let mut on = draw.on;
        on.extend(attrition.iter().flat_map(Attrition::families));
        on.sort_unstable();
        on.dedup();
        let buggify =
            self.buggify.map_or_else(Buggify::default, |(active, firing)| Buggify::on(active, firing));
        let mut faults = Faults {
            schedule,
            network: network.0,
            arrivals: network.1,
            storage,
            latency,
            clocks,
            attrition: attrition.map(|attrition| self.limits(attrition)),
            events,
            script: None,
            is_early: false,
            buggify,
            on,
        };
        if is_swarm && version >= Version::V3 {
            faults.is_early = parts.has_setup
                && !self.spares_first_start
                && choices.happens(ChoiceFamily::Setup, EARLY, Chance::one_in(1, 8));
            if parts.has_servers {
                faults.script = match self.sequence(choices, version, &faults, parts) {
                    Some(script) => Some(faults.replace_with(script)),
                    None => self
                        .bursts(choices, version, &mut faults, parts)
                        .map(|it| Script::Bursts(Box::new(it))),
                };
            }
        }
        faults
    }

    /// Moves faults from `dense` into bursts, unless the run stays dense. Faults that the test has set are not moved.
    fn bursts(
        &self,
        choices: &mut Choices,
        version: Version,
        dense: &mut Faults,
        parts: Parts,
    ) -> Option<Bursts> {
        let is_datacenter = self.kind == ChaosKind::Datacenter;
        let pace = Pace::draw(choices, self.duration, is_datacenter, dense.is_early)?;
        let pace = if parts.is_short { pace.for_short_run() } else { pace };
        let stays_slow =
            !pace.is_sparse() && choices.happens(ChoiceFamily::Setup, STAYS_SLOW, Chance::one_in(1, 2));
        let may_stall_disks = self.storage.is_none() && self.allows(FaultFamily::DiskStall);
        Some(Bursts {
            pace,
            spared: self.spared(),
            latency: dense.latency.take_if(|_| !stays_slow),
            attrition: dense.take_default_attrition(),
            events: dense.events.take(),
            outages: self.outages().filter(|_| is_datacenter),
            is_eager: parts.is_short && may_stall_disks,
            has_disk_hangs: version >= Version::V5 && may_stall_disks,
        })
    }

    /// Decides whether the run has a sequence of faults. Only the search asks for crashes after stalls, because it
    /// chooses their sites. It can also ask for an aimed chain.
    fn sequence(
        &self,
        choices: &mut Choices,
        version: Version,
        dense: &Faults,
        parts: Parts,
    ) -> Option<Script> {
        let outages = self.outages().filter(|_| version >= Version::V5 && !dense.is_early)?;
        let wanted = choices.given(SEQUENCE.family, SEQUENCE.place);
        if let Some(crashes) =
            StallCrashes::of(wanted).filter(|_| outages.families.contains(&FaultFamily::Crash))
        {
            return Some(Script::StallCrashes(crashes, outages));
        }
        let keeps_majority = self.kind != ChaosKind::Datacenter;
        // A swarm keeps to its usual times, and a chain cannot keep to those that a test sets.
        let times = |it: &Attrition| (it.every.clone(), it.recovery.clone(), it.pause_duration.clone());
        if keeps_majority && times(&outages.limits.attrition) != times(&Attrition::default()) {
            return None;
        }
        let span_max =
            if keeps_majority { Attrition::default().pause_duration.end } else { self.duration / 2 };
        let chain = Chain { outages, span_max, keeps_majority, must_aim: wanted == AIMED_CHAIN };
        let is_possible = parts.cluster_size >= chain.size_min() && self.duration >= RECOVERY_MIN;
        let chance = Chance::one_in(1, if keeps_majority { 6 } else { 3 });
        let has_chain =
            is_possible && (chain.must_aim || choices.happens(ChoiceFamily::Setup, CHAIN, chance));
        has_chain.then_some(Script::Chain(chain))
    }

    const fn spared(&self) -> Spared {
        Spared { network: self.network.is_none(), disks: self.storage.is_none() }
    }

    fn outages(&self) -> Option<Outages> {
        let attrition = self.attrition.as_ref()?;
        let families = self.allowed([
            (FaultFamily::Partition, self.network.is_none()),
            (FaultFamily::Crash, attrition.crash > 0),
            (FaultFamily::Pause, attrition.pause > 0),
            (FaultFamily::GracefulReboot, attrition.graceful > 0),
        ]);
        Some(Outages {
            families,
            limits: self.limits(attrition.clone()),
            has_given_disks: self.storage.is_some(),
            duration: self.duration,
        })
    }

    fn limits(&self, attrition: Attrition) -> Limits {
        Limits { attrition, spares_first_start: self.spares_first_start }
    }

    /// The families that are on, and that the test has not left out.
    fn allowed<const N: usize>(&self, families: [(FaultFamily, bool); N]) -> Vec<FaultFamily> {
        let allowed = families.into_iter().filter(|(family, is_on)| *is_on && !self.without.contains(family));
        allowed.map(|(family, _)| family).collect()
    }

    /// Draws faults at the program's events, of the families that the test leaves to the swarm.
    fn event_faults(&self, choices: &mut Choices) -> Option<EventFaults> {
        let attrition = self.attrition.as_ref()?;
        let has_no_gap = attrition.every.start <= Attrition::default().every.start;
        let allowed = self.allowed([
            (FaultFamily::Partition, self.network.is_none()),
            (FaultFamily::Crash, attrition.crash > 0 && has_no_gap),
            (FaultFamily::Pause, attrition.pause > 0 && has_no_gap),
        ]);
        EventFaults::draw(choices, &allowed, &self.limits(attrition.clone()))
    }
}

impl Faults {
    /// Starts the tasks that inject these faults. `on_burst` gets the section of each burst, before its first decision.
    pub(crate) fn start(
        &mut self,
        world: &SimWorld,
        cluster: &Cluster,
        chaos: &Chaos,
        fault_stop: &FaultStop,
        on_burst: Box<dyn Fn(u64)>,
    ) {
        if let Some(script) = self.script.take() {
            enter(world.shared.id, |core| core.kernel.spared = chaos.spared());
            script.start(
                world,
                Driver {
                    cluster: cluster.clone(),
                    began_at: world.now(),
                    duration: chaos.duration,
                    on_burst,
                },
            );
        }
        if let Some(limits) = &self.attrition {
            limits.start_attrition(world, cluster);
        }
        if let Some(events) = self.events.take() {
            events.start(world, cluster);
        }
        if let Some(latency) = self.latency.take() {
            fault_stop.slow_down(world, latency);
        }
    }

    pub(crate) const fn stall_crashes(&self) -> Option<StallCrashes> {
        match self.script {
            Some(Script::StallCrashes(crashes, _)) => Some(crashes),
            _ => None,
        }
    }

    /// Drops the drawn faults that stop or delay a program, and returns `script`.
    fn replace_with(&mut self, script: Script) -> Script {
        self.latency = None;
        self.events = None;
        self.take_default_attrition();
        script
    }

    /// Takes the attrition, unless the test has set its pace.
    fn take_default_attrition(&mut self) -> Option<Limits> {
        self.attrition.take_if(|limits| limits.attrition.every == Attrition::default().every)
    }

    /// Copies the faults into the configuration of a world.
    pub(crate) fn configure(&self, config: WorldConfig) -> WorldConfig {
        config
            .schedule(self.schedule.clone())
            .network(self.network.clone())
            .network_faults(self.arrivals.clone())
            .storage(self.storage.clone())
            .clocks(self.clocks.clone())
    }
}

/// The entry with which a search asks for [`StallCrashes`], or for an [`AIMED_CHAIN`].
pub(crate) const SEQUENCE: ChoiceKey = setup_sites::key(setup_sites::STRATEGY);
pub(crate) const AIMED_CHAIN: u64 = 3;

#[cfg(test)]
mod tests {
    use super::{
        Chaos, Choices, ClockConfiguration, FaultFamily, NetworkConfiguration, NetworkFaults, Parts,
        StorageConfiguration, Version,
    };

    #[test]
    fn drawn_faults_that_the_test_replaces_are_not_on() {
        let chaos = Chaos::swarm()
            .network(NetworkConfiguration::without_faults(), NetworkFaults::default())
            .storage(StorageConfiguration::default())
            .clocks(ClockConfiguration::default());
        let of_nodes = [FaultFamily::Crash, FaultFamily::GracefulReboot, FaultFamily::Pause];
        for seed in 0..16 {
            let families = chaos
                .resolve(
                    &mut Choices::drawn(seed),
                    Version::CURRENT,
                    Parts { has_servers: true, cluster_size: 3, has_setup: false, is_short: false },
                )
                .on;
            assert!(families.iter().all(|family| of_nodes.contains(family)), "{families:?}");
        }
    }
}
