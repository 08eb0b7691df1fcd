#![doc = include_str!("../README.md")]
//!
//! # Isolation
//!
//! A world opens no socket and no file, and reads no real clock, so a seed gives the same run on every machine. Outside
//! of the runs, `check` reads environment variables, saves failures in a file, and repeats one run in a child process.

// From the bottom up: each module uses only those above it in this list.

// Random streams, and the decisions that are drawn from them or replayed from a tape.
mod random;

// The simulated time, the pending events and the trace, which all models share.
mod kernel;

// The ways in which a run can fail.
mod failure;

// The models of disks, the network and wall clocks: state machines without tasks.
mod disk;
mod net;
mod wall_clock;

// Tasks, nodes, and the loop that runs them.
mod error;
mod world;

// The interfaces through which programs use a world.
pub mod providers;

// Code that runs within the program under test: `always`, `sometimes`, `buggify`, and its published state.
mod assertions;

// The definition of a test: members, faults, checks.
mod test;

// One run of one seed.
mod run;

// Output to inspect a run: a timeline, a page, a list of its tasks.
pub mod report;

// Many runs: draws seeds, compares runs, shrinks failures and replays them.
mod campaign;

// The interface of moonpool-sim 0.2.
mod compat;

// Public paths to these modules. They have no code of their own.
pub mod chaos;
pub mod network;
pub mod oracle;
pub mod runner;
pub mod sim;
pub mod storage;

pub use chaos::{
    AssertionStats, BuggifySite, CheckFailure, ContractViolation, FaultEvent, FaultFamily, FaultLog,
    Invariant, InvariantCheck, InvariantView, StateRegistry, buggify_init, buggify_reset, buggify_sites,
    get_assertion_results, invariant_fn, panic_on_assertion_violations, reset_assertion_results,
    validate_assertion_contracts,
};
pub use compat::wire::{
    CodecError, Endpoint, JsonCodec, MESSAGE_BYTES_MAX, MessageCodec, NetworkAddress,
    NetworkAddressParseError, UID, WELL_KNOWN_RESERVED_COUNT, WellKnownToken, flags,
};
pub use error::{SimulationError, SimulationResult};
pub use network::{
    ChaosConfiguration, ConnectFailureMode, LatencyDistribution, Message, MessageAction,
    NetworkConfiguration, NetworkFaults, NetworkLimits, Partition, PartitionId, PartitionStrategy,
    SimNetwork, Verdict, sample_duration,
};
pub use providers::{
    SimFile, SimLock, SimNetworkProvider, SimProviders, SimRandomProvider, SimStorageProvider,
    SimTaskProvider, SimTcpListener, SimTcpStream, SimTimeProvider, SimUdpSocket,
};
pub use runner::{
    Attrition, AttritionScope, Chaos, Check, CheckReport, Count, Divergence, Failure, FaultContext,
    FaultInjector, Holds, IntoOutcome, IterationControl, LocalityConfig, LocalityInfo, Node, Peer, Process,
    ProcessFuture, RebootKind, Replay, ReplayParseError, SimContext, SimulationBuilder, SimulationMetrics,
    SimulationReport, TaskState, Test, WorkloadRunner, WorkloadTopology, check, on_fresh_thread, replay,
    timeline,
};
#[doc(no_inline)]
pub use samestep_provider_traits::{
    NetworkProvider, RandomProvider, TaskProvider, TcpListener as TcpListenerTrait, TimeProvider,
};
pub use sim::{
    Chance, ChoiceFamily, ChoiceKey, ClockConfiguration, ConnectionStateChange, DiskOperation, Down, Event,
    EventQueue, NetworkOperation, NodeId, SchedulePolicy, ScheduledEvent, SimJoinHandle, SimTime, SimWorld,
    SleepFuture, Tape, TaskId, TaskPanic, TraceEvent, Traced, WeakSimWorld, WorldConfig, current_sim_seed,
    get_current_sim_seed, reset_sim_rng, set_sim_seed, sim_random, sim_random_range,
    sim_random_range_or_default,
};
#[cfg(all(feature = "intercept", target_os = "linux"))]
pub use sim::{Intercepted, InterceptedCalls};
pub use storage::{
    CrashConfiguration, DamageExtent, DiskFault, DiskFaultRates, DiskImage, FaultBudget, StorageConfiguration,
};
