//! Crashes at the end of stalls.
//!
//! While one thread stalls between two updates, another can sync the first of them. The next sync repairs that state, so
//! only a crash before then shows it. A restart is expensive, so a stall ends in one only if its server has synced
//! meanwhile.

use std::time::Duration;

use crate::kernel::NodeId;
use crate::kernel::triggers::{Arming, Source, fault_site};
use crate::random::choice::ChoiceFamily;
use crate::scenario::cluster::Cluster;
use crate::scenario::faults::decider::Decider;
use crate::scenario::faults::driver::Driver;
use crate::scenario::faults::events::next_fired;
use crate::scenario::faults::outage::Outages;
use crate::world::enter;
use crate::world::nodes::code_sites::STALL_MAX;

impl Driver {
    pub(super) async fn crash_after_stalls(&self, outages: &Outages) -> Option<()> {
        self.with_state(|core| core.kernel.triggers.arm(Arming::Reported))?;
        let id = self.cluster.world()?.shared.id;
        loop {
            let fired = next_fired(id).await;
            let Source::Stall(stall) = fired.source else { continue };
            let task = follow_stall(self.cluster.clone(), outages.clone(), fired.node, stall);
            drop(self.cluster.world()?.spawn(None, "crash after a stall", task));
        }
    }
}

/// `stall` is its position among the faults at code sites.
async fn follow_stall(cluster: Cluster, outages: Outages, node: NodeId, stall: usize) -> Option<()> {
    let (id, boot) = cluster.world().map(|world| (world.shared.id, world.boot_count(node)))?;
    let syncs = || enter(id, |core| core.kernel.progress.sync_count(node));
    let before = syncs();
    cluster.faults_go_on_after(STALL_MAX + REPORT_TIME).await.then_some(())?;
    let is_due =
        syncs() > before && enter(id, |core| core.programs.sites.seen.faults[stall].calls_for_crash());
    let index =
        cluster.index_of_node(node).filter(|index| outages.limits.servers(&cluster).contains(index))?;
    if is_due && cluster.world()?.boot_count(node) == boot {
        outages.reboot(&Decider::new(&cluster, ChoiceFamily::Event, fault_site(node)), index, true).await;
    }
    Some(())
}

/// The time in which the thread reports a race. It is too short for a write and its sync.
const REPORT_TIME: Duration = Duration::from_micros(50);
