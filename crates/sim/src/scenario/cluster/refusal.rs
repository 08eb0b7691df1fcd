//! A server of a Rust test that refuses an old copy of its disk.

use std::time::Duration;

use samestep_provider_traits::TimeProvider;

use super::Cluster;
use crate::kernel::fault_log::incident::Happened;
use crate::providers::SimTimeProvider;
use crate::world::enter;

impl Cluster {
    /// Handles a server that has ended with an error on an old disk. It may refuse that, and gets its newest disk back.
    pub(super) fn handle_refusal(&self, index: usize, error: &str) {
        let Some(world) = self.world() else { return };
        self.end_process(index, None);
        let (node, name) = (self.node(index), &self.peer(index).name);
        enter(world.shared.id, |core| {
            core.disks.repair(&mut core.kernel, node);
            core.kernel.incident(Some(node), || {
                Happened::Operated(format!("{name} fails ({error}), so it gets its own files back"))
            });
        });
        let (cluster, time) = (self.clone(), SimTimeProvider::new(&world));
        drop(world.spawn(None, "restart after a repair", async move {
            time.sleep(REPAIR_TIME).await;
            cluster.bring_up(index);
        }));
    }
}

const REPAIR_TIME: Duration = Duration::from_millis(500);
