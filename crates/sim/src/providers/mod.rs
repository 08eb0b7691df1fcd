//! The providers of a node: its time, tasks, random numbers, network and files.

mod network;
mod network_control;
mod random;
mod storage;
mod task;
mod time;

use samestep_provider_traits::{Host, Providers};

use crate::assertions::{apply_check, forward_checks};
use crate::failure::Failure;
use crate::kernel::NodeId;
use crate::kernel::time::SimTime;
use crate::random::choice::ChoiceFamily;
use crate::wall_clock::correct_time;
use crate::world::registry::try_enter;
use crate::world::registry::{self, BootId};
use crate::world::{SimWorld, enter};

pub use network::{SimNetworkProvider, SimTcpListener, SimTcpStream, SimUdpSocket};
pub use network_control::SimNetwork;
pub use random::SimRandomProvider;
pub use storage::{SimFile, SimLock, SimStorageProvider};
pub use task::SimTaskProvider;
pub use time::SimTimeProvider;

/// The time, tasks, random numbers, network and files of a node, from one boot until the node goes down.
#[derive(Clone, Debug)]
pub struct SimProviders {
    time: SimTimeProvider,
    task: SimTaskProvider,
    random: SimRandomProvider,
    network: SimNetworkProvider,
    storage: SimStorageProvider,
    pub(crate) boot_id: BootId,
}

impl SimProviders {
    fn of(boot_id: BootId) -> Self {
        Self {
            time: SimTimeProvider::of(boot_id),
            task: SimTaskProvider::of(boot_id),
            random: SimRandomProvider::of(boot_id),
            network: SimNetworkProvider::of(boot_id),
            storage: SimStorageProvider::of(boot_id),
            boot_id,
        }
    }

    /// The clocks and timers of the node.
    pub fn time(&self) -> &SimTimeProvider {
        &self.time
    }

    /// Spawns tasks on the node.
    pub fn task(&self) -> &SimTaskProvider {
        &self.task
    }

    /// The random numbers of the node, decided by the seed.
    pub fn random(&self) -> &SimRandomProvider {
        &self.random
    }

    /// The node's access to TCP, UDP and name lookup.
    pub fn network(&self) -> &SimNetworkProvider {
        &self.network
    }

    /// The files and directories on the node's disk.
    pub fn storage(&self) -> &SimStorageProvider {
        &self.storage
    }
}

impl Providers for SimProviders {
    type Time = SimTimeProvider;
    type Task = SimTaskProvider;
    type Random = SimRandomProvider;
    type Network = SimNetworkProvider;
    type Storage = SimStorageProvider;

    fn time(&self) -> &SimTimeProvider {
        &self.time
    }

    fn task(&self) -> &SimTaskProvider {
        &self.task
    }

    fn random(&self) -> &SimRandomProvider {
        &self.random
    }

    fn network(&self) -> &SimNetworkProvider {
        &self.network
    }

    fn storage(&self) -> &SimStorageProvider {
        &self.storage
    }

    /// Records the line as a note, for timelines and for the last steps before a failure.
    fn print_line(&self, line: &str) {
        registry::note("output", line);
    }

    fn wants_places(&self) -> bool {
        enter(self.boot_id.world, |core| core.kernel.trace.is_keeping())
    }

    /// Adds the descriptions to the last steps before a failure.
    fn print_waits(&self, describe: &mut dyn FnMut() -> Vec<String>) {
        let BootId { world, node, .. } = self.boot_id;
        if enter(world, |core| core.kernel.trace.notes_waits_of(node)) {
            let texts = describe();
            enter(world, |core| core.kernel.trace.note_waits(core.kernel.now, node, texts));
        }
    }

    /// Records the decision as a choice of the run. Shrinking removes it if the failure does not need it.
    fn decide(&self, kind: u32, bound: u64) -> u64 {
        let node = self.boot_id.node.map_or(0, |node| node.0 + 1);
        let site = PROGRAMS + node * KINDS + kind.min(KINDS - 1);
        enter(self.boot_id.world, |core| core.kernel.choices.pick(ChoiceFamily::Schedule, site, bound))
    }

    fn start_program(&self) -> Host {
        let mut host = Host::new(correct_time(SimTime::ZERO));
        host.forward_checks = Some(forward_checks);
        enter(self.boot_id.world, |core| {
            host.has_chaos = core.has_chaos;
            if let Some(node) = self.boot_id.node {
                let state = core.nodes.get(node);
                (host.name, host.address) = (state.name.clone(), Some(state.ip));
                host.restarts = core.diagnostics.restarting.contains(&node);
                core.network.program_started(node);
                core.kernel.trace.leave_waits_to_program(node);
            }
        });
        host
    }

    /// Adds a warning to the run. A search prints one message per `cause`, from a run that names source locations.
    fn warn(&self, cause: &str, message: &str) {
        try_enter(self.boot_id.world, |core| core.diagnostics.warn(cause, message));
    }

    fn fail(&self, cause: &str, message: &str) {
        enter(self.boot_id.world, |core| {
            if core.failures.is_empty() {
                core.diagnostics.cause = Some(cause.to_owned());
            }
            let name = self.boot_id.node.map_or("test", |node| &core.nodes.get(node).name);
            let message = format!("{name}: {message}");
            core.fail(Failure::Error { message });
        });
    }

    fn note_error(&self, message: &str) {
        if let Some(node) = self.boot_id.node {
            enter(self.boot_id.world, |core| core.diagnostics.last_errors.insert(node, message.to_owned()));
        }
    }

    fn note_input(&self, name: &str, digest: u64) {
        enter(self.boot_id.world, |core| core.diagnostics.note_input(name, digest));
    }

    fn note_uncontrolled(&self, cause: &str) {
        enter(self.boot_id.world, |core| core.diagnostics.note_uncontrolled(cause));
    }

    fn apply_check(&self, bytes: &[u8]) {
        if !apply_check(bytes) {
            self.fail("corrupt check", "the program sent a check that is corrupt, or from another binary");
        }
    }
}

/// First site of programs' choices, after those of the world's own tasks.
const PROGRAMS: u32 = 8;
const KINDS: u32 = 8;

/// The node whose program makes the scheduling decisions at `site`. `None` for those of the simulator.
pub(crate) fn node_of_decision(site: u32) -> Option<NodeId> {
    (site.checked_sub(PROGRAMS)? / KINDS).checked_sub(1).map(NodeId)
}

impl SimWorld {
    /// Returns the providers for the current boot of `node`. After `node` has booted again, call this method again.
    pub fn providers(&self, node: NodeId) -> SimProviders {
        SimProviders::of(self.boot_id(Some(node)))
    }
}
