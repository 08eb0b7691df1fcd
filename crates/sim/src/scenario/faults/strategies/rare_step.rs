//! A crash right after a sequence of disk calls that the run without faults has shown.

use std::time::Duration;

use crate::disk::CrashKind::{Clean, LosesAll, Mixed, Torn};
use crate::kernel::NodeId;
use crate::kernel::trace::DiskOperation;
use crate::kernel::triggers::{Arming, DiskCalls};
use crate::scenario::faults::driver::{Driver, Site};
use crate::scenario::faults::outage::Outages;

#[derive(Debug)]
pub(crate) struct RareStep {
    pub(crate) outages: Outages,
    /// Any server of the cluster.
    pub(crate) target: NodeId,
    /// See [`Self::variant`].
    pub(crate) variant: u64,
}

impl RareStep {
    /// Each round begins with another kind of crash.
    pub(crate) const ROUNDS: u64 = 4;

    pub(crate) fn variant(calls: DiskCalls, round: u64) -> u64 {
        u64::from(calls.0) * Self::ROUNDS + round % Self::ROUNDS
    }

    pub(super) async fn run(&self, driver: &Driver) -> Option<()> {
        let (cluster, calls) = (&driver.cluster, DiskCalls((self.variant / Self::ROUNDS).try_into().ok()?));
        let servers = self.outages.limits.cluster_of(cluster, self.target)?;
        // A sync has made a part of the step durable. Without one, only a partial loss leaves a new state.
        let is_synced = calls.ends_with(&[DiskOperation::Sync, DiskOperation::SyncDir]);
        let mut kinds =
            if is_synced { [LosesAll, Mixed, Clean, Torn] } else { [Mixed, Clean, Torn, LosesAll] };
        kinds.rotate_left(usize::try_from(self.variant % Self::ROUNDS).ok()?);
        for (section, kind) in (1..).zip(kinds) {
            let index = loop {
                let fired = driver.next_event(Arming::Calls(calls), driver.duration).await?;
                if let Some(index) = cluster.index_of_node(fired.node).filter(|it| servers.contains(it)) {
                    break index;
                }
            };
            driver.next_event(Arming::NextCall(cluster.node(index)), driver.now()? + CALL_TIME_MAX).await;
            if driver.begins_fault(section, Duration::ZERO).await?
                && let Some(victims) = self.outages.limits.victims(cluster, index, false)
            {
                self.outages
                    .crash(&driver.decider(Site::Outage), &[kind], &victims, &self.outages.short_downtime())
                    .await?;
            }
        }
        Some(())
    }
}

/// After this time, the last call has ended, even if no other follows.
const CALL_TIME_MAX: Duration = Duration::from_millis(100);
