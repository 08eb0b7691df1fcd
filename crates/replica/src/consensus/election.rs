//! Starts campaigns, and handles those of other nodes.

use raft::StateRole;
use raft::eraftpb::{Message, MessageType};
use samestep_provider_traits::StorageProvider;

use super::Core;
use crate::machine::Machine;

impl<M: Machine, S: StorageProvider> Core<M, S> {
    pub(super) fn tick_election(&mut self) {
        let term = self.raw.term();
        let has_leader = self.leader().is_some();
        let has_news = self.raw.tick_follower();
        // A new campaign would discard the votes that are on their way to a disk.
        let awaits_votes = !has_leader && (self.is_syncing_vote() || self.is_peer_syncing_vote());
        let has_elapsed = self.timer.handle_tick(term, has_leader, has_news || awaits_votes);
        let is_alone = self.state.members.voters().eq([self.options.id]);
        // raft-rs needs a durable log for a campaign.
        if (has_elapsed || is_alone) && self.may_campaign() && self.is_durable() {
            self.timer.handle_campaign(term);
            self.raw.campaign();
        }
    }

    pub(super) fn may_campaign(&self) -> bool {
        self.raw.is_voter() && !self.is_restoring() && !self.recovery.is_recovering() && !self.timer.is_off()
    }

    pub(super) fn handle_vote_request(&mut self, request: Message) {
        let last = (request.log_term, request.index);
        if !self.may_support(last) {
            return;
        }
        // With slow disks, two campaigns would often overlap, and split the votes. So the later node waits. If both
        // have begun, the one with the higher id does.
        let is_rival = request.get_msg_type() == MessageType::MsgRequestPreVote
            && request.term > self.raw.term()
            && last >= self.raw.last_entry();
        let goes_first = match self.raw.role() {
            StateRole::Follower => true,
            StateRole::PreCandidate => request.from < self.options.id,
            StateRole::Candidate | StateRole::Leader => false,
        };
        let has_deferred = is_rival && goes_first && self.timer.defer(self.raw.term());
        if has_deferred && self.raw.role() == StateRole::PreCandidate {
            self.step_down();
        }
        self.raw.step(request);
    }
}
