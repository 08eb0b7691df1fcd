//! Decides when a node campaigns. raft-rs would draw its timeouts from the operating system, and would spend them while
//! votes wait for slow disks.

use raft::StateRole;
use raft::eraftpb::{Message, MessageType};
use samestep_provider_traits::{RandomProvider, SeededRandom, StorageProvider};

use super::{Core, TIMEOUT};
use crate::machine::Machine;

pub(super) struct ElectionTimer {
    random: SeededRandom,
    ticks_left: u64,
    /// The last term whose leader this node has known.
    led_term: u64,
    /// Whether the node has let another one go first. It does so once per campaign of its own, because that node may
    /// be unable to win.
    has_deferred: bool,
    /// A node that closes does not campaign.
    pub(super) is_off: bool,
}

impl ElectionTimer {
    pub(super) fn new(random: SeededRandom, term: u64) -> Self {
        let mut timer = Self { random, ticks_left: 0, led_term: term, has_deferred: false, is_off: false };
        timer.restart(term);
        timer
    }

    /// The timeout doubles with each further election that fails, because the network may be slower than it.
    fn restart(&mut self, term: u64) {
        let doublings = (term - self.led_term).saturating_sub(2).min(3);
        self.ticks_left = self.random.random_range(TIMEOUT..2 * TIMEOUT) << doublings;
    }

    pub(super) fn expire(&mut self) {
        self.ticks_left = 0;
    }
}

impl<M: Machine, S: StorageProvider> Core<M, S> {
    pub(super) fn tick_election(&mut self) {
        let term = self.raw.raft.term;
        if self.leader().is_some() {
            self.timer.led_term = term;
            self.timer.has_deferred = false;
        }
        // raft-rs resets this counter at each message of the leader and at each vote. It also ends the leader's lease.
        let has_news = self.raw.raft.election_elapsed == 0;
        self.raw.raft.election_elapsed += 1;
        // A new campaign would discard the votes that are on their way to a disk.
        let awaits_votes = self.leader().is_none() && (self.is_syncing_vote() || self.is_peer_syncing_vote());
        if has_news || awaits_votes {
            self.timer.restart(term);
        }
        self.timer.ticks_left = self.timer.ticks_left.saturating_sub(1);
        let is_alone = self.state.members.voters().eq([self.options.id]);
        // raft-rs needs a durable log for a campaign.
        if (self.timer.ticks_left == 0 || is_alone) && self.may_campaign() && self.is_durable() {
            self.timer.restart(term);
            self.timer.has_deferred = false;
            let _may_be_too_early = self.raw.campaign();
        }
    }

    pub(super) fn may_campaign(&self) -> bool {
        self.raw.raft.promotable() && !self.is_restoring() && !self.is_in_doubt() && !self.timer.is_off
    }

    pub(super) fn handle_vote_request(&mut self, request: Message) {
        if !self.may_support((request.log_term, request.index)) {
            return;
        }
        // With slow disks, two campaigns would often overlap, and split the votes. So the later node waits. If both
        // have begun, the one with the higher id does.
        let raft = &self.raw.raft;
        let is_rival = request.get_msg_type() == MessageType::MsgRequestPreVote
            && request.term > raft.term
            && raft.raft_log.is_up_to_date(request.index, request.log_term);
        let goes_first = match raft.state {
            StateRole::Follower => true,
            StateRole::PreCandidate => request.from < self.options.id,
            StateRole::Candidate | StateRole::Leader => false,
        };
        if is_rival && goes_first && !std::mem::replace(&mut self.timer.has_deferred, true) {
            self.timer.restart(raft.term);
            if raft.state == StateRole::PreCandidate {
                self.step_down();
            }
        }
        self.step(request);
    }
}
