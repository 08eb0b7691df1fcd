//! Outages of one cluster, while all other servers live on.
//!
//! An application can be stuck after an outage of its database. That state is in memory, so any restart would cure it
//! before the check.

use std::ops::Range;
use std::time::Duration;

use crate::disk::CrashKind;
use crate::kernel::NodeId;
use crate::kernel::fault_log::FaultFamily;
use crate::scenario::faults::apply::{Fault, apply};
use crate::scenario::faults::decider::Decider;
use crate::scenario::faults::driver::{Driver, Site};
use crate::scenario::faults::outage::{Outages, focus, partition};

#[derive(Debug)]
pub(crate) struct Victim {
    pub(crate) outages: Outages,
    /// Any server of the cluster.
    pub(crate) target: NodeId,
    /// The first variants are one long outage of each of the first [`WAYS`]. The seed draws the others.
    pub(crate) variant: u64,
    pub(crate) has_long_outages: bool,
}

#[derive(Clone, Copy, Debug)]
enum Way {
    Kill,
    Partition,
    Shutdown,
    PowerCut,
    Pause,
    DiskHang,
}

impl Victim {
    pub(super) async fn run(&self, driver: &Driver) -> Option<()> {
        let (schedule, duration) = (driver.decider(Site::Schedule), driver.duration);
        let servers = self.outages.limits.cluster_of(&driver.cluster, self.target)?;
        let allowed = WAYS.into_iter().filter(|(_, family)| self.outages.families.contains(family));
        let ways: Vec<Way> = allowed.map(|(way, _)| way).collect();
        let planned = usize::try_from(self.variant).ok().filter(|it| *it < PLANNED.min(ways.len()));
        let way = *ways.get(planned.or(schedule.seeded_index(ways.len()))?)?;
        // A pool that leaks one connection in each outage needs many brief ones.
        let is_long = self.has_long_outages && (planned.is_some() || schedule.seeded_index(4)? > 0);
        let times = if is_long { duration / 8 * 3..duration / 4 * 3 } else { BRIEF };
        let mut due = Duration::ZERO;
        for section in 1..=if is_long { 1 } else { BRIEF_COUNT } {
            due += schedule.seeded(&(duration / 16..duration / 5))?;
            if due >= driver.now()? && driver.begins_fault(section, due).await? {
                self.hit(driver, way, &servers, &times).await;
            }
        }
        Some(())
    }

    async fn hit(&self, driver: &Driver, way: Way, servers: &[usize], times: &Range<Duration>) -> Option<()> {
        let (cluster, outages, decider) = (&driver.cluster, &self.outages, &driver.decider(Site::Outage));
        let first = focus(decider, servers, None)?;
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
        if self.has_long_outages && servers.len() > 1 && decider.index(3)? > 0 {
            return Some(servers.to_vec());
        }
        self.outages.limits.victims(decider.cluster(), first, false)
    }
}

/// Each as often as it is drawn.
const WAYS: [(Way, FaultFamily); 9] = [
    (Way::Kill, FaultFamily::Crash),
    (Way::Partition, FaultFamily::Partition),
    (Way::Shutdown, FaultFamily::GracefulReboot),
    (Way::Pause, FaultFamily::Pause),
    (Way::Kill, FaultFamily::Crash),
    (Way::Partition, FaultFamily::Partition),
    (Way::PowerCut, FaultFamily::Crash),
    (Way::PowerCut, FaultFamily::Crash),
    (Way::DiskHang, FaultFamily::DiskStall),
];
const PLANNED: usize = 2;
/// Within the default times of all faults of a swarm.
const BRIEF: Range<Duration> = Duration::from_millis(100)..Duration::from_secs(3);
const BRIEF_COUNT: u64 = 8;
const WAIT_MAX: Duration = Duration::from_secs(1);
