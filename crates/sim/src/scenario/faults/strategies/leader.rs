//! Recognizes the leader of a cluster, without knowledge of its protocol.

use crate::scenario::faults::driver::Driver;

impl Driver {
    /// Begins to watch `servers`, and forgets their earlier messages.
    pub(super) fn watch_for_leader(&self, servers: &[usize]) -> Option<()> {
        self.with_state(|core| {
            core.kernel.triggers.changes.watched = servers.iter().map(|it| self.cluster.node(*it)).collect();
            core.kernel.progress.forget_peer_messages();
        })
    }

    /// The server that exchanges clearly the most messages with the others, or else the one whose writes they follow.
    pub(super) fn leader(&self, servers: &[usize]) -> Option<usize> {
        let (mut counts, replication) = self.with_state(|core| {
            let replication = core.kernel.triggers.changes.last_replication;
            core.kernel.coverage.has_leader |= replication.is_some() && servers.len() > 2;
            let count =
                |index: &usize| (core.kernel.progress.peer_messages(self.cluster.node(*index)), *index);
            (servers.iter().map(count).collect::<Vec<_>>(), replication)
        })?;
        counts.sort_unstable();
        match counts[..] {
            // The leader of three has twice the messages of a follower, unless that forwards requests.
            [.., (second, _), (most, index)] if 4 * most > 5 * (second + 1) => Some(index),
            _ => self.cluster.index_of_node(replication?.0),
        }
    }
}
