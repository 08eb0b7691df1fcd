//! One crash at a given disk call, for a search that tries all of them. The enumeration follows ALICE (Pillai and
//! others, 2014) and CrashMonkey (Mohan and others, 2018).

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use samestep_provider_traits::workload::Role;
use samestep_provider_traits::{JoinHandle, TimeProvider};

use crate::disk::CrashKind;
use crate::kernel::NodeId;
use crate::providers::SimTimeProvider;
use crate::random::choice::{ChoiceFamily, Choices, Tape, branch_key};
use crate::random::setup_sites::{CRASH_CALL, CRASH_KIND, key};
use crate::scenario::cluster::Cluster;
use crate::scenario::faults::apply::{Fault, apply};
use crate::world::{SimJoinHandle, SimWorld, enter};

/// A crash of a server at one of its disk calls.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CrashPoint {
    /// The number of the call among those of all servers, from 1. After the last call, all servers crash at the end of
    /// the workload. 0 means no crash.
    pub(crate) call: u64,
    /// An index in [`KINDS`]. The numbers after those select the enumerated states of the disk.
    pub(crate) kind: u64,
}

impl CrashPoint {
    /// The crash point that the tape of a run selects.
    pub(crate) fn given(choices: &mut Choices) -> Self {
        let [call, kind] = [CRASH_CALL, CRASH_KIND].map(|site| choices.given(ChoiceFamily::Setup, site));
        Self { call, kind }
    }

    /// The tape that adds this crash to the run of a seed.
    pub(crate) fn tape(self) -> Tape {
        Tape::from([(key(CRASH_CALL), self.call), (key(CRASH_KIND), self.kind), (branch_key(0), 0)])
    }

    /// Starts to count the disk calls of servers. Returns the task that waits for the crash point, if there is one.
    pub(crate) fn start(self, world: &SimWorld, cluster: &Cluster) -> Option<SimJoinHandle<()>> {
        let servers = (0..cluster.len()).filter(|index| cluster.peer(*index).role == Role::Server);
        let id = world.shared.id;
        enter(id, |core| {
            let points = &mut core.kernel.triggers.crash_points;
            (points.servers, points.wanted) = (servers.map(|index| cluster.node(index)).collect(), self.call);
        });
        let hit = poll_fn(move |cx| {
            let waker = cx.waker().clone();
            enter(id, |core| {
                let before = core.kernel.triggers.crash_points.waker.replace(waker);
                core.kernel.discard(before);
                core.kernel.triggers.crash_points.hit.map_or(Poll::Pending, Poll::Ready)
            })
        });
        let cluster = cluster.clone();
        let crash = async move { self.crash(&cluster, &[hit.await]).await };
        (self.call > 0).then(|| world.spawn(None, "crash point", crash))
    }

    /// Stops counting at the end of the workload. If the run has a crash, waits until the servers have recovered.
    pub(crate) async fn finish(self, cluster: &Cluster, task: Option<SimJoinHandle<()>>) {
        let Some(id) = cluster.world().map(|world| world.shared.id) else { return };
        let (servers, hit) = enter(id, |core| {
            let points = &mut core.kernel.triggers.crash_points;
            (std::mem::take(&mut points.servers), points.hit)
        });
        match (task, hit) {
            (None, _) => {}
            (Some(task), Some(_)) => _ = task.await,
            (Some(task), None) => {
                task.abort();
                self.crash(cluster, &servers).await;
            }
        }
    }

    async fn crash(self, cluster: &Cluster, nodes: &[NodeId]) {
        let Some(time) = cluster.world().as_ref().map(SimTimeProvider::new) else { return };
        let kind = usize::try_from(self.kind).unwrap_or(0);
        if let Some((state, world)) = kind.checked_sub(KINDS.len()).zip(cluster.world()) {
            enter(world.shared.id, |core| {
                let is_last = core.kernel.triggers.crash_points.hit.is_none();
                let counts = nodes
                    .iter()
                    .map(|node| core.disks.plan_next_crash(&mut core.kernel, *node, state, is_last));
                core.kernel.triggers.crash_points.state_count = counts.max().unwrap_or(0);
            });
        }
        let indices: Vec<usize> = nodes.iter().filter_map(|node| cluster.index_of_node(*node)).collect();
        let Some(undo) = apply(cluster, Fault::Crash(&indices, KINDS.get(kind).copied())).await else {
            return;
        };
        time.sleep(DOWN_TIME).await;
        undo.now(cluster);
        time.sleep(RECOVERY_TIME).await;
    }
}

/// The effects that each crash point is tried with, before its enumerated states.
pub(crate) const KINDS: [CrashKind; 3] = [CrashKind::LosesAll, CrashKind::Clean, CrashKind::Mixed];
const DOWN_TIME: Duration = Duration::from_millis(1);
/// The run continues at least this long after the boot, so that the checks in the server's recovery run.
pub(crate) const RECOVERY_TIME: Duration = Duration::from_secs(5);
