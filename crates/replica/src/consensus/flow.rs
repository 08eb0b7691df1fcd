//! Limits the entries in flight to a follower by their bytes. raft-rs counts only messages, and sends entries again
//! after each heartbeat, which would fill a slow link with copies.

use raft::ProgressState;
use raft::eraftpb::{Message, MessageType};
use samestep_provider_traits::StorageProvider;

use super::{Core, TIMEOUT};
use crate::machine::Machine;

impl<M: Machine, S: StorageProvider> Core<M, S> {
    /// Handles the response to an append or a heartbeat.
    pub(super) fn handle_response(&mut self, response: Message) {
        let (from, is_current) = (response.from, self.is_leader() && response.term == self.raw.raft.term);
        let Some(progress) = self.raw.raft.mut_prs().get_mut(from).filter(|_| is_current) else {
            return self.step(response);
        };
        self.peers.entry(from).or_default().answered_at = Some(self.ticks);
        if response.get_msg_type() == MessageType::MsgAppendResponse {
            // raft-rs ignores the answer to a probe without entries.
            let is_found = !response.reject
                && progress.state == ProgressState::Probe
                && response.index == progress.matched;
            if is_found && progress.matched > 0 {
                progress.become_replicate();
                self.raw.raft.send_append(from);
            }
            self.step(response);
        } else if progress.state == ProgressState::Replicate && progress.ins.full() {
            // In this state, raft-rs leaves the window closed. An empty append finds out if a message was lost.
            progress.state = ProgressState::Snapshot;
            let is_for_read = !response.context.is_empty();
            self.step(response);
            if let Some(progress) = self.raw.raft.mut_prs().get_mut(from) {
                progress.state = ProgressState::Replicate;
            }
            if !is_for_read {
                self.send_empty_append(from);
            }
        } else {
            self.step(response);
        }
    }

    /// Sends a new commit index to the followers on which a caller waits for it. The others get it with the next message.
    pub(super) fn send_commit(&mut self) {
        let committed = self.raw.raft.raft_log.committed;
        let waits = |id: &u64| {
            let peer = &self.peers[id];
            peer.sent_commit < committed
                && (self.is_within(peer.forwarded_at, 60 * TIMEOUT)
                    || peer.status.as_ref().is_some_and(|status| status.has_followers))
        };
        let waiting: Vec<u64> =
            self.peers.keys().copied().filter(|id| self.is_leader() && waits(id)).collect();
        for id in waiting {
            let is_told = |message: &Message| {
                message.to == id
                    && message.commit == committed
                    && message.get_msg_type() == MessageType::MsgAppend
            };
            if !self.outgoing.iter().any(is_told) {
                self.send_empty_append(id);
            }
        }
    }

    /// Removes large entries from probes, and adapts each window to the size of the messages.
    pub(super) fn shape(&mut self, messages: &mut [Message]) {
        for message in messages.iter_mut().filter(|message| message.get_msg_type() == MessageType::MsgAppend)
        {
            let Some(progress) = self.raw.raft.mut_prs().get_mut(message.to) else { continue };
            self.peers.entry(message.to).or_default().sent_commit = message.commit;
            let bytes: usize = message.entries.iter().map(|entry| entry.data.len()).sum();
            if progress.state == ProgressState::Probe && bytes > PROBE_BYTES_MAX {
                message.entries.clear();
            } else if let Some(messages) = WINDOW_BYTES.checked_div(bytes) {
                progress.ins.set_cap(messages.clamp(2, MESSAGES_MAX));
            }
        }
    }

    fn send_empty_append(&mut self, to: u64) {
        let raft = &self.raw.raft;
        let Some(progress) = raft.prs().get(to).filter(|progress| progress.state == ProgressState::Replicate)
        else {
            return;
        };
        let index = progress.next_idx - 1;
        let Some(log_term) = raft.raft_log.term(index).ok().filter(|term| *term > 0) else {
            return self.raw.report_unreachable(to);
        };
        let (from, term, commit) = (self.options.id, raft.term, raft.raft_log.committed);
        let mut message = Message { from, to, term, index, log_term, commit, ..Message::default() };
        message.set_msg_type(MessageType::MsgAppend);
        self.outgoing.push(message);
    }
}

/// Maximum size of a message with several entries.
pub(super) const MESSAGE_BYTES: u64 = 256 << 10;
/// The limits of the messages that a follower has not acknowledged.
pub(super) const MESSAGES_MAX: usize = 256;
const WINDOW_BYTES: usize = 16 << 20;
const PROBE_BYTES_MAX: usize = 16 << 10;
