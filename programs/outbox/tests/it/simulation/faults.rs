//! Slow links and full disks.

use std::rc::Rc;
use std::time::Duration;

use samestep_provider_traits::StorageProvider;
use samestep_sim::{FaultContext, NodeId, StorageConfiguration, assert_reachable};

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
