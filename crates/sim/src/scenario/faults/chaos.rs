//! The faults that a test allows.

use std::fmt;
use std::time::Duration;

use super::attrition::Attrition;
use crate::clock::ClockConfiguration;
use crate::disk::StorageConfiguration;
use crate::kernel::fault_log::FaultFamily;
use crate::net::{NetworkConfiguration, NetworkFaults};
use crate::random::choice::Chance;
use crate::scenario::context::Peer;
use crate::world::nodes::code_sites::Allowed;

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
    pub(super) duration: Duration,
    pub(super) kind: ChaosKind,
    pub(super) has_bad_disks: bool,
    pub(super) has_corruption: bool,
    pub(super) attrition: Option<Attrition>,
    pub(super) storage: Option<StorageConfiguration>,
    pub(super) network: Option<(NetworkConfiguration, NetworkFaults)>,
    pub(super) clocks: Option<ClockConfiguration>,
    pub(super) buggify: Option<(Chance, Chance)>,
    pub(super) without: Vec<FaultFamily>,
    pub(super) spares_first_start: bool,
    pub(super) has_process_kills: bool,
    pub(super) has_old_disks: bool,
    /// The families of [`super::requested`] that the test asks for.
    requested: Vec<FaultFamily>,
    pub(crate) spares_majorities: bool,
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
    /// - disks that hang, and connections that stall, for up to as long, while their servers run on
    /// - after 32 runs, one server that stays dead, deaf, mute or paused, or whose disk hangs, for the rest of that time
    ///
    /// Beside such a server, each kind of call that worked before must go on: see [`Node::survives`](crate::Node::survives).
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
    /// - writes to connections: after 32 runs, a prefix arrives, and then the connection is reset or stalls for up to 3 s
    /// - all messages: a latency of up to 200 ms, unless the test leaves out `slow-link` or `clog`
    /// - slow worlds: after 32 runs, round trips of up to 300 ms between servers, and syncs of up to 200 ms. No kind of call
    ///   may then starve while others go on
    /// - datagrams: loss, duplication, reordering
    /// - names: failed lookups
    /// - wall clocks: offset, drift, jumps
    /// - [monotonic clocks](crate::SimTimeProvider) of servers: offset, drift, and a reset at each boot
    /// - file timestamps: a granularity of 1, 4 or 10 ms, which is no fault and has no family
    /// - timers: late sleeps
    /// - executables: after 32 runs, stalls of up to 131 ms at accesses to shared data, counted as `pause`
    /// - disks: stalls, low speed, short reads and writes
    ///
    /// Crashes, pauses and partitions come at random times, and at the program's own events: disk calls, sends, and
    /// `sometimes` checks that hold. Rare events are hit as often as common ones. In most runs, the faults that
    /// stop or delay a program come in bursts, with quiet times between them. With three servers of one kind, some runs
    /// have a chain of outages instead: one server goes out in the instant in which another returns.
    ///
    /// Only a minority of the servers of one kind is down at a time, and no fault lasts longer than seconds.
    /// [`Self::datacenter`] goes beyond that.
    ///
    /// The methods whose names begin with `with_` add the other faults.
    pub fn swarm() -> Self {
        Self { kind: ChaosKind::Swarm, attrition: Some(Attrition::default()), ..Self::none() }
    }

    /// Turns on no faults except those that [`Self::attrition`], [`Self::network`], [`Self::storage`] and
    /// [`Self::clocks`] set, for 30 s of simulated time. `buggify` sites can still fire: see [`Self::buggify`]. If a server
    /// boots again, its monotonic clock restarts.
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
            has_old_disks: false,
            requested: Vec::new(),
            spares_majorities: false,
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
    /// `misdirected-write`, `phantom-write` and `crash-garbage`. A [`FaultBudget`](crate::FaultBudget) keeps a majority of
    /// the disks intact.
    pub fn with_corruption(self) -> Self {
        Self { has_corruption: true, ..self }
    }

    /// Also boots one server from an older copy of its disk, in some runs after the first 32. It needs [`Self::swarm`] or
    /// [`Self::datacenter`], and several servers of one kind. The copied files have new creation times, as after `cp`.
    ///
    /// The system must lose nothing that it has confirmed, even if the server first meets only peers that lag. The server
    /// may refuse the copy by ending with an error. It then gets its newest disk back, and boots again.
    pub fn with_old_disks(self) -> Self {
        Self { has_old_disks: true, ..self }
    }

    /// Also makes the wall clock of one server wrong, in half of the runs. The error is between an hour and 15 years, ahead
    /// or behind. It lasts for up to 6.4 s, or for good: also after a reboot, and after faults are healed. Counted as
    /// `wrong-clock`.
    pub fn with_wrong_clock(self) -> Self {
        self.with_request(FaultFamily::WrongClock)
    }

    /// Also gives the name server an outage, in half of the runs. Each lookup then takes 1 to 8 s, or fails. Counted as
    /// `slow-dns`.
    ///
    /// After the first 32 runs, some runs instead reset the connections between servers, and let each lookup of a server take
    /// 4 s until faults end. Each kind of [marked](crate::mark_progress) call that worked before must then resume.
    pub fn with_slow_dns(self) -> Self {
        self.with_request(FaultFamily::SlowDns)
    }

    fn with_request(mut self, family: FaultFamily) -> Self {
        self.attrition.get_or_insert_with(Attrition::inert);
        self.requested.push(family);
        self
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

    /// Sets the wall clocks' faults. By default, [`Self::swarm`] draws them for each seed. With this setting, monotonic clocks
    /// do not drift.
    pub fn clocks(self, configuration: ClockConfiguration) -> Self {
        Self { clocks: Some(configuration), ..self }
    }

    /// Sets the probability that a `buggify` site is active in a run, and the probability that an active site fires.
    /// Default: 0.25 each. Range: 0.0 to 1.0.
    pub fn buggify(self, activation_probability: f64, firing_probability: f64) -> Self {
        let chance = Chance::from_probability;
        Self { buggify: Some((chance(activation_probability), chance(firing_probability))), ..self }
    }

    /// Disables the faults of `family` in all seeds, whichever preset or setting of this chaos has them. A
    /// [plan of faults](crate::Test::inject) can still inject them by name, and a disk is still full at its capacity.
    ///
    /// Without `torn-write`, a power cut keeps all bytes of files. Without `lost-name`, it keeps all directory entries. To kill
    /// only processes, call [`Test::limit_power_cuts`](crate::Test::limit_power_cuts) with 0.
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

    pub(crate) fn without_blackouts(self) -> Self {
        Self { spares_majorities: true, ..self }
    }

    /// The network and the disks that the test has set, and no drawn fault.
    pub(crate) fn baseline(&self) -> Self {
        let Self { duration, storage, network, without, .. } = self.clone();
        Self { duration, storage, network, without, ..Self::quiet() }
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
        Allowed {
            stalls,
            kills: self.has_process_kills && self.allows(FaultFamily::Crash),
            ..Allowed::default()
        }
    }

    /// Whether the test has not left out `family`.
    pub(crate) fn allows(&self, family: FaultFamily) -> bool {
        !self.without.contains(&family)
    }

    pub(super) fn requests(&self, family: FaultFamily) -> bool {
        self.requested.contains(&family) && self.allows(family)
    }

    pub(crate) const fn kind(&self) -> ChaosKind {
        self.kind
    }

    /// How long faults act.
    pub(crate) fn duration(&self) -> Duration {
        self.duration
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
        if self.has_old_disks {
            fields.field("has_old_disks", &true);
        }
        if !self.requested.is_empty() {
            fields.field("requested", &self.requested);
        }
        if self.spares_majorities {
            fields.field("spares_majorities", &true);
        }
        fields.finish()
    }
}
