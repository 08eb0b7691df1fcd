//! Connections that are reset, or stall, at a send, while all servers live on. Or one server that dies in a write.
//!
//! A request is in flight for a millisecond, so a fault at a random time seldom loses a reply or cuts one in half.

use std::time::Duration;

use crate::kernel::triggers::Arming;
use crate::net::{Cut, SendFaults};
use crate::scenario::faults::apply::{Fault, apply};
use crate::scenario::faults::driver::{Driver, Site};

#[derive(Debug)]
pub(crate) struct Sends(pub(crate) Cut);

impl Sends {
    pub(super) async fn run(&self, driver: &Driver) -> Option<()> {
        // Each boot is expensive.
        let means = if matches!(self.0, Cut::Kill(_)) { &MEANS[..1] } else { &MEANS };
        let mean = means[driver.decider(Site::Schedule).seeded_index(means.len())?];
        driver.with_state(|core| {
            core.network.send_faults =
                Some(SendFaults::new(core.kernel.now, driver.duration, mean, self.0).into());
        })?;
        // If shrinking removes a fault, the later sections keep theirs.
        for section in 1..=SECTIONS {
            driver.begin_section(section.into())?;
            // The last section lasts until faults are healed.
            let end =
                if section < SECTIONS { driver.duration / SECTIONS * section } else { driver.duration * 2 };
            while let Some(fired) = driver.next_event(Arming::Reported, end).await {
                let (cluster, index) = (driver.cluster.clone(), driver.cluster.index_of_node(fired.node)?);
                let undo = apply(&cluster, Fault::Kill(index)).await?;
                // This task must not miss a report, even if something else boots the server first.
                drop(cluster.world()?.spawn(
                    None,
                    "boot",
                    async move { undo.after(&cluster, DOWNTIME).await },
                ));
            }
        }
        Some(())
    }
}

impl Driver {
    /// Resets a connection at one of the first sends after each stop signal and each outage of these `servers`.
    pub(super) fn cut_recoveries(&self, servers: &[usize]) -> Option<()> {
        let servers = servers.iter().map(|index| self.cluster.node(*index)).collect();
        self.with_state(|core| core.network.send_faults = Some(SendFaults::in_recoveries(servers).into()))
    }
}

/// The mean numbers of faults in a run.
const MEANS: [u32; 3] = [4, 10, 16];
const DOWNTIME: Duration = Duration::from_millis(100);
const SECTIONS: u32 = 16;
