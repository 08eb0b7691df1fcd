//! The configuration of a world.

use samestep_provider_traits::simulator::{CallBudget, DueSleeps};

use crate::clock::monotonic::MonotonicFaults;
use crate::clock::{ClockConfiguration, Clocks};
use crate::disk::{Disks, StorageConfiguration};
use crate::failure::diagnostics::Diagnostics;
use crate::kernel::Kernel;
use crate::kernel::coverage::Coverage;
use crate::kernel::fault_log::{FaultFamily, FaultLog};
use crate::kernel::trace::{Keep, Trace};
use crate::net::{Network, NetworkConfiguration, NetworkFaults, NetworkLimits};
use crate::random::choice::{ChoiceFamily, Choices, Tape};
use crate::random::stream::Stream;
use crate::world::WorldState;
use crate::world::nodes::Nodes;
use crate::world::nodes::programs::Programs;
use crate::world::schedule::{Schedule, SchedulePolicy};
use crate::world::tasks::Tasks;
use crate::world::thread_random::Ambient;
use crate::world::timers::TimeChaos;

/// The configuration of a world: its seed, its faults, and the data to keep from its run.
#[derive(Clone, Debug)]
pub struct WorldConfig {
    pub(crate) seed: u64,
    pub(crate) schedule: SchedulePolicy,
    pub(crate) tape: Option<Tape>,
    pub(crate) keeps_tape: bool,
    /// Families whose decisions always have their default outcome.
    pub(crate) defaulted: &'static [ChoiceFamily],
    pub(crate) keep: Keep,
    /// Whether the test inspects events, so that all of them are kept.
    pub(crate) wants_events: bool,
    pub(crate) polls_per_instant_max: u64,
    pub(crate) time_chaos: TimeChaos,
    pub(crate) network: NetworkConfiguration,
    pub(crate) network_faults: NetworkFaults,
    pub(crate) network_limits: NetworkLimits,
    pub(crate) clocks: ClockConfiguration,
    pub(crate) monotonic: MonotonicFaults,
    pub(crate) storage: StorageConfiguration,
    pub(crate) disabled: Vec<FaultFamily>,
}

impl WorldConfig {
    /// Creates the configuration of a world with this seed. By default, ready tasks run in
    /// [random](SchedulePolicy::Random) order, there are no faults, and only the trace hash is kept.
    pub fn new(seed: u64) -> Self {
        Self {
            seed,
            schedule: SchedulePolicy::default(),
            tape: None,
            keeps_tape: false,
            defaulted: &[],
            keep: Keep::Hash,
            wants_events: false,
            polls_per_instant_max: POLLS_PER_INSTANT_MAX,
            time_chaos: TimeChaos::none(),
            network: NetworkConfiguration::without_faults(),
            network_faults: NetworkFaults::default(),
            network_limits: NetworkLimits::default(),
            clocks: ClockConfiguration::default(),
            monotonic: MonotonicFaults::default(),
            storage: StorageConfiguration::default(),
            disabled: Vec::new(),
        }
    }

    /// Sets how the next task is chosen if several tasks are ready at the same instant. Default:
    /// [random](SchedulePolicy::Random).
    pub fn schedule(self, policy: SchedulePolicy) -> Self {
        Self { schedule: policy, ..self }
    }

    /// Keeps all events and faults in memory. By default, only the hash of the events and the counts of the faults are
    /// kept.
    pub fn keep_trace(self) -> Self {
        self.keep(Keep::All)
    }

    pub(crate) fn keep(self, keep: Keep) -> Self {
        Self { keep, ..self }
    }

    /// Keeps the random decisions whose outcome was not the default one, for [`SimWorld::tape`](crate::SimWorld::tape).
    pub fn keep_tape(self) -> Self {
        Self { tape: None, keeps_tape: true, ..self }
    }

    /// Takes random decisions from `tape`. A decision that is not on the tape has its default outcome, such as no fault
    /// or the shortest latency; see [`ChoiceFamily`].
    pub fn replay(self, tape: Tape) -> Self {
        Self { tape: Some(tape), ..self }
    }

    /// Sets the maximum number of polls at one instant. If tasks are still ready after that many polls, the world
    /// stops, as they probably wake themselves or each other without end. Default: one million.
    pub fn polls_per_instant_max(self, polls: u64) -> Self {
        Self { polls_per_instant_max: polls, ..self }
    }

    /// Sets the latencies of the network and its faults per operation, including delayed sleeps and clock drift.
    /// Default: the default latencies without faults.
    pub fn network(self, network: NetworkConfiguration) -> Self {
        Self { time_chaos: TimeChaos::of(&network.chaos), network, ..self }
    }

    /// Sets the network faults that occur at a rate per simulated second, independent of operations. Default: none.
    pub fn network_faults(self, network_faults: NetworkFaults) -> Self {
        Self { network_faults, ..self }
    }

    /// Sets the limits of the network, such as timeouts and the sizes of buffers. Default: those of
    /// `NetworkLimits::default()`.
    pub fn network_limits(self, network_limits: NetworkLimits) -> Self {
        Self { network_limits, ..self }
    }

    /// Sets how the wall clocks of nodes may be wrong. Each added node gets its own clock. Default: all clocks are
    /// right.
    pub fn clocks(self, clocks: ClockConfiguration) -> Self {
        Self { clocks, ..self }
    }

    /// Sets the size, speed and faults of the disk that each added node gets. Default: that of
    /// `StorageConfiguration::default()`.
    pub fn storage(self, storage: StorageConfiguration) -> Self {
        Self { storage, ..self }
    }

    pub(super) fn into_state(self) -> WorldState {
        let mut choices = Choices::of(self.seed, self.tape, self.keeps_tape).with_defaulted(self.defaulted);
        let keeps_all = self.wants_events || self.keep == Keep::All;
        let trace = Trace::new(&self.keep, self.wants_events);
        let keeps_faults = keeps_all || matches!(self.keep, Keep::Last(_));
        let faults = if keeps_faults { FaultLog::keeping() } else { FaultLog::counting() };
        let random = Stream::from_seed(self.seed).fork("test");
        let schedule = Schedule::new(self.schedule, &mut choices);
        let mut kernel = Kernel::new(choices, trace, faults);
        kernel.disabled = self.disabled;
        let mut network = Network::new(&self.network, &self.network_faults, &self.network_limits);
        network.start_faults(&mut kernel);
        WorldState {
            seed: self.seed,
            kernel,
            network,
            nodes: Nodes::default(),
            tasks: Tasks::default(),
            time_chaos: self.time_chaos,
            clocks: Clocks::new(self.clocks, self.monotonic),
            disks: Disks::new(self.storage),
            panics: Vec::new(),
            failures: Vec::new(),
            unseen: std::cell::RefCell::default(),
            diagnostics: Diagnostics::default(),
            programs: Programs::default(),
            has_chaos: false,
            chaos_time: None,
            foreign_wakes: Vec::new(),
            polls_per_instant_max: self.polls_per_instant_max,
            events_max: u64::MAX,
            is_spinning: false,
            has_promoted: false,
            polls: 0,
            polls_before_instant: 0,
            due_sleeps: DueSleeps::default(),
            call_budget: CallBudget::default(),
            schedule,
            polled: keeps_all.then(Vec::new),
            counts_blocks: samestep_coverage::run::own_footer().is_some(),
            random,
            ambient: Ambient::of_part(self.seed, random),
            last_event: None,
            #[cfg(all(feature = "intercept", target_os = "linux"))]
            intercepted: crate::world::intercept::Calls::new(self.seed),
        }
    }
}

impl WorldState {
    /// Goes on with the seed, the decisions and the faults of `config`. Decisions are counted from 0 again. The policy
    /// of the schedule stays, because the queue of ready tasks depends on it.
    pub(crate) fn reconfigure(&mut self, config: WorldConfig) {
        let kernel = &mut self.kernel;
        kernel.choices.continue_as(
            Choices::of(config.seed, config.tape, config.keeps_tape).with_defaulted(config.defaulted),
        );
        kernel.coverage = Coverage::default();
        kernel.disabled = config.disabled;
        self.seed = config.seed;
        self.nodes.reseed(config.seed);
        self.time_chaos = config.time_chaos;
        self.network.reconfigure(kernel, &config.network, &config.network_faults, &config.network_limits);
        self.clocks.reconfigure(kernel, config.clocks, config.monotonic);
        for (node, _) in self.nodes.iter() {
            self.disks.configure(kernel, node, &config.storage);
        }
    }
}

const POLLS_PER_INSTANT_MAX: u64 = 1_000_000;
