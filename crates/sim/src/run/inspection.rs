//! Interrupts a run, so that a user can look at its state.
//!
//! A task or a timer would change the run. So the world is stopped from outside, and the task starts only then.

use std::pin::Pin;
use std::time::Duration;

use samestep_provider_traits::JoinHandle;
use samestep_provider_traits::workload::Role;

use crate::scenario::cluster::Cluster;
use crate::world::{SimWorld, Span, enter};

/// A task that runs in an interrupted run. Faults are healed first, and the clients are paused.
pub struct Inspection {
    /// The time since the start of the run. If it is `None`, or the run ends earlier, the task runs at the end.
    pub at: Option<Duration>,
    /// The member that is not paused, even if it is a client.
    pub member: String,
    /// The simulated time after which the task is dropped.
    pub limit: Duration,
    /// Creates the task before faults are healed. The task has no node.
    pub task: Box<dyn FnOnce(&SimWorld) -> InspectionTask>,
}

type InspectionTask = Pin<Box<dyn Future<Output = ()>>>;

impl Inspection {
    /// The caller has ended the random faults.
    pub(super) fn run(self, world: &SimWorld, cluster: &Cluster) {
        let task = (self.task)(world);
        cluster.heal();
        for (index, peer) in cluster.peers().iter().enumerate() {
            if peer.role == Role::Client && peer.name != self.member {
                world.pause(cluster.node(index));
            }
        }
        let task = world.spawn(None, "inspection", task);
        let span = Span { limit: world.time().after(self.limit), events: 0 };
        while !task.is_finished() && !world.is_spinning() && world.shared.run_span(span) {
            enter(world.shared.id, |core| core.failures.clear());
        }
    }
}
