//! The only owner of raft-rs's `RawNode`.
//!
//! The first block of methods uses raft-rs as it is documented. Each method of the second block is a workaround that
//! relies on its internals, and has a test. For that reason, the manifest pins raft-rs exactly.

use raft::eraftpb::{ConfChange, ConfState, Entry, HardState, Message, MessageType, Snapshot};
use raft::{Config, GetEntriesContext, ProgressState, Ready, SnapshotStatus, StateRole, Storage};

use crate::options::ELECTION_TICKS;

pub(super) struct RawNode<T: Storage>(raft::RawNode<T>);

/// The result of comparing a leader's message with this node's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LogCheck {
    Consistent,
    /// The leader knows that this node had more entries.
    LostEntries,
    /// The leader has another entry at this committed index.
    Conflict(u64),
}

impl<T: Storage> RawNode<T> {
    pub(super) fn new(id: u64, applied: u64, store: T) -> raft::Result<Self> {
        let config = Config {
            id,
            election_tick: ELECTION_TICKS.into(),
            heartbeat_tick: 2,
            applied,
            max_size_per_msg: MESSAGE_BYTES,
            max_inflight_msgs: MESSAGES_MAX,
            max_committed_size_per_ready: 1 << 20,
            check_quorum: true,
            pre_vote: true,
            // The next append, heartbeat or read index carries the commit index.
            skip_bcast_commit: true,
            ..Config::default()
        };
        raft::RawNode::new(&config, store, &slog::Logger::root(slog::Discard, slog::o!())).map(Self)
    }

    pub(super) fn term(&self) -> u64 {
        self.0.raft.term
    }

    pub(super) fn vote(&self) -> u64 {
        self.0.raft.vote
    }

    pub(super) fn hard_state(&self) -> HardState {
        self.0.raft.hard_state()
    }

    pub(super) fn role(&self) -> StateRole {
        self.0.raft.state
    }

    pub(super) fn leader(&self) -> Option<u64> {
        Some(self.0.raft.leader_id).filter(|leader| *leader != raft::INVALID_ID)
    }

    pub(super) fn transferee(&self) -> Option<u64> {
        self.0.raft.lead_transferee
    }

    pub(super) fn committed(&self) -> u64 {
        self.0.raft.raft_log.committed
    }

    pub(super) fn persisted(&self) -> u64 {
        self.0.raft.raft_log.persisted
    }

    pub(super) fn last_index(&self) -> u64 {
        self.0.raft.raft_log.last_index()
    }

    /// The term and the index of the last entry.
    pub(super) fn last_entry(&self) -> (u64, u64) {
        (self.0.raft.raft_log.last_term(), self.last_index())
    }

    /// Returns 0 for an entry that the log lacks.
    pub(super) fn term_at(&self, index: u64) -> u64 {
        self.0.raft.raft_log.term(index).unwrap_or(0)
    }

    /// The last entry that the member `id` has acknowledged to this leader.
    pub(super) fn matched(&self, id: u64) -> Option<u64> {
        self.0.raft.prs().get(id).map(|progress| progress.matched)
    }

    /// For each member, the index after which this leader continues to send entries.
    pub(super) fn positions(&self) -> impl Iterator<Item = (u64, u64)> {
        self.0.raft.prs().iter().map(|(id, progress)| match progress.state {
            ProgressState::Snapshot => (*id, progress.pending_snapshot),
            ProgressState::Probe => (*id, progress.next_idx - 1),
            ProgressState::Replicate => (*id, progress.matched),
        })
    }

    pub(super) fn is_voter(&self) -> bool {
        self.0.raft.promotable()
    }

    pub(super) fn has_pending_conf(&self) -> bool {
        self.0.raft.has_pending_conf()
    }

    pub(super) fn has_pending_snapshot(&self) -> bool {
        self.0.snap().is_some()
    }

    pub(super) fn checks_quorum(&self) -> bool {
        self.0.raft.check_quorum
    }

    pub(super) fn set_check_quorum(&mut self, checks_quorum: bool) {
        self.0.raft.set_check_quorum(checks_quorum);
    }

    pub(super) fn store(&self) -> &T {
        self.0.store()
    }

    pub(super) fn store_mut(&mut self) -> &mut T {
        self.0.mut_store()
    }

    pub(super) fn step(&mut self, message: Message) {
        let _obsolete = self.0.step(message);
    }

    pub(super) fn campaign(&mut self) {
        let _may_be_too_early = self.0.campaign();
    }

    pub(super) fn step_down(&mut self) {
        self.0.raft.become_follower(self.term(), raft::INVALID_ID);
    }

    pub(super) fn ping(&mut self) {
        self.0.ping();
    }

    pub(super) fn transfer_leader(&mut self, to: u64) {
        self.0.transfer_leader(to);
    }

    pub(super) fn read_index(&mut self, context: Vec<u8>) {
        self.0.read_index(context);
    }

    pub(super) fn apply_conf_change(&mut self, change: &ConfChange) -> ConfState {
        self.0.apply_conf_change(change).expect("a leader must propose only valid changes")
    }

    pub(super) fn ready(&mut self) -> Option<Ready> {
        self.0.has_ready().then(|| self.0.ready())
    }

    pub(super) fn advance_append_async(&mut self, ready: Ready) {
        self.0.advance_append_async(ready);
    }

    pub(super) fn advance_apply_to(&mut self, index: u64) {
        self.0.advance_apply_to(index);
    }

    pub(super) fn on_persist_ready(&mut self, number: u64) {
        self.0.on_persist_ready(number);
    }

    pub(super) fn on_entries_fetched(&mut self, context: GetEntriesContext) {
        self.0.on_entries_fetched(context);
    }

    pub(super) fn report_unreachable(&mut self, id: u64) {
        self.0.report_unreachable(id);
    }

    pub(super) fn report_snapshot(&mut self, id: u64, status: SnapshotStatus) {
        self.0.report_snapshot(id, status);
    }
}

/// The workarounds.
impl<T: Storage> RawNode<T> {
    /// Appends `entries` as one proposal, so that they share a message. raft-rs's own call takes only one entry.
    pub(super) fn propose_all(&mut self, entries: Vec<Entry>) {
        let mut message = Message { from: self.0.raft.id, entries: entries.into(), ..Message::default() };
        message.set_msg_type(MessageType::MsgPropose);
        self.0.raft.step(message).expect("a leader that is a member must accept proposals");
    }

    /// Gives an empty node its first snapshot, as if a leader had sent it. The node then knows no leader.
    pub(super) fn bootstrap(&mut self, snapshot: Snapshot) {
        let raft = &mut self.0.raft;
        let term = snapshot.get_metadata().term;
        let mut message =
            Message { from: raft.id, term, snapshot: Some(snapshot).into(), ..Message::default() };
        message.set_msg_type(MessageType::MsgSnapshot);
        raft.step(message).expect("an empty node must accept a snapshot");
        raft.become_follower(term, raft::INVALID_ID);
        raft.election_elapsed = 1;
    }

    /// Counts a tick of a node that does not lead, without starting an election. The count ends the leader's lease.
    /// Returns whether the node has heard from a leader, or has voted, since the last tick.
    pub(super) fn tick_follower(&mut self) -> bool {
        self.0.raft.election_elapsed += 1;
        self.0.raft.election_elapsed == 1
    }

    /// Counts a tick of a leader. raft-rs would demand a response in each of its fixed periods, so a single late one
    /// could depose the leader. `is_active` decides instead.
    pub(super) fn tick_leader(&mut self, is_active: impl Fn(u64) -> bool) {
        for (id, progress) in self.0.raft.mut_prs().iter_mut() {
            progress.recent_active = is_active(*id);
        }
        self.0.tick();
    }

    /// Raises the term to at least `term`, and grants no further vote in it.
    pub(super) fn abstain_through(&mut self, term: u64) {
        let raft = &mut self.0.raft;
        if term > raft.term {
            raft.become_follower(term, raft::INVALID_ID);
        }
        if raft.vote == raft::INVALID_ID && raft.term > 0 {
            raft.vote = raft.id;
        }
    }

    /// Checks a leader's message against the log, which raft-rs would trust to have lost nothing. Removes a commit index
    /// that the log cannot confirm from a heartbeat.
    pub(super) fn check_log(&self, message: &mut Message) -> LogCheck {
        match message.get_msg_type() {
            _ if message.term < self.term() => LogCheck::Consistent,
            // Only an entry of the leader's own term proves that the log is the leader's up to there.
            MessageType::MsgHeartbeat if self.term_at(message.commit) != message.term => {
                let commit = std::mem::take(&mut message.commit);
                if commit > self.last_index() { LogCheck::LostEntries } else { LogCheck::Consistent }
            }
            MessageType::MsgAppend => {
                let entries = message.entries.iter().map(|entry| (entry.index, entry.term));
                let known = [(message.index, message.log_term)].into_iter().chain(entries);
                let mut committed = known.take_while(|(index, _)| *index <= self.committed());
                let conflict = committed.find(|(index, term)| ![0, *term].contains(&self.term_at(*index)));
                conflict.map_or(LogCheck::Consistent, |(index, _)| LogCheck::Conflict(index))
            }
            _ => LogCheck::Consistent,
        }
    }

    /// Probes the log of the member `id` again. raft-rs trusts that a follower keeps the entries that it has
    /// acknowledged, but it may have started from an old copy.
    pub(super) fn forget_progress(&mut self, id: u64) {
        let last = self.last_index();
        if let Some(progress) = self.0.raft.mut_prs().get_mut(id) {
            progress.matched = 0;
            progress.become_probe();
            progress.next_idx = last + 1;
        }
    }

    /// Lets no earlier response of the member `id` count towards a quorum: no acknowledgement, no confirmation of a read,
    /// and no vote.
    pub(super) fn discard_responses(&mut self, id: u64) {
        match self.role() {
            StateRole::Leader => {
                self.forget_progress(id);
                for read in self.0.raft.read_only.pending_read_index.values_mut() {
                    read.acks.remove(&id);
                }
            }
            StateRole::Candidate => self.step_down(),
            StateRole::Follower | StateRole::PreCandidate => {}
        }
    }

    /// Handles a peer's request for a read index. A follower of raft-rs would pass it on in the name of that peer, which
    /// asks again anyway.
    pub(super) fn step_read_request(&mut self, request: Message) {
        if self.role() == StateRole::Leader {
            self.step(request);
        }
    }

    /// Handles the response to an append of this leader. raft-rs would ignore the success of a probe without entries.
    pub(super) fn step_append_response(&mut self, response: Message) {
        if let Some(progress) = self.0.raft.mut_prs().get_mut(response.from)
            && !response.reject
            && progress.state == ProgressState::Probe
            && response.index == progress.matched
            && progress.matched > 0
        {
            progress.become_replicate();
            self.0.raft.send_append(response.from);
        }
        self.step(response);
    }

    /// Handles the response to a heartbeat of this leader. If the follower's window is full, raft-rs would send further
    /// entries after each heartbeat, which would fill a slow link. The window stays closed instead, and the returned
    /// empty append finds out whether a message was lost.
    pub(super) fn step_heartbeat_response(&mut self, response: Message) -> Option<Message> {
        let from = response.from;
        let progress = self.0.raft.mut_prs().get_mut(from);
        let Some(progress) = progress.filter(|it| it.state == ProgressState::Replicate && it.ins.full())
        else {
            self.step(response);
            return None;
        };
        // In this state, raft-rs sends nothing.
        progress.state = ProgressState::Snapshot;
        let is_for_read = !response.context.is_empty();
        self.step(response);
        self.0.raft.mut_prs().get_mut(from)?.state = ProgressState::Replicate;
        if is_for_read { None } else { self.empty_append(from) }
    }

    /// Returns an append without entries, which carries the commit index even while the window is full.
    pub(super) fn empty_append(&mut self, to: u64) -> Option<Message> {
        let progress = self.0.raft.prs().get(to).filter(|it| it.state == ProgressState::Replicate)?;
        let index = progress.next_idx - 1;
        let log_term = self.term_at(index);
        if log_term == 0 {
            self.report_unreachable(to);
            return None;
        }
        let mut message = Message {
            from: self.0.raft.id,
            to,
            term: self.term(),
            index,
            log_term,
            commit: self.committed(),
            ..Message::default()
        };
        message.set_msg_type(MessageType::MsgAppend);
        Some(message)
    }

    /// Limits the entries in flight by their bytes, where raft-rs counts only messages. Removes large entries from a
    /// probe, which raft-rs repeats after each heartbeat.
    pub(super) fn limit_append(&mut self, append: &mut Message) {
        let Some(progress) = self.0.raft.mut_prs().get_mut(append.to) else { return };
        let bytes: usize = append.entries.iter().map(|entry| entry.data.len()).sum();
        if progress.state == ProgressState::Probe && bytes > PROBE_BYTES_MAX {
            append.entries.clear();
        } else if let Some(messages) = WINDOW_BYTES.checked_div(bytes) {
            progress.ins.set_cap(messages.clamp(2, MESSAGES_MAX));
        }
    }
}

/// Maximum size of a message with several entries.
const MESSAGE_BYTES: u64 = 256 << 10;
/// The limits of the messages that a follower has not acknowledged.
const MESSAGES_MAX: usize = 256;
const WINDOW_BYTES: usize = 16 << 20;
const PROBE_BYTES_MAX: usize = 16 << 10;

#[cfg(test)]
mod tests;
