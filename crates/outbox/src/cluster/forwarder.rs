//! Makes calls on whichever node leads.

use openraft::Vote;

use super::protocol::link::Link;
use super::protocol::types::{Call, Reply};
use super::server::Server;

pub(super) struct Forwarder {
    server: Server,
    link: Option<(u64, String, Link)>,
}

impl Forwarder {
    pub(super) fn new(server: Server) -> Self {
        Self { server, link: None }
    }

    /// Returns the leader's reply, unless the call fails or another node leads by then.
    pub(super) async fn call(&mut self, call: Call) -> Option<Reply> {
        let (id, address) = {
            let metrics = self.server.raft.metrics();
            let metrics = metrics.borrow();
            let id = metrics.current_leader?;
            (id, metrics.membership_config.membership().get_node(&id)?.addr.clone())
        };
        if id == self.server.authenticator.id {
            return self.server.answer(call).await;
        }
        self.link.take_if(|(old_id, old_address, _)| (*old_id, &*old_address) != (id, &address));
        let connect = || (id, address.clone(), Link::new(self.server.authenticator.clone(), id, address));
        let link = &self.link.get_or_insert_with(connect).2;
        let mut metrics = self.server.raft.server_metrics();
        tokio::select! {
            biased;
            reply = link.call(call) => reply.ok(),
            _ = metrics.wait_for(|metrics| metrics.current_leader.is_some_and(|leader| leader != id)) => None,
        }
    }

    /// This node's vote, which names the leader and its term.
    pub(super) fn vote(&self) -> Vote<u64> {
        self.server.raft.server_metrics().borrow().vote
    }

    pub(super) async fn wait_for_election(&self, old: Vote<u64>) {
        let mut metrics = self.server.raft.server_metrics();
        let _raft_may_have_stopped = metrics.wait_for(|metrics| metrics.vote != old).await.is_ok();
    }
}
