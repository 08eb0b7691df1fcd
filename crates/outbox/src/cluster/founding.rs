//! Writes the first entry of a new cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use openraft::BasicNode;
use tokio::time::sleep;

use super::Members;
use super::eligibility::{PROBE_INTERVAL, is_founding};
use super::protocol::link::Link;
use super::server::Server;

impl Server {
    /// Makes `founders` the members, unless the node has a log. A failure stops the node.
    pub(super) async fn found(&self, founders: Members) {
        if self.raft.is_initialized().await == Ok(false) {
            if founders.len() == 1 {
                // It needs no vote. If it was emptied after its cluster grew, the others must get the time to stop it.
                sleep(3 * PROBE_INTERVAL).await;
            }
            let founders: BTreeMap<_, _> =
                founders.into_iter().map(|(id, address)| (id, BasicNode::new(address))).collect();
            let _may_have_a_log_by_now = self.raft.initialize(founders).await;
        }
    }

    /// Like [`Self::found`], once each other founder has answered that it knows no cluster.
    pub(super) async fn found_together(self, founders: Members) {
        for (&id, address) in founders.iter().filter(|(id, _)| **id != self.authenticator.id) {
            let link = Link::new(self.authenticator.clone(), id, address.clone());
            for attempt in 1_u64.. {
                if self.raft.is_initialized().await != Ok(false) {
                    return;
                }
                match link.probe().await {
                    Some(answer) if is_founding(answer.last_log_id) => break,
                    // If this node is a member of that cluster, its leader will call.
                    Some(_) => return,
                    None if attempt % 50 == 10 => {
                        tracing::info!(peer = id, ?address, "a new cluster waits for all its founders");
                    }
                    None => {}
                }
                sleep(RETRY_INTERVAL).await;
            }
        }
        self.found(founders).await;
    }
}

const RETRY_INTERVAL: Duration = Duration::from_millis(200);
