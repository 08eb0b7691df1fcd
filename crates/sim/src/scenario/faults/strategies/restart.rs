//! Rolling restarts of one cluster, as in a deployment, while all other servers live on.

use crate::kernel::NodeId;
use crate::scenario::faults::driver::{Driver, Site};
use crate::scenario::faults::outage::Outages;

#[derive(Debug)]
pub(crate) struct Restart {
    pub(crate) outages: Outages,
    /// Any server of the cluster.
    pub(crate) target: NodeId,
    pub(crate) cuts_recovery: bool,
}

impl Restart {
    pub(super) async fn run(&self, driver: &Driver) -> Option<()> {
        let servers = self.outages.limits.cluster_of(&driver.cluster, self.target)?;
        if self.cuts_recovery {
            driver.cut_recoveries(&servers)?;
        }
        let period = driver.duration / ROUNDS;
        for round in 0..ROUNDS {
            let due = period * round + driver.decider(Site::Schedule).seeded(&(period / 8..period / 2))?;
            if due >= driver.now()? && driver.begins_fault((round + 1).into(), due).await? {
                self.outages.restart_each(&driver.decider(Site::Outage), &servers).await?;
            }
        }
        Some(())
    }
}

const ROUNDS: u32 = 2;
