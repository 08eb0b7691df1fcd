//! Writes the first entry of a new cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use openraft::BasicNode;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::cluster::Members;
use crate::cluster::eligibility::is_founding;
use crate::cluster::protocol::link::Link;
use crate::cluster::reach::{PROBE_INTERVAL, describe_failure};
use crate::cluster::server::Server;

impl Server {
    /// Starts a new cluster, if this node is one of its `founders`. The wait for the others continues in `tasks`.
    pub(in crate::cluster) async fn start_founding(&self, founders: Members, tasks: &mut JoinSet<()>) {
        if !founders.contains_key(&self.authenticator.id) {
            return;
        }
        self.warn_of_other(&founders).await;
        if founders.len() > 1 {
            tasks.spawn(self.clone().found_together(founders));
        } else {
            self.found(founders).await;
        }
    }

    /// Makes `founders` the members, unless the node has a log. A failure stops the node.
    async fn found(&self, founders: Members) {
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

    /// Warns if the node belongs to a cluster that lacks some of `founders`. That happens if each of them is restored.
    async fn warn_of_other(&self, founders: &Members) {
        let members =
            self.raft.with_raft_state(|state| state.membership_state.effective().membership().clone());
        if let Ok(members) = members.await
            && members.nodes().next().is_some()
            && founders.keys().any(|id| members.get_node(id).is_none())
        {
            let members: Vec<_> = members.nodes().map(|(id, _)| id).collect();
            tracing::warn!(
                ?members,
                "the founders are ignored, because this node belongs to a cluster of others"
            );
        }
    }

    /// Like [`Self::found`], once each other founder has answered that it knows no cluster.
    async fn found_together(self, founders: Members) {
        for (&id, address) in founders.iter().filter(|(id, _)| **id != self.authenticator.id) {
            let link = Link::new(self.authenticator.clone(), id, address.clone());
            for attempt in 1_u64.. {
                if self.raft.is_initialized().await != Ok(false) {
                    return;
                }
                let outcome = link.probe().await;
                let failure =
                    outcome.as_ref().err().map(|error| describe_failure(id, address, &error.to_string()));
                self.reach.set_missing_founder(failure);
                match outcome {
                    Ok(answer) if is_founding(answer.last_log_id) => break,
                    // If this node is a member of that cluster, its leader will call.
                    Ok(_) => return,
                    Err(error) if attempt % 50 == 10 => {
                        tracing::info!(
                            peer = id,
                            ?address,
                            error = error.to_string(),
                            "a new cluster waits for all its founders"
                        );
                    }
                    Err(_) => {}
                }
                sleep(RETRY_INTERVAL).await;
            }
        }
        self.found(founders).await;
    }
}

const RETRY_INTERVAL: Duration = Duration::from_millis(200);
