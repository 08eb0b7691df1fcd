//! Slow links, and small or full disks.

use std::rc::Rc;
use std::time::Duration;

use samestep_provider_traits::StorageProvider;
use samestep_sim::{FaultContext, NodeId, StorageConfiguration, assert_reachable};

use super::machine::{BACKLOG_BYTES_MAX, SEGMENT_BYTES};
use super::{Outcome, Shared};

/// Limits the bandwidth between the servers. The limit outlasts the other faults, so the cluster must work with it.
pub(super) async fn slow_links(faults: FaultContext) -> Outcome {
    let (servers, network) = (servers(&faults), faults.world().network());
    for from in &servers {
        for to in servers.iter().filter(|to| *to != from) {
            network.set_bandwidth(*from, *to, (128 + faults.pick(128)) << 10);
        }
    }
    assert_reachable!("the links are slow");
    Ok(())
}

/// Leaves each outbox the backlog's limit and ten segments. The operator's chores get more.
pub(super) async fn documented_disks(faults: FaultContext, shared: Rc<Shared>) -> Outcome {
    let (world, roomy) = (faults.world(), StorageConfiguration::default());
    let mut capacities = vec![None; shared.machines.len()];
    loop {
        // The faults end with this task, and then no chore could get its space.
        let has_ended = !faults.sleep(Duration::from_millis(20)).await;
        for node in world.nodes() {
            let Some(machine) = shared.machine_of(&world.node_name(node)) else { continue };
            let other_bytes = shared.machines[machine].borrow().other_bytes.filter(|_| !has_ended);
            let capacity = other_bytes.map(|bytes| bytes + BACKLOG_BYTES_MAX + 10 * SEGMENT_BYTES);
            if std::mem::replace(&mut capacities[machine], capacity) != capacity {
                let capacity_bytes = capacity.unwrap_or(roomy.capacity_bytes);
                world.configure_storage(node, &StorageConfiguration { capacity_bytes, ..roomy.clone() });
            }
        }
        if has_ended {
            return Ok(());
        }
    }
}

/// Leaves one disk after another almost no space, for some seconds.
pub(super) async fn full_disks(faults: FaultContext, shared: Rc<Shared>) -> Outcome {
    let servers = servers(&faults);
    while faults.sleep(Duration::from_millis(faults.pick(8000))).await {
        let node = servers[usize::try_from(faults.pick(servers.len() as u64))?];
        if !shared.is_set_up.get() || !faults.world().is_up(node) {
            continue;
        }
        let space = faults.world().providers(node).storage().space();
        let space = faults.world().spawn(Some(node), "df", space);
        let Ok(Ok(space)) = space.await else { continue };
        // The faults may have ended meanwhile.
        if faults.sleep(Duration::ZERO).await {
            let capacity_bytes = space.total - space.available + faults.pick(8) * faults.pick(12 << 10);
            let roomy = StorageConfiguration::default();
            faults.world().configure_storage(node, &StorageConfiguration { capacity_bytes, ..roomy.clone() });
            faults.sleep(Duration::from_millis(faults.pick(10_000))).await;
            faults.world().configure_storage(node, &roomy);
        }
    }
    Ok(())
}

fn servers(faults: &FaultContext) -> Vec<NodeId> {
    let world = faults.world();
    world.nodes().into_iter().filter(|node| world.node_name(*node).starts_with("outbox-")).collect()
}
