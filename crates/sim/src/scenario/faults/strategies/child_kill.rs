//! Kills child processes of one server, one at a time, as Linux does when memory runs out. The container stays up.

use std::time::Duration;

use crate::kernel::NodeId;
use crate::scenario::faults::apply::{Fault, apply};
use crate::scenario::faults::driver::{Driver, Site};

#[derive(Debug)]
pub(crate) struct ChildKill {
    pub(crate) target: NodeId,
}

impl ChildKill {
    pub(super) async fn run(&self, driver: &Driver) -> Option<()> {
        let (cluster, schedule) = (&driver.cluster, driver.decider(Site::Schedule));
        let index = cluster.index_of_node(self.target)?;
        let children =
            || driver.with_state(|core| core.programs.lasting_children(self.target, core.kernel.now));
        let mut due = Duration::ZERO;
        for section in 1..=KILLS[schedule.seeded_index(KILLS.len())?] {
            due += schedule.seeded(&(driver.duration / 16..driver.duration / 3))?;
            driver.sleep_until(due).await?;
            while children()?.is_empty() {
                driver.sleep_until(driver.now()? + POLL_TIME).await?;
            }
            if driver.begins_fault(section, due).await? {
                let children = children()?;
                let child = children[driver.decider(Site::Outage).index(children.len())?];
                apply(cluster, Fault::KillChild(index, child)).await?;
            }
        }
        Some(())
    }
}

/// The numbers of kills in a run. A later one can restart the server, and so hide the effect of the first.
const KILLS: [u64; 3] = [1, 2, 4];
const POLL_TIME: Duration = Duration::from_millis(100);
