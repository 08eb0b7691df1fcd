//! Outages of one cluster, while all other servers live on.
//!
//! An application can be stuck after an outage of its database. That state is in memory, so any restart would cure it
//! before the check.

use std::ops::Range;
use std::time::Duration;

use super::walk::{PlannedOutage, Scope, Way};
use crate::disk::CrashKind;
use crate::kernel::NodeId;
use crate::scenario::faults::apply::{Fault, apply};
use crate::scenario::faults::decider::Decider;
use crate::scenario::faults::driver::{Driver, Site};
use crate::scenario::faults::outage::{Outages, focus, partition};

#[derive(Debug)]
pub(crate) struct Victim {
    pub(crate) outages: Outages,
    /// Any server of the cluster.
    pub(crate) target: NodeId,
    /// A [`PlannedOutage`]. Saved lines also have lower variants: the first are one long outage of each of the first
    /// [`WAYS`], and the seed draws the others.
    pub(crate) variant: u64,
    pub(crate) has_long_outages: bool,
    pub(crate) cuts_recovery: bool,
}

impl Victim {
    pub(super) async fn run(&self, driver: &Driver) -> Option<()> {
        let (schedule, duration) = (driver.decider(Site::Schedule), driver.duration);
        let servers = self.outages.limits.cluster_of(&driver.cluster, self.target)?;
        let (way, is_long) = self.outage(&schedule)?;
        if self.cuts_recovery {
            driver.cut_recoveries(&servers)?;
        }
        let needs_leader = self.scope().is_some() && servers.len() > 1;
        let times = if is_long { duration / 8 * 3..duration / 4 * 3 } else { BRIEF };
        let mut due = Duration::ZERO;
        for section in 1..=if is_long { 1 } else { BRIEF_COUNT } {
            due += schedule.seeded(&(duration / 16..duration / 5))?;
            if needs_leader {
                driver.watch_for_leader(&servers)?;
            }
            if needs_leader && section == 1 {
                driver.sleep_until(due).await?;
                // The first election can still be in progress.
                if driver.leader(&servers).is_none() {
                    due = schedule.seeded(&(duration / 5..duration / 4))?;
                }
                due = due.max(driver.now()?);
            }
            if due >= driver.now()? && driver.begins_fault(section, due).await? {
                self.hit(driver, way, &servers, &times).await;
            }
        }
        Some(())
    }

    /// The kind of the outage, and whether it is long. `None` if the test forbids it.
    fn outage(&self, schedule: &Decider<'_>) -> Option<(Way, bool)> {
        let ways: Vec<Way> =
            WAYS.into_iter().filter(|it| self.outages.families.contains(&it.family())).collect();
        let drawn = *ways.get(schedule.seeded_index(ways.len())?)?;
        let early = usize::try_from(self.variant).ok().filter(|it| *it < PLANNED).and_then(|it| ways.get(it));
        let (way, is_long) = match (PlannedOutage::of_variant(self.variant), early) {
            (Some(planned), _) => (planned.way.unwrap_or(drawn), planned.is_long),
            (None, Some(way)) => (*way, true),
            (None, None) => (drawn, self.has_long_outages && schedule.seeded_index(4)? > 0),
        };
        ways.contains(&way).then_some((way, is_long && self.has_long_outages))
    }

    fn scope(&self) -> Option<Scope> {
        PlannedOutage::of_variant(self.variant).map(|planned| planned.scope)
    }

    /// The server that the next outage hits.
    fn choose(&self, driver: &Driver, decider: &Decider<'_>, servers: &[usize]) -> Option<usize> {
        let used = focus(decider, servers, None)?;
        let Some(scope) = self.scope().filter(|_| servers.len() > 1) else { return Some(used) };
        let leader = driver.leader(servers).unwrap_or(used);
        let mut followers = servers.iter().copied().filter(|it| *it != leader);
        match scope {
            Scope::Follower => followers.nth(decider.index(servers.len() - 1)?),
            Scope::TargetOrLeader if decider.index(2)? == 0 => {
                followers.find(|it| driver.cluster.node(*it) == self.target).or(Some(leader))
            }
            _ => Some(leader),
        }
    }

    async fn hit(&self, driver: &Driver, way: Way, servers: &[usize], times: &Range<Duration>) -> Option<()> {
        let (cluster, outages, decider) = (&driver.cluster, &self.outages, &driver.decider(Site::Outage));
        let first = self.choose(driver, decider, servers)?;
        let fault = match way {
            Way::Kill => {
                return outages
                    .crash(decider, &[CrashKind::Clean], &self.stopped(decider, servers, first)?, times)
                    .await;
            }
            Way::PowerCut => {
                let fired = driver.next_unsynced_write(WAIT_MAX).await;
                return outages
                    .cut_power(decider, fired, &self.stopped(decider, servers, first)?, times)
                    .await;
            }
            Way::Partition => return partition(decider, &[first], decider.duration(times)?).await,
            Way::DiskHang => {
                // An operation that waits for the disk would outlast the faults.
                let time = decider.duration(times)?.min(driver.duration.saturating_sub(driver.now()?));
                return apply(cluster, Fault::HangDisk(first, time)).await?.after(cluster, time).await;
            }
            Way::Shutdown => Fault::ShutDown(
                &outages.limits.victims(cluster, first, false)?,
                outages.limits.attrition.grace.start,
            ),
            Way::Pause => Fault::Pause(&outages.limits.victims(cluster, first, true)?),
        };
        let time = decider.duration(times)?;
        apply(cluster, fault).await?.after(cluster, time).await
    }

    /// The servers that crash. Clients of a replicated cluster see a long outage only if all do.
    fn stopped(&self, decider: &Decider<'_>, servers: &[usize], first: usize) -> Option<Vec<usize>> {
        let hits_all = || match self.scope() {
            Some(scope) => Some(scope == Scope::All),
            None => Some(decider.index(3)? > 0),
        };
        if self.has_long_outages && servers.len() > 1 && hits_all()? {
            return Some(servers.to_vec());
        }
        self.outages.limits.victims(decider.cluster(), first, false)
    }
}

/// Each as often as it is drawn.
const WAYS: [Way; 9] = [
    Way::Kill,
    Way::Partition,
    Way::Shutdown,
    Way::Pause,
    Way::Kill,
    Way::Partition,
    Way::PowerCut,
    Way::PowerCut,
    Way::DiskHang,
];
const PLANNED: usize = 2;
/// Within the default times of all faults of a swarm.
const BRIEF: Range<Duration> = Duration::from_millis(100)..Duration::from_secs(3);
/// A pool that leaks one connection in each outage needs many of them.
const BRIEF_COUNT: u64 = 8;
const WAIT_MAX: Duration = Duration::from_secs(1);
