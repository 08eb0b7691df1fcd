//! The connections that a server has tried in vain, and the ports that have had a listener.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::kernel::NodeId;
use crate::kernel::time::SimTime;

/// A node, and a TCP port. The port is `None` if the node had no address, because its container was not running.
pub(crate) type Endpoint = (NodeId, Option<u16>);

#[derive(Debug, Default)]
pub(crate) struct Refusals {
    /// For each caller, the last time at which each endpoint refused it.
    refused: BTreeMap<NodeId, BTreeMap<Endpoint, SimTime>>,
    /// The last time at which each endpoint began to accept connections.
    opened: BTreeMap<Endpoint, SimTime>,
}

impl Refusals {
    pub(crate) fn handle_refusal(&mut self, from: NodeId, to: Endpoint, now: SimTime) {
        self.refused.entry(from).or_default().insert(to, now);
    }

    pub(crate) fn handle_listen(&mut self, node: NodeId, port: u16, now: SimTime) {
        self.opened.extend([((node, Some(port)), now), ((node, None), now)]);
    }

    /// The endpoints that have just refused `node`.
    pub(crate) fn recent(&self, node: NodeId, now: SimTime) -> Vec<Endpoint> {
        let all = self.refused.get(&node).into_iter().flatten();
        all.filter(|(_, at)| at.after(RECENT) >= now).map(|(endpoint, _)| *endpoint).collect()
    }

    /// Whether an endpoint that was [recent](Self::recent) at the time `then` has begun to accept connections since its
    /// refusal. That refusal can still be in flight when the port opens.
    pub(crate) fn has_opened(&self, endpoint: Endpoint, then: SimTime) -> bool {
        self.opened.get(&endpoint).is_some_and(|at| at.after(2 * RECENT) >= then)
    }
}

/// A server that cannot start without another one ends within this time after its last attempt.
const RECENT: Duration = Duration::from_secs(2);
