//! A server that boots from an older copy of its disk, as after the restore of a backup.

use std::time::Duration;

use crate::kernel::NodeId;
use crate::kernel::fault_log::FaultFamily;
use crate::kernel::fault_log::incident::Happened;
use crate::net::Partition;
use crate::random::choice::Chance;
use crate::scenario::faults::apply::{Fault, apply};
use crate::scenario::faults::attrition::Limits;
use crate::scenario::faults::decider::Decider;
use crate::scenario::faults::driver::{Driver, Site};
use crate::world::enter;

/// The strategy of a Rust test. The operator of a Compose file calls [`roll_back`] itself.
#[derive(Debug)]
pub(crate) struct OldDisk {
    pub(crate) limits: Limits,
    pub(crate) target: NodeId,
    pub(crate) may_partition: bool,
}

impl OldDisk {
    pub(super) async fn run(&self, driver: &Driver) -> Option<()> {
        let index = driver.cluster.index_of_node(self.target)?;
        let due = driver.decider(Site::Schedule).seeded(&(driver.duration / 16..driver.duration / 3))?;
        (driver.begins_fault(1, due).await? && self.limits.allows_outage(&driver.cluster, index))
            .then_some(())?;
        roll_back(&driver.decider(Site::Outage), index, driver.duration / 6, self.may_partition).await
    }
}

/// Copies the disk of a server, lets it work for `time`, and boots it from the copy.
///
/// If the run `may_partition`, a minority mostly misses that work, and then meets the server while the others are cut off.
/// Together, they are a majority that lacks confirmed writes.
pub(crate) async fn roll_back(
    decider: &Decider<'_>,
    index: usize,
    time: Duration,
    may_partition: bool,
) -> Option<()> {
    let cluster = decider.cluster();
    let (id, node, name) = (cluster.world()?.shared.id, cluster.node(index), &cluster.peer(index).name);
    let others = (0..cluster.len()).filter(|it| *it != index && cluster.are_alike(*it, index));
    let mut others: Vec<NodeId> = others.map(|it| cluster.node(it)).collect();
    let first = decider.index(others.len())?;
    others.rotate_left(first);
    let has_partitions = may_partition && others.len() > 1 && decider.happens(Chance::one_in(3, 4))?;
    let (lagging, current) =
        if has_partitions { others.split_at(others.len().div_ceil(2)) } else { (&[][..], &[][..]) };
    let cut_off = async |side: &[NodeId]| {
        if !side.is_empty() {
            apply(cluster, Fault::Partition(&Partition::Side(side.to_vec()), Some(time))).await?;
        }
        cluster.faults_go_on_after(time).await.then_some(())
    };
    let narrate = |text| enter(id, |core| core.kernel.incident(Some(node), || Happened::Operated(text)));
    let copy = enter(id, |core| core.disks.image(node));
    narrate(format!("the files of {name} are copied"));
    cut_off(lagging).await.filter(|()| !cluster.refuses_faults())?;
    // A restore must stop its server, even in a test without crashes.
    let family = enter(id, |core| core.kernel.allows(FaultFamily::Crash)).then_some(FaultFamily::Crash);
    cluster.end_process(index, family);
    enter(id, |core| core.disks.roll_back(&mut core.kernel, node, &copy));
    narrate(format!("the files of {name} are replaced with that copy"));
    cluster.bring_up(index);
    cut_off(current).await
}
