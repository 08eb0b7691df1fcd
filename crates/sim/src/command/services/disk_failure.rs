//! One failure of the disk of one server.
//!
//! The server may exit then, or refuse to work. Clients cannot know that this is allowed, so the operator repairs the
//! disk and restarts the server. From then on, all rules apply again.

use std::time::Duration;

use samestep_provider_traits::TimeProvider;

use super::operator::{Operator, POLL_TIME, Stop};
use crate::disk::Disks;
use crate::kernel::NodeId;
use crate::kernel::fault_log::incident::Happened;
use crate::kernel::time::SimTime;
use crate::providers::SimTimeProvider;
use crate::random::choice::Chance;
use crate::scenario::faults::apply::{Fault, apply};
use crate::scenario::faults::strategies::old_disk::roll_back;
use crate::scenario::race::race;
use crate::scenario::supervisor::DiskFailure;
use crate::world::enter;

#[derive(Clone, Copy)]
pub(crate) struct Plan {
    failure: DiskFailure,
    service: usize,
    node: NodeId,
    member: usize,
    due: Duration,
    /// The end of a full disk.
    until: Duration,
    /// The restart that makes the server read its files, and the earliest time for it.
    restart: Option<(Stop, Duration)>,
    /// Whether the run has no bursts. The recovery from a crash can write the lost data again, and so hide a bug.
    pub(crate) is_alone: bool,
}

impl Operator {
    pub(crate) fn draw_disk_failure(&self) -> Option<Plan> {
        let allowed = self.supervisor.disk_failures();
        if allowed.is_empty() {
            return None;
        }
        let (decider, schedule) = (self.decider(SITE), self.decider(SITE + 1));
        let (failure, services) = &allowed[schedule.seeded_index(allowed.len())?];
        let service = services[schedule.seeded_index(services.len())?];
        let node = self.supervisor.node_of(service);
        // A sync can take long to come. The other failures need data that they can destroy.
        let eighth = self.duration / 8;
        let times =
            if *failure == DiskFailure::FailedSync { Duration::ZERO..eighth * 2 } else { eighth..eighth * 5 };
        let due = schedule.seeded(&times)?;
        let until = due + schedule.seeded(&(self.duration / 32..self.duration / 4))?;
        let last = schedule.seeded(&(eighth * 7..self.duration))?;
        let is_alone = schedule.seeded_index(2)? == 0;
        let acts = decider.happens(Chance::ALWAYS)?;
        let restarts = decider.happens(Chance::ALWAYS)? && (self.may_kill || self.may_shut_down);
        let restart = restarts.then_some((self.draw_stop(&decider)?, last));
        acts.then(|| Plan {
            failure: *failure,
            service,
            node,
            member: self.member_of(node),
            due,
            until,
            restart,
            is_alone,
        })
    }

    pub(crate) async fn fail_disk(self, plan: Plan) -> Option<()> {
        self.sleep_until(plan.due).await?;
        self.inject(plan).await?;
        if let Some((stop, time)) =
            plan.restart.filter(|_| matches!(plan.failure, DiskFailure::FailedSync | DiskFailure::Full))
        {
            race(self.sleep_until(time), self.repair_when_needed(plan, true)).await;
            if self.wait_for_cluster(plan.member).await.is_some()
                && self.stop(plan.member, stop).await.is_some()
            {
                self.repair(plan)?;
                self.with_disks(|disks| disks.evict_lost_pages(plan.node))?;
                self.boot(plan.member).await;
            }
        }
        self.repair_when_needed(plan, false).await
    }

    async fn inject(&self, plan: Plan) -> Option<()> {
        let Plan { node, member, .. } = plan;
        if plan.failure == DiskFailure::FailedSync {
            self.await_failed_sync(node).await;
            self.with_disks(|disks| disks.disarm_sync_failure(node))?;
            return self.with_disks(|disks| disks.has_failed(node))?.then_some(());
        }
        self.wait_for_cluster(member).await?;
        match (plan.failure, plan.restart) {
            (DiskFailure::Full, _) => {
                let until = SimTime::ZERO.after(self.began_at + plan.until);
                return self.with_disks(|disks| disks.fill(node, until));
            }
            (DiskFailure::Lost, _) => {
                self.with_disks(|disks| disks.prepare_loss(node))?;
                apply(&self.cluster, Fault::Wipe(&[member])).await?;
            }
            (DiskFailure::Old, _) => {
                let decider = self.decider(SITE + 1);
                let rolling = roll_back(&decider, member, self.duration / 6, self.may_partition);
                // The server can refuse its disk while its peers are still cut off.
                race(rolling, self.repair_when_needed(plan, true)).await;
                return Some(());
            }
            (_, restart) => {
                if let Some((stop, _)) = restart {
                    self.stop(member, stop).await?;
                }
                enter(self.cluster.world()?.shared.id, |core| core.disks.flip_bit(&mut core.kernel, node));
            }
        }
        self.boot(member).await;
        Some(())
    }

    /// Returns when a sync has failed, or when faults are healed. The last round hits any sync.
    async fn await_failed_sync(&self, node: NodeId) -> Option<()> {
        for is_certain in [false, false, true] {
            self.with_disks(|disks| disks.arm_sync_failure(node, is_certain))?;
            let until = self.cluster.world()?.now() + self.duration / 4;
            while is_certain || self.cluster.world()?.now() < until {
                self.cluster.faults_go_on_after(POLL_TIME).await.then_some(())?;
                if self.with_disks(|disks| disks.has_failed(node))? {
                    return Some(());
                }
            }
        }
        Some(())
    }

    /// Repairs the disk whenever its server has exited, or if the system does not recover. Returns when the run has
    /// had its checks, and unless it `goes_on` also when the disk works.
    async fn repair_when_needed(&self, plan: Plan, goes_on: bool) -> Option<()> {
        let time = SimTimeProvider::new(&self.cluster.world()?);
        // A replica that runs on an empty disk must catch up. Its old disk could hide that it does not.
        let helps_clients = !matches!(plan.failure, DiskFailure::Lost | DiskFailure::Old);
        let has_failed = || self.with_disks(|disks| disks.has_failed(plan.node));
        while !self.supervisor.is_finished() && (goes_on || has_failed()?) {
            if has_failed()? && self.supervisor.needs_repair(plan.service, helps_clients) {
                let was_up = self.cluster.is_up(plan.member);
                self.cluster.end_process(plan.member, None);
                self.repair(plan)?;
                let cluster = self.cluster.clone();
                drop(self.cluster.world()?.spawn(None, "restart after a repair", async move {
                    time.sleep(REPAIR_TIME).await;
                    was_up.then(|| cluster.bring_up(plan.member));
                }));
            }
            time.sleep(POLL_TIME).await;
        }
        Some(())
    }

    fn repair(&self, plan: Plan) -> Option<()> {
        let name = &self.cluster.peer(plan.member).name;
        enter(self.cluster.world()?.shared.id, |core| {
            if let Some(repair) = core.disks.repair(&mut core.kernel, plan.node) {
                let text = format!("{name} does not work, so {repair}");
                core.kernel.incident(Some(plan.node), || Happened::Operated(text));
            }
        });
        Some(())
    }

    fn with_disks<T>(&self, body: impl FnOnce(&mut Disks) -> T) -> Option<T> {
        Some(enter(self.cluster.world()?.shared.id, |core| body(&mut core.disks)))
    }
}

const SITE: u32 = 0;
const REPAIR_TIME: Duration = Duration::from_millis(500);
