//! Gives a founded cluster its identity, through its Raft log.
//!
//! The identity is the serial of an empty proposal from a reserved node id. Earlier releases replicate such a proposal,
//! and keep its serial in their snapshots. So a cluster gets one identity at any point of a rolling upgrade.

use openraft::{BasicNode, RaftMetrics};

use crate::cluster::protocol::types::{NAMING_NODE, Proposal, Serial};
use crate::cluster::server::Server;
use crate::command::Issuer;
use crate::store;

impl Server {
    /// Proposes an identity whenever this node leads a cluster without one. Returns once the node knows the identity.
    pub(in crate::cluster) async fn name_cluster(self) {
        let mut metrics = self.raft.metrics();
        // A leader that has applied an entry of its own term has applied any identity of an earlier one.
        let is_established = |metrics: &RaftMetrics<u64, BasicNode>| {
            metrics.state.is_leader()
                && metrics.last_applied.is_some_and(|id| id.leader_id == metrics.vote.leader_id)
        };
        let has_identity = || self.authenticator.identity.view().cluster.has_identity();
        while !has_identity() && metrics.changed().await.is_ok() {
            let may_propose = is_established(&metrics.borrow());
            if may_propose
                && !has_identity()
                && let Ok(name) = store::random()
            {
                let proposal = Proposal {
                    node: NAMING_NODE,
                    serial: Serial::from_name(*name.as_bytes()),
                    issuer: Issuer { nonce: 0, backlog_bytes_max: 0 },
                    commands: Vec::new(),
                    witness: None,
                };
                let _fails_only_with_the_leadership = self.raft.client_write(proposal).await;
            }
        }
    }
}
