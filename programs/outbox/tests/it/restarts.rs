//! The log store of `samestep-wal` under nodes of openraft that restart.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use openraft::error::{InstallSnapshotError, RPCError, RaftError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use openraft::{BasicNode, Raft, RaftNetwork, RaftNetworkFactory};
use samestep_wal::{LogId, OpenraftStore, Options};
use tokio::time::sleep;

use crate::log_store::{Machine, Types};
use crate::site::{block_on, simulate};

#[derive(Clone, Default)]
struct Network {
    nodes: Arc<Mutex<BTreeMap<u64, Raft<Types>>>>,
    /// Leaders below this term can send only heartbeats.
    entries_from_term: Arc<AtomicU64>,
}

struct Link(Network, u64);

type Sent<T, E = RaftError<u64>> = Result<T, RPCError<u64, BasicNode, E>>;

#[test]
fn a_restarted_leader_serves_no_stale_read() {
    async fn restart(count: u64) {
        let network = Network::default();
        for id in 2..=count {
            network.start(id, Machine::default()).await;
        }
        let (leader, store) = network.start(1, Machine::default()).await;
        let members: BTreeMap<_, _> = (1..=count).map(|id| (id, BasicNode::default())).collect();
        leader.initialize(members).await.unwrap();
        leader.wait(None).current_leader(1, "the election").await.unwrap();
        // Only the state after the first write is durable.
        let first = leader.client_write("old".into()).await.unwrap().log_id;
        let mut machine = Machine::default();
        machine.meta.last_log_id = Some(first);
        machine.meta.last_membership = (*leader.metrics().borrow().membership_config).clone();
        let confirmed = leader.client_write("new".into()).await.unwrap().log_id;
        leader.shutdown().await.unwrap();
        store.wal().clone().close().await.unwrap();

        network.entries_from_term.store(confirmed.leader_id.term + 1, Ordering::Relaxed);
        let (node, _) = network.start(1, machine).await;
        while node.ensure_linearizable().await.is_err() {
            sleep(Duration::from_secs(1)).await;
            node.trigger().elect().await.unwrap();
            sleep(Duration::from_millis(100)).await;
        }
        let applied = node.metrics().borrow().last_applied;
        assert!(applied >= Some(confirmed), "a read sees {applied:?}, although {confirmed} was confirmed");
    }
    simulate(|| block_on(restart(3)));
    simulate(|| block_on(restart(1)));
}

impl Network {
    async fn start(&self, id: u64, machine: Machine) -> (Raft<Types>, OpenraftStore<Types>) {
        let options = Options::default().new_log_id(LogId::new([1; 16])).segment_bytes(8 << 10);
        let store = OpenraftStore::open(id.to_string(), options).await.unwrap();
        let config = Arc::new(openraft::Config { enable_elect: false, ..openraft::Config::default() });
        let raft = Raft::new(id, config, self.clone(), store.clone(), machine).await.unwrap();
        self.nodes.lock().unwrap().insert(id, raft.clone());
        (raft, store)
    }
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Link;

    async fn new_client(&mut self, target: u64, _: &BasicNode) -> Link {
        Link(self.clone(), target)
    }
}

impl Link {
    fn peer(&self) -> Raft<Types> {
        self.0.nodes.lock().unwrap()[&self.1].clone()
    }
}

impl RaftNetwork<Types> for Link {
    async fn append_entries(
        &mut self,
        call: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Sent<AppendEntriesResponse<u64>> {
        let is_old = call.vote.leader_id.term < self.0.entries_from_term.load(Ordering::Relaxed);
        if is_old && !call.entries.is_empty() {
            return Err(unreachable_peer());
        }
        self.peer().append_entries(call).await.map_err(|_| unreachable_peer())
    }

    async fn vote(&mut self, call: VoteRequest<u64>, _: RPCOption) -> Sent<VoteResponse<u64>> {
        self.peer().vote(call).await.map_err(|_| unreachable_peer())
    }

    async fn install_snapshot(
        &mut self,
        call: InstallSnapshotRequest<Types>,
        _: RPCOption,
    ) -> Sent<InstallSnapshotResponse<u64>, RaftError<u64, InstallSnapshotError>> {
        self.peer().install_snapshot(call).await.map_err(|_| unreachable_peer())
    }
}

fn unreachable_peer<E: std::error::Error>() -> RPCError<u64, BasicNode, E> {
    Unreachable::new(&io::Error::other("the message is lost")).into()
}
