//! Changes of the membership.
//!
//! A membership takes effect when it is appended, and only its own majority can replace it. So the leader appends none
//! whose majority does not answer.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::{BasicNode, ChangeMembers};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::cluster::forwarder::Forwarder;
use crate::cluster::protocol::authenticator::is_rejection;
use crate::cluster::protocol::link::Link;
use crate::cluster::protocol::types::{Call, Reply};
use crate::cluster::server::Server;
use crate::cluster::{CALL_TIMEOUT, MEMBERS_MAX, Members, Node};
use crate::error::Error;
use crate::store::Store;

impl Node {
    pub(crate) async fn set_members(&self, members: Members) -> Result<(), Error> {
        Error::check_range("the number of members", members.len() as u64, 1, MEMBERS_MAX)?;
        let mut forwarder = Forwarder::new(self.server.clone());
        let mut silent_since = None;
        for attempt in 1_u64.. {
            match forwarder.call(Call::SetMembers(members.clone())).await {
                Some(Reply::Done) => break,
                Some(Reply::Silent(nodes)) => {
                    if silent_since.get_or_insert_with(Instant::now).elapsed() > CALL_TIMEOUT {
                        return Err(Error::Unreachable { nodes });
                    }
                }
                _ => silent_since = None,
            }
            self.server.authenticator.store.call(Store::check_usable).await?;
            if attempt.is_multiple_of(50) {
                tracing::info!(?members, "waiting for a leader, or for new members to copy the backlog");
            }
            sleep(Duration::from_millis(200)).await;
        }
        Ok(())
    }
}

impl Server {
    /// Takes the next step towards `members`: adds new nodes as learners, waits until they have caught up, and lets
    /// them vote.
    pub(in crate::cluster) async fn set_members(&self, members: Members) -> Option<Reply> {
        let metrics = self.raft.metrics().borrow().clone();
        let (current, replication) = (metrics.membership_config.membership(), metrics.replication?);
        // A new node takes the identity from its first call.
        self.authenticator.identity.view().cluster.has_identity().then_some(())?;
        let is_voter = |id: &u64| current.voter_ids().any(|voter| voter == *id);
        let nodes: BTreeMap<_, _> =
            members.into_iter().map(|(id, address)| (id, BasicNode::new(address))).collect();
        let changed: Vec<_> = nodes.iter().filter(|(id, node)| current.get_node(id) != Some(node)).collect();
        if !changed.is_empty() {
            if let Some(refused) = self.refused_among(changed, is_voter).await {
                return Some(Reply::Silent(refused));
            }
            self.raft.change_membership(ChangeMembers::SetNodes(nodes), true).await.ok()?;
            return None;
        }
        // A learner that matches a later entry than its own addition has the backlog.
        let added = *metrics.membership_config.log_id();
        let is_ready =
            |id: &u64| is_voter(id) || replication.get(id).is_some_and(|matched| *matched >= added);
        nodes.keys().all(is_ready).then_some(())?;
        let voters: BTreeSet<_> = nodes.into_keys().collect();
        if let Some(silent) = self.missing_majority(&voters).await {
            // If the present members have no majority either, the list is not at fault.
            return self.has_contact().then_some(Reply::Silent(silent));
        }
        let learners: BTreeSet<_> = current.learner_ids().filter(|id| !voters.contains(id)).collect();
        if !learners.is_empty() {
            self.raft.change_membership(ChangeMembers::RemoveNodes(learners), false).await.ok()?;
        }
        self.raft.change_membership(voters, false).await.ok().map(|_| Reply::Done)
    }

    /// The ids of the `nodes` that must not get their address: voters that do not answer there, and nodes of other clusters.
    /// A new node may start later.
    async fn refused_among(
        &self,
        nodes: Vec<(&u64, &BasicNode)>,
        is_voter: impl Fn(&u64) -> bool,
    ) -> Option<Vec<u64>> {
        let probe = |(&id, node): (&u64, &BasicNode)| {
            let link = Link::new(self.authenticator.clone(), id, node.addr.clone());
            async move { (id, link.probe().await) }
        };
        let (mut probes, mut refused) = (nodes.into_iter().map(probe).collect::<JoinSet<_>>(), Vec::new());
        while let Some(Ok((id, outcome))) = probes.join_next().await {
            if outcome.is_err_and(|error| is_voter(&id) || is_rejection(&error)) {
                refused.push(id);
            }
        }
        refused.sort_unstable();
        Some(refused).filter(|refused| !refused.is_empty())
    }

    /// Waits until a majority of `voters` has acknowledged a heartbeat. Otherwise returns those that have not.
    async fn missing_majority(&self, voters: &BTreeSet<u64>) -> Option<Vec<u64>> {
        // A reply that is in flight may come from a node that has stopped since.
        let start = Instant::now() + Duration::from_millis(100);
        loop {
            sleep(Duration::from_millis(50)).await;
            let is_silent =
                |id: &u64| *id != self.authenticator.id && self.followers.heard(*id) < Some(start);
            let silent: Vec<_> = voters.iter().copied().filter(is_silent).collect();
            if 2 * silent.len() < voters.len() {
                return None;
            }
            if start.elapsed() > HEARTBEAT_WAIT {
                return Some(silent);
            }
        }
    }
}

const HEARTBEAT_WAIT: Duration = Duration::from_secs(1);
