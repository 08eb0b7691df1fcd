//! The faults of a run: set by the test, or drawn per seed.

use std::fmt;
use std::ops::Range;
use std::time::Duration;

use crate::assertions::Buggify;
use crate::disk::StorageConfiguration;
use crate::kernel::fault_arrivals::Spared;
use crate::kernel::fault_log::FaultFamily;
use crate::net::{NetworkConfiguration, NetworkFaults};
use crate::random::choice::{Chance, ChoiceFamily, ChoiceKey, Choices};
use crate::scenario::attrition::{Attrition, Limits};
use crate::scenario::bursts::{Bursts, Chain, Outages, Pace, RECOVERY_MIN, Sequence};
use crate::scenario::context::Peer;
use crate::scenario::event_faults::EventFaults;
use crate::scenario::swarm::Draw;
use crate::scenario::version::Version;
use crate::wall_clock::ClockConfiguration;
use crate::world::nodes::code_sites::{Allowed, StallCrashes};
use crate::world::{SchedulePolicy, WorldConfig};

/// The faults of a test, and how long they last.
///
/// ```
/// use samestep_sim::Chaos;
///
/// // Crashes, power cuts, partitions and the other faults of a data centre, for 30 s.
/// let chaos = Chaos::datacenter().for_secs(30);
/// # let _ = chaos;
/// ```
#[derive(Clone, PartialEq)]
#[expect(clippy::struct_excessive_bools, reason = "the settings are independent of each other")]
pub struct Chaos {
    duration: Duration,
    kind: ChaosKind,
    has_bad_disks: bool,
    has_corruption: bool,
    attrition: Option<Attrition>,
    storage: Option<StorageConfiguration>,
    network: Option<(NetworkConfiguration, NetworkFaults)>,
    clocks: Option<ClockConfiguration>,
    buggify: Option<(Chance, Chance)>,
    without: Vec<FaultFamily>,
    spares_first_start: bool,
    has_process_kills: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) enum ChaosKind {
    /// Only the faults that the test names.
    Given,
    /// A random part of all faults, drawn per seed.
    Swarm,
    /// A swarm with outages.
    Datacenter,
}

impl Chaos {
    /// Turns on the faults of [`Self::swarm`] and the outages of a data centre, for 30 s of simulated time:
    /// - power cuts of all servers, and of a majority of the servers of one kind
    /// - rolling restarts of the servers of one kind
    /// - partitions, pauses and downtimes that last an eighth to three quarters of the [time of chaos](Self::for_secs)
    /// - disks that hang for as long, while their servers run on
    ///
    /// To reach a timeout of your system, such as that of a failover, let the chaos last three or four times as long.
    /// Clients should work for that whole time, because most runs have only a few late bursts of faults.
    pub fn datacenter() -> Self {
        Self { kind: ChaosKind::Datacenter, ..Self::swarm() }
    }

    /// Turns on a random subset of the faults below in each seed, each with a random strength, for 30 s of simulated
    /// time. A fault that is always on would hide the bugs that show only without it (Groce and others, "Swarm
    /// testing", 2012).
    ///
    /// These are the faults of the crash-recovery fault model:
    /// - servers: crashes that lose data that was not synced, shutdowns, pauses
    /// - connections: failed attempts, random closes, stalls, partial reads and writes, partitions
    /// - all messages: a latency of up to 200 ms, unless the test leaves out `slow-link` or `clog`
    /// - datagrams: loss, duplication, reordering
    /// - names: failed lookups
    /// - wall clocks: offset, drift, jumps
    /// - timers: late sleeps
    /// - executables: after 32 runs, stalls of up to 131 ms at accesses to shared data, counted as `pause`
    /// - disks: stalls, low speed, short reads and writes
    ///
    /// Crashes, pauses and partitions come at random times, and at the program's own events: disk calls, sends, and
    /// `sometimes` checks that hold. Rare events are hit as often as common ones. In four runs of five, the faults that
    /// stop or delay a program come in bursts, with quiet times between them. With three servers of one kind, some runs
    /// have a chain of outages instead: one server goes out in the instant in which another returns.
    ///
    /// Only a minority of the servers of one kind is down at a time, and no fault lasts longer than seconds.
    /// [`Self::datacenter`] goes beyond that.
    ///
    /// To add the other faults, call [`Self::with_bad_disks`] and [`Self::with_corruption`].
    pub fn swarm() -> Self {
        Self { kind: ChaosKind::Swarm, attrition: Some(Attrition::default()), ..Self::none() }
    }

    /// Turns on no faults except those that [`Self::attrition`], [`Self::network`], [`Self::storage`] and
    /// [`Self::clocks`] set, for 30 s of simulated time. `buggify` sites can still fire: see [`Self::buggify`].
    pub fn none() -> Self {
        Self {
            duration: Duration::from_secs(30),
            kind: ChaosKind::Given,
            has_bad_disks: false,
            has_corruption: false,
            attrition: None,
            storage: None,
            network: None,
            clocks: None,
            buggify: Some((Chance::one_in(1, 4), Chance::one_in(1, 4))),
            without: Vec::new(),
            spares_first_start: false,
            has_process_kills: false,
        }
    }

    /// No faults at all, and no `buggify`.
    pub(crate) fn quiet() -> Self {
        Self { buggify: None, ..Self::none() }
    }

    /// Sets how long faults last, in seconds of simulated time. After this time, all faults are healed. Default: 30.
    pub fn for_secs(self, seconds: u64) -> Self {
        self.for_duration(Duration::from_secs(seconds))
    }

    /// Sets how long faults last, in simulated time. After this time, all faults are healed. Default: 30 s.
    pub fn for_duration(self, duration: Duration) -> Self {
        Self { duration, ..self }
    }

    /// Also draws, for each seed, disks that fail reads, writes and syncs, fill up, and lose sectors. Counted as
    /// `read-error`, `write-error`, `sync-failure`, `no-space` and `latent-error`.
    pub fn with_bad_disks(self) -> Self {
        Self { has_bad_disks: true, ..self }
    }

    /// Also draws, for each seed, corruption that only the program's own checksums find: flipped bits on the network
    /// and on disks, and reads and writes at the wrong offset. Counted as `bit-flip`, `bit-rot`, `misdirected-read`,
    /// `misdirected-write`, `phantom-write` and `crash-garbage`.
    pub fn with_corruption(self) -> Self {
        Self { has_corruption: true, ..self }
    }

    /// Also kills child processes of executables with SIGKILL, at their accesses to shared data. This begins after 32
    /// runs, and hits clients too. Use it if your programs must survive the loss of a worker. Counted as `crash`.
    pub fn with_process_kills(self) -> Self {
        Self { has_process_kills: true, ..self }
    }

    /// Sets how servers are killed, shut down and paused. Default with [`Self::swarm`]: `Attrition::default()`. With
    /// [`Self::swarm`], each seed uses only a random subset of the kinds whose weight is above 0.
    pub fn attrition(self, attrition: Attrition) -> Self {
        Self { attrition: Some(attrition), ..self }
    }

    /// Sets the network's latencies and faults. By default, [`Self::swarm`] draws them for each seed.
    pub fn network(self, configuration: NetworkConfiguration, faults: NetworkFaults) -> Self {
        Self { network: Some((configuration, faults)), ..self }
    }

    /// Sets the disks' speed and faults. By default, [`Self::swarm`] draws them for each seed.
    pub fn storage(self, configuration: StorageConfiguration) -> Self {
        Self { storage: Some(configuration), ..self }
    }

    /// Sets the wall clocks' faults. By default, [`Self::swarm`] draws them for each seed.
    pub fn clocks(self, configuration: ClockConfiguration) -> Self {
        Self { clocks: Some(configuration), ..self }
    }

    /// Sets the probability that a `buggify` site is active in a run, and the probability that an active site fires.
    /// Default: 0.25 each. Range: 0.0 to 1.0.
    pub fn buggify(self, activation_probability: f64, firing_probability: f64) -> Self {
        let chance = Chance::from_probability;
        Self { buggify: Some((chance(activation_probability), chance(firing_probability))), ..self }
    }

    /// Makes [`Self::swarm`] leave out the faults of `family` in all seeds. Faults that [`Self::network`],
    /// [`Self::storage`] and [`Self::clocks`] set stay on.
    pub fn without(mut self, family: FaultFamily) -> Self {
        self.without.push(family);
        self
    }

    /// Takes no server down in its first start. By default, some runs do, and the report lists their failures apart.
    /// Many stores cannot open the files that such a crash leaves.
    ///
    /// If the test has a [setup](crate::Test::setup), the first start lasts until that ends. Otherwise it lasts until
    /// the server answers a client, the test [marks progress](crate::mark_progress), or the server has been up for 1 s.
    /// This option does not limit [plans of faults](crate::Test::inject) and
    /// [crash points](crate::Check::crash_points).
    pub fn without_first_start_crashes(self) -> Self {
        Self { spares_first_start: true, ..self }
    }

    /// The network and the disks that the test has set, and no drawn fault.
    pub(crate) fn baseline(&self) -> Self {
        let Self { duration, storage, network, .. } = self.clone();
        Self { duration, storage, network, ..Self::quiet() }
    }

    /// Whether these faults can take a server down in its first start.
    pub(crate) const fn hits_first_start(&self) -> bool {
        self.attrition.is_some() && !self.spares_first_start
    }

    /// Whether these faults can take down a member.
    pub(crate) fn hits(&self, peer: &Peer) -> bool {
        self.attrition.as_ref().is_some_and(|attrition| attrition.applies_to(peer))
    }

    pub(crate) fn site_faults(&self) -> Allowed {
        let stalls = self.kind != ChaosKind::Given && !self.without.contains(&FaultFamily::Pause);
        Allowed { stalls, kills: self.has_process_kills, crashes: None }
    }

    /// Whether the test has not left out `family`.
    pub(crate) fn allows(&self, family: FaultFamily) -> bool {
        !self.without.contains(&family)
    }

    pub(crate) const fn kind(&self) -> ChaosKind {
        self.kind
    }

    /// How long faults act.
    pub(crate) fn duration(&self) -> Duration {
        self.duration
    }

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
        let on = draw.on;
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
            bursts: None,
            is_early: false,
            buggify,
            on,
        };
        if is_swarm && version >= Version::V3 {
            faults.is_early = parts.has_setup
                && !self.spares_first_start
                && choices.happens(ChoiceFamily::Setup, EARLY, Chance::one_in(1, 8));
            if parts.has_servers {
                faults.bursts = match self.sequence(choices, version, &faults, parts) {
                    Some(sequence) => Some(self.bursts_with(sequence, &mut faults)),
                    None => self.bursts(choices, version, &mut faults, parts),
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
            sequence: None,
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
    ) -> Option<Sequence> {
        let outages = self.outages().filter(|_| version >= Version::V5 && !dense.is_early)?;
        let wanted = choices.given(SEQUENCE.family, SEQUENCE.place);
        if let Some(crashes) =
            StallCrashes::of(wanted).filter(|_| outages.families.contains(&FaultFamily::Crash))
        {
            return Some(Sequence::StallCrashes(crashes, outages));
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
        has_chain.then_some(Sequence::Chain(chain))
    }

    /// Drops the other drawn faults that stop or delay a program.
    fn bursts_with(&self, sequence: Sequence, dense: &mut Faults) -> Bursts {
        dense.latency = None;
        dense.events = None;
        Bursts {
            pace: Pace::frequent(self.duration),
            spared: self.spared(),
            latency: None,
            attrition: dense.take_default_attrition(),
            events: None,
            outages: None,
            is_eager: false,
            has_disk_hangs: false,
            sequence: Some(sequence),
        }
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

/// Replay lines have a hash of this text. So an option that is newer than the first release is shown only if it is set.
impl fmt::Debug for Chaos {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("Chaos");
        fields
            .field("duration", &self.duration)
            .field("kind", &self.kind)
            .field("has_bad_disks", &self.has_bad_disks)
            .field("has_corruption", &self.has_corruption)
            .field("attrition", &self.attrition)
            .field("storage", &self.storage)
            .field("network", &self.network)
            .field("clocks", &self.clocks)
            .field("buggify", &self.buggify)
            .field("without", &self.without);
        if self.spares_first_start {
            fields.field("spares_first_start", &true);
        }
        if self.has_process_kills {
            fields.field("has_process_kills", &true);
        }
        fields.finish()
    }
}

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
    pub(crate) bursts: Option<Bursts>,
    /// Whether faults begin without waiting for the test's setup.
    pub(crate) is_early: bool,
    pub(crate) buggify: Buggify,
    /// The families that were turned on by a draw.
    pub(crate) on: Vec<FaultFamily>,
}

impl Faults {
    /// The families that can act.
    pub(crate) fn families(&self) -> Vec<FaultFamily> {
        let mut families = self.on.clone();
        let in_bursts = self.bursts.as_ref().and_then(|bursts| bursts.attrition.as_ref());
        if let Some(Limits { attrition, .. }) = self.attrition.as_ref().or(in_bursts) {
            let kinds = [
                (FaultFamily::Crash, attrition.crash),
                (FaultFamily::CrashAndWipe, attrition.crash_and_wipe),
                (FaultFamily::GracefulReboot, attrition.graceful),
                (FaultFamily::Pause, attrition.pause),
            ];
            families.extend(kinds.into_iter().filter(|(_, weight)| *weight > 0).map(|(family, _)| family));
        }
        families.sort_unstable();
        families.dedup();
        families
    }

    pub(crate) const fn stall_crashes(&self) -> Option<StallCrashes> {
        match self.bursts {
            Some(Bursts { sequence: Some(Sequence::StallCrashes(crashes, _)), .. }) => Some(crashes),
            _ => None,
        }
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

/// Sites of the decisions. They follow those of the swarm.
const EARLY: u32 = 2_004;
const STAYS_SLOW: u32 = 2_005;
const CHAIN: u32 = 2_009;
/// The entry with which a search asks for [`StallCrashes`], or for an [`AIMED_CHAIN`].
pub(crate) const SEQUENCE: ChoiceKey = ChoiceKey { family: ChoiceFamily::Setup, place: 2_010, number: 0 };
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
                .families();
            assert!(families.iter().all(|family| of_nodes.contains(family)), "{families:?}");
        }
    }
}
