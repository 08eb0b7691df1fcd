//! Passes the leadership to another voter, without waiting for an election timeout.
//!
//! The leader stops accepting proposals, waits until a voter has its whole log, and asks that one to start an election.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::cluster::protocol::link::Link;
use crate::cluster::protocol::types::Call;
use crate::cluster::server::Server;
use crate::cluster::{MEMBERS_MAX, Node};
use crate::error::Error;

impl Node {
    pub(crate) async fn hand_over(&self) -> Result<(), Error> {
        let _pauses_proposals = self.server.handover.write().await;
        timeout(HANDOVER_TIMEOUT, self.server.hand_over()).await.unwrap_or_else(|_| {
            // A successor that cannot reach this node has still deposed it.
            let is_deposed = !self.server.raft.server_metrics().borrow().state.is_leader();
            (is_deposed && self.server.reach.leader().is_some()).then_some(()).ok_or(Error::Unavailable)
        })
    }
}

impl Server {
    async fn hand_over(&self) -> Result<(), Error> {
        let own = self.authenticator.id;
        let Some(successor) = self.await_successor().await? else { return Ok(()) };
        // Otherwise this node would compete with a successor that needs a second attempt. The guard undoes it.
        self.raft.runtime_config().elect(false);
        let mut metrics = self.raft.server_metrics();
        loop {
            let _repeated_below = successor.call(Call::Elect).await;
            let elected = metrics.wait_for(|metrics| metrics.current_leader.is_some_and(|id| id != own));
            if let Ok(outcome) = timeout(LEASE, elected).await {
                return outcome.map(drop).map_err(|_| Error::Unavailable);
            }
        }
    }

    /// Waits until another voter has the whole log. Returns `None` if this node does not lead.
    async fn await_successor(&self) -> Result<Option<Link>, Error> {
        let own = self.authenticator.id;
        loop {
            // A proposal that was accepted just before must reach the metrics.
            sleep(POLL_INTERVAL).await;
            let metrics = self.raft.metrics().borrow().clone();
            let Some(replication) = metrics.replication else { return Ok(None) };
            let membership = metrics.membership_config.membership();
            let other_count = membership.voter_ids().filter(|id| *id != own).take(1).count();
            Error::check_range("the number of other voters", other_count as u64, 1, MEMBERS_MAX - 1)?;
            let is_current = |id: &u64| {
                replication
                    .get(id)
                    .is_some_and(|matched| matched.map(|id| id.index) == metrics.last_log_index)
            };
            // The newest acknowledgement is the best sign that a node is still running.
            let successor = membership.voter_ids().filter(|id| *id != own).filter(is_current);
            if let Some(id) = successor.max_by_key(|id| self.followers.heard(*id))
                && let Some(node) = membership.get_node(&id)
            {
                let link = Link::new(self.authenticator.clone(), id, node.addr.clone());
                if let Ok(answer @ Ok(_)) = timeout(LEASE, link.probe()).await {
                    // After a restart of the successor, the latest periodic probe may have failed.
                    self.reach.note_probe(id, &node.addr, &answer);
                    return Ok(Some(link));
                }
            }
        }
    }
}

const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Followers refuse to vote for this long after they have heard from a leader. With five voters, a successor needs one
/// of them, so it wins at its second attempt. Other nodes start an election 750 ms later at the earliest.
const LEASE: Duration = Duration::from_millis(1400);
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(5);
