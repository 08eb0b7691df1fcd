//! A leader's appends and commit indices on their way to the followers, and the responses.

use raft::eraftpb::{Message, MessageType};
use samestep_provider_traits::StorageProvider;

use super::Core;
use crate::machine::Machine;
use crate::mechanisms::peers::is_within;
use crate::options::TIMEOUT;

/// Decides whether a follower needs a message for each new commit index.
#[derive(Clone, Copy, Default)]
pub(super) struct CommitWait {
    /// The last tick at which a caller on the follower began to wait for a commit.
    called_at: Option<u64>,
    sent: u64,
}

impl<M: Machine, S: StorageProvider> Core<M, S> {
    /// Handles the response to an append or a heartbeat.
    pub(super) fn handle_response(&mut self, response: Message) {
        let is_current = self.is_leader() && response.term == self.raw.term();
        if !is_current || self.raw.matched(response.from).is_none() {
            return self.raw.step(response);
        }
        self.peers.handle_response(response.from, self.ticks);
        if response.get_msg_type() == MessageType::MsgAppendResponse {
            self.raw.step_append_response(response);
        } else {
            self.outgoing.extend(self.raw.step_heartbeat_response(response));
        }
    }

    /// Notes that a caller on the follower `id` waits for a commit.
    pub(super) fn handle_waiting_caller(&mut self, id: u64) {
        self.remotes.entry(id).or_default().commit.called_at = Some(self.ticks);
    }

    /// Sends a new commit index to the followers on which a caller waits for it. The others get it with the next message.
    pub(super) fn send_commit(&mut self) {
        if !self.is_leader() {
            return;
        }
        let committed = self.raw.committed();
        for (id, remote) in &self.remotes {
            let waits = remote.commit.sent < committed
                && (is_within(remote.commit.called_at, self.ticks, 60 * TIMEOUT)
                    || remote.status.as_ref().is_some_and(|status| status.has_subscribers));
            let carries_it = |message: &Message| {
                message.to == *id
                    && message.commit == committed
                    && message.get_msg_type() == MessageType::MsgAppend
            };
            if waits && !self.outgoing.iter().any(carries_it) {
                self.outgoing.extend(self.raw.empty_append(*id));
            }
        }
    }

    /// Applies flow control to the messages that leave.
    pub(super) fn limit_appends(&mut self, messages: &mut [Message]) {
        for message in messages {
            if message.get_msg_type() == MessageType::MsgAppend && self.raw.matched(message.to).is_some() {
                self.remotes.entry(message.to).or_default().commit.sent = message.commit;
                self.raw.limit_append(message);
            }
        }
    }
}
