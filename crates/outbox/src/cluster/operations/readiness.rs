//! Whether a node can serve calls, and otherwise why not.

use std::time::Duration;

use openraft::LogIdOptionExt;

use crate::cluster::eligibility::Eligibility;
#[cfg(feature = "cli")]
use crate::cluster::protocol::link::Link;
use crate::cluster::reach::describe_failure;
use crate::cluster::{CONTACT_TIMEOUT, Node};

impl Node {
    /// Decides [`Metrics::has_quorum`](crate::Metrics::has_quorum). The error is a text for an operator.
    pub(crate) fn check_ready(&self) -> Result<(), String> {
        let (server, own) = (&self.server, self.id());
        let metrics = server.raft.metrics().borrow().clone();
        let members = metrics.membership_config.membership();
        let address = |id: u64| members.get_node(&id).map_or("", |node| &node.addr);
        let failure = |id: u64, time: Duration| {
            let cause = server.reach.failure(id, time)?;
            Some(describe_failure(id, address(id), &cause))
        };
        if server.has_heard() {
            if let Some(failure) = metrics.current_leader.and_then(|id| failure(id, CONTACT_TIMEOUT)) {
                return Err(format!(
                    "this node cannot reach the leader, {failure}; check that node's port and certificate, or stop it"
                ));
            }
            if !metrics.state.is_leader() {
                let checked = server.catch_up().check(metrics.last_applied.next_index());
                checked.map_err(|progress| format!("this node is catching up: {progress}"))?;
            }
            // A new leader announces a low commit index until its first entry is committed.
            let is_current = metrics.last_applied.is_some_and(|id| id.leader_id == metrics.vote.leader_id);
            return is_current.then_some(()).ok_or_else(|| "this node is catching up".into());
        }
        let failures: Vec<_> = members.voter_ids().filter_map(|id| failure(id, Duration::ZERO)).collect();
        let failures =
            if failures.is_empty() { String::new() } else { format!(" ({})", failures.join("; ")) };
        let is_leaving = members.get_joint_config().last().is_some_and(|new| !new.contains(&own))
            && !members.learner_ids().any(|id| id == own);
        Err(if members.nodes().next().is_none() {
            match (server.reach.missing_founder(), server.authenticator.identity.objection()) {
                (Some(failure), _) => {
                    format!("this node is no member yet, and waits for the founder {failure}")
                }
                (None, Some(objection)) => format!("this node is no member yet: {objection}"),
                (None, None) => {
                    "this node is no member yet: start all founders, or add it to the members".into()
                }
            }
        } else if is_leaving {
            "this node is removed from its cluster: stop it".into()
        } else if server.guard.eligibility() == Eligibility::Unchecked {
            format!("the directory may be an older copy, so this node waits for all other voters{failures}")
        } else if let Some(leader) = server.reach.leader() {
            format!(
                "node {leader} leads, but does not call this node at {}: check the port and the certificate, and \
                 whether this node was removed",
                address(own).escape_debug()
            )
        } else {
            format!("no leader with a majority is in contact{failures}")
        })
    }

    /// The reason for which member `id` has not answered this node's latest probe.
    #[cfg(feature = "cli")]
    pub(crate) fn failure(&self, id: u64) -> Option<String> {
        self.server.reach.failure(id, Duration::ZERO)
    }

    /// Probes node `id` at `address`, and describes the failure, if any.
    #[cfg(feature = "cli")]
    pub(crate) async fn probe_failure(&self, id: u64, address: &str) -> Option<String> {
        let link = Link::new(self.server.authenticator.clone(), id, address.into());
        link.probe().await.err().map(|error| describe_failure(id, address, &error.to_string()))
    }
}
