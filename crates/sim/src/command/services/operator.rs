//! The faults that a Compose file must ask for. Both need the restarts that an operator would make.
//!
//! Each task makes its decisions when faults begin. So they keep their numbers if shrinking removes a burst.

use std::time::Duration;

use crate::command::services::Supervisor;
use crate::kernel::NodeId;
use crate::random::choice::{Chance, ChoiceFamily};
use crate::scenario::cluster::Cluster;
use crate::scenario::faults::apply::{Fault, apply};
use crate::scenario::faults::decider::Decider;
use crate::scenario::supervisor::{FIRST_SITE, GRACE, Leeway};
use crate::world::SimWorld;

/// Its methods return `None` if faults are healed, or if the world has ended.
#[derive(Clone)]
pub(super) struct Operator {
    pub(super) cluster: Cluster,
    pub(super) supervisor: Supervisor,
    /// Whether the test allows crashes, shutdowns and partitions.
    pub(super) may_kill: bool,
    pub(super) may_shut_down: bool,
    pub(super) may_partition: bool,
    pub(super) began_at: Duration,
    /// How long faults act.
    pub(super) duration: Duration,
}

/// The way in which a restart ends the program.
#[derive(Clone, Copy, Debug)]
pub(super) enum Stop {
    Shutdown,
    Kill,
}

/// Starts the tasks that the settings of `supervisor` need. Returns whether the seed has drawn a failure of a disk
/// that acts alone.
pub(super) fn start(world: &SimWorld, cluster: &Cluster, supervisor: &Supervisor, leeway: Leeway) -> bool {
    let Leeway { may_kill, may_shut_down, may_partition, duration } = leeway;
    let (cluster, supervisor) = (cluster.clone(), supervisor.clone());
    let operator = Operator {
        cluster,
        supervisor,
        may_kill,
        may_shut_down,
        may_partition,
        began_at: world.now(),
        duration,
    };
    let plan = operator.draw_disk_failure();
    if let Some(plan) = plan {
        drop(world.spawn(None, "failure of a disk", operator.clone().fail_disk(plan)));
    }
    if let Some(steps) = operator.draw_upgrade() {
        drop(world.spawn(None, "upgrade", operator.upgrade(steps)));
    }
    plan.is_some_and(|plan| plan.is_alone)
}

impl Operator {
    /// The sites follow those of the bursts.
    pub(super) fn decider(&self, site: u32) -> Decider<'_> {
        let first = u32::try_from(self.cluster.len().next_multiple_of(64)).expect("members must fit a `u32`");
        Decider::new(&self.cluster, ChoiceFamily::Node, first + FIRST_SITE + site)
    }

    /// The default outcome is a shutdown. A test that allows neither way gets that too.
    pub(super) fn draw_stop(&self, decider: &Decider<'_>) -> Option<Stop> {
        let kills = decider.happens(Chance::one_in(1, 3))? || !self.may_shut_down;
        Some(if kills && self.may_kill { Stop::Kill } else { Stop::Shutdown })
    }

    /// `time` counts from the start of the faults.
    pub(super) async fn sleep_until(&self, time: Duration) -> Option<()> {
        let left = (self.began_at + time).saturating_sub(self.cluster.world()?.now());
        self.cluster.faults_go_on_after(left).await.then_some(())
    }

    /// Waits until no other fault has stopped a server of the member's cluster.
    pub(super) async fn wait_for_cluster(&self, member: usize) -> Option<()> {
        let cluster = &self.cluster;
        while !cluster.is_running(member) || cluster.group_of(member).0 > 0 || cluster.refuses_faults() {
            cluster.faults_go_on_after(POLL_TIME).await.then_some(())?;
        }
        Some(())
    }

    /// Takes the member down. It keeps its page cache.
    pub(super) async fn stop(&self, member: usize, stop: Stop) -> Option<()> {
        let fault = match stop {
            Stop::Shutdown => Fault::ShutDown(&[member], GRACE),
            Stop::Kill => Fault::Kill(member),
        };
        apply(&self.cluster, fault).await?;
        (!self.cluster.is_up(member)).then_some(())
    }

    pub(super) async fn boot(&self, member: usize) {
        self.cluster.faults_go_on_after(DOWNTIME).await;
        self.cluster.bring_up(member);
    }

    pub(super) fn member_of(&self, node: NodeId) -> usize {
        self.cluster.index_of_node(node).expect("each service must be a member")
    }
}

pub(super) const POLL_TIME: Duration = Duration::from_millis(50);
const DOWNTIME: Duration = Duration::from_millis(10);
