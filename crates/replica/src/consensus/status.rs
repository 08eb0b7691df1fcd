//! The credentials and the statuses that each node sends to each member, and the knowledge that follows from them.

use samestep_provider_traits::{StorageProvider, assert_reachable};
use serde::{Deserialize, Serialize};

use super::Core;
use super::replication::CommitWait;
use super::state::Origin;
use crate::machine::Machine;
use crate::mechanisms::clock::Reading;
use crate::mechanisms::generations::{Admission, Generation, Process, Table};
use crate::mechanisms::hashes::Report;
use crate::mechanisms::peers::{Contact, Health};
use crate::mechanisms::recovery::LogEnd;
use crate::members::MemberRecord;
use crate::metrics::Progress;

/// The facts that a peer must know before any message of this node. Release 0.3.0 sends none.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Credentials {
    pub(crate) process: Process,
    generations: Table,
    pub(crate) clock: Reading,
    /// The sender's stored address, and its version.
    pub(crate) address: Option<(String, u64)>,
    /// `None` while the sender has no state.
    pub(crate) origin: Option<Origin>,
}

/// A later release may append fields.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent of each other")]
pub(crate) struct Status {
    pub(super) incarnation: u64,
    /// The receiver's incarnation, if the sender has recently received a status of it. Otherwise 0.
    pub(super) echo: u64,
    pub(super) term: u64,
    pub(super) last: LogEnd,
    /// A committed entry that the receiver has acknowledged to the sender, before its last restart.
    pub(super) acknowledged: u64,
    pub(crate) applied: u64,
    /// The voters after the entry `applied`.
    pub(super) voters: Vec<u64>,
    pub(super) version: u32,
    /// The number of founders in the sender's options.
    pub(super) founders: usize,
    /// The hashes of release 0.3.0, which only nodes of that release compare.
    digests: Vec<(u64, u64, Option<u64>)>,
    /// The voters, if the receiver is recovering. It needs their responses, and its directory may be too old to know them.
    /// Also the sender, if it has moved: its hello may be older than that entry.
    pub(crate) members: Vec<MemberRecord>,
    pub(super) is_recovering: bool,
    pub(super) is_disk_stalled: bool,
    pub(super) is_syncing_vote: bool,
    pub(super) has_subscribers: bool,
    #[serde(deserialize_with = "crate::records::appended")]
    extension: Option<Extension>,
}

/// The fields that release 0.3.0 lacks.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Extension {
    generation: Option<Generation>,
    generations: Table,
    /// The receiver's generation that the sender has stored.
    stored: Generation,
    clock: Reading,
    hashes: Vec<Report>,
}

impl Status {
    /// Returns `None` if the sender's hashes cannot be compared. Another version may encode the same state differently.
    pub(super) fn hashes<M: Machine>(&self) -> Option<&[Report]> {
        Some(&self.extension.as_ref().filter(|_| self.version == M::VERSION)?.hashes)
    }
}

/// The messages that this node has exchanged with a peer.
#[derive(Default)]
pub(super) struct Remote {
    pub(super) status: Option<Status>,
    /// The value of [`Status::acknowledged`] for the peer.
    acknowledged: u64,
    pub(super) commit: CommitWait,
}

impl<M: Machine, S: StorageProvider> Core<M, S> {
    /// Returns the status for each peer, if one is due.
    pub(crate) fn poll_statuses(&mut self) -> Vec<(u64, Status)> {
        if !std::mem::take(&mut self.is_status_due) {
            return Vec::new();
        }
        let members = &self.state.members;
        members.current.keys().for_each(|id| self.peers.add(*id, self.ticks));
        self.peers.retain(|id| !members.removed.contains(&id));
        self.remotes.retain(|id, _| !members.removed.contains(id));
        self.peers.ids().map(|id| (id, self.status_for(id))).collect()
    }

    pub(crate) fn credentials(&self, address: Option<(String, u64)>) -> Credentials {
        Credentials {
            process: self.process(),
            generations: self.generations.known().clone(),
            clock: self.clock.reading(),
            address,
            origin: (self.state.applied() > 0).then(|| self.state.metadata.origin()),
        }
    }

    /// Judges a caller of this cluster. Returns `None` if this node's own directory is outdated for the caller.
    pub(crate) fn handle_hello(
        &mut self,
        from: &MemberRecord,
        credentials: Option<&Credentials>,
    ) -> Option<Admission> {
        if from.is_voter && self.check_fork(&[from.id]) {
            return None;
        }
        let process = credentials.map_or_default(|it| it.process);
        let admission = self.judge_process(from.id, process);
        if admission == Admission::Accepted {
            if credentials.is_some_and(|it| !self.merge_generations(&it.generations)) {
                return None;
            }
            self.generations.handle_hello(from.id, process, self.ticks);
            self.handle_reading(from.id, credentials.map(|it| it.clock), false);
        }
        Some(admission)
    }

    /// Handles a status on a link whose hello had this `incarnation`. Returns `false` if the link must end.
    pub(crate) fn handle_status(&mut self, from: u64, incarnation: u64, status: Status) -> bool {
        let extension = status.extension.as_ref();
        let process = extension.map_or_default(|it| Process { incarnation, generation: it.generation });
        let is_admitted = self.generations.is_holder(from, incarnation)
            && self.judge_process(from, process) == Admission::Accepted
            && !self.check_fork(&status.voters)
            && extension.is_none_or(|it| self.merge_generations(&it.generations));
        if is_admitted {
            self.generations.handle_status(from, process, self.ticks);
            self.handle_reading(from, extension.map(|it| it.clock), self.leader() == Some(from));
            self.record_status(from, status);
        }
        is_admitted
    }

    fn record_status(&mut self, from: u64, status: Status) {
        status.members.iter().for_each(|member| self.peers.add(member.id, self.ticks));
        let remote = self.remotes.entry(from).or_default();
        let is_restarted = remote.status.as_ref().is_some_and(|old| old.incarnation != status.incarnation);
        self.is_status_due |= is_restarted || remote.status.is_none();
        if let Some(matched) = self.raw.matched(from).filter(|_| self.leader.is_some())
            && (is_restarted || status.last.1 < matched)
        {
            assert_reachable!("a leader probes a restarted follower");
            remote.acknowledged = matched.min(self.raw.committed());
            self.raw.forget_progress(from);
        }
        let is_echo = status.echo == self.incarnation;
        self.peers.handle_status(from, self.ticks, is_echo, status.is_recovering || status.is_disk_stalled);
        // A peer of release 0.3.0 stores no generation.
        let claim = self.generations.own().zip(status.extension.as_ref());
        if is_echo && claim.is_none_or(|(own, extension)| extension.stored == own) {
            self.recovery.handle_response(from, status.last, !status.is_recovering);
        }
        let has_lost_entries = status.acknowledged > self.raw.last_index();
        remote.status = Some(status);
        if has_lost_entries {
            self.begin_recovery();
        }
        self.advance_recovery();
    }

    /// Handles the loss of messages for `peer`. If `has_lost_entries`, they include appends and forwarded batches.
    pub(crate) fn handle_unreachable(&mut self, peer: u64, has_lost_entries: bool) {
        self.raw.report_unreachable(peer);
        self.peers.handle_unreachable(peer, self.ticks);
        // Otherwise, the batches are still on their way, and copies would only fill their queue.
        if has_lost_entries {
            self.handle_lost_batches(peer);
        }
    }

    /// Notes that `peer` has accepted a block of a snapshot.
    pub(crate) fn handle_block_sent(&mut self, peer: u64) {
        self.peers.handle_block_sent(peer, self.ticks);
    }

    /// Only a leader can judge its members, so each is healthy for any other node.
    pub(crate) fn health(&self, id: u64) -> Health {
        if self.leader.is_some() { self.peers.health(id, self.ticks) } else { Health::Healthy }
    }

    pub(super) fn has_contact(&self, id: u64) -> bool {
        self.peers.contact(id, self.ticks) != Contact::Lost
    }

    pub(super) fn has_leader_contact(&self) -> bool {
        let leader = self.leader().filter(|_| self.takes_part());
        leader.is_some_and(|leader| self.peers.contact(leader, self.ticks) == Contact::Stable)
    }

    pub(super) fn is_peer_syncing_vote(&self) -> bool {
        let is_syncing = |status: &Status| status.is_syncing_vote && !status.is_disk_stalled;
        self.peers.ids().any(|id| self.has_contact(id) && self.status(id).is_some_and(is_syncing))
    }

    /// The last status of the peer `id`.
    pub(super) fn status(&self, id: u64) -> Option<&Status> {
        self.remotes.get(&id)?.status.as_ref()
    }

    pub(super) fn statuses(&self) -> impl Iterator<Item = &Status> {
        self.remotes.values().filter_map(|remote| remote.status.as_ref())
    }

    pub(super) fn version_of(&self, id: u64) -> Option<u32> {
        if id == self.options.id { Some(M::VERSION) } else { self.status(id).map(|status| status.version) }
    }

    pub(super) fn progress(&self, id: u64) -> Progress {
        let status = self.status(id);
        let is_own = id == self.options.id;
        let reported = if is_own { self.raw.persisted() } else { status.map_or(0, |peer| peer.last.1) };
        let age =
            |at: u64| self.options.tick().saturating_mul(u32::try_from(self.ticks - at).unwrap_or(u32::MAX));
        Progress {
            id,
            matched_index: self.raw.matched(id).filter(|_| self.is_leader()).unwrap_or(reported),
            last_answer: if is_own { Some(self.ticks) } else { self.peers.last_response(id) }.map(age),
            version: self.version_of(id),
            is_in_doubt: if is_own {
                self.recovery.is_recovering()
            } else {
                status.is_some_and(|peer| peer.is_recovering)
            },
        }
    }

    fn status_for(&self, id: u64) -> Status {
        let heard = self.status(id).filter(|_| self.peers.is_heard(id, self.ticks));
        let needs_members = heard.is_some_and(|status| status.is_recovering);
        let has_moved = self.state.metadata.extension.former_addresses.contains_key(&self.options.id);
        let members = self.state.members.current.values();
        let members =
            members.filter(|it| (needs_members && it.is_voter) || (has_moved && it.id == self.options.id));
        Status {
            incarnation: self.incarnation,
            echo: heard.map_or(0, |status| status.incarnation),
            term: self.raw.term(),
            last: self.raw.last_entry(),
            acknowledged: self.remotes.get(&id).map_or(0, |remote| remote.acknowledged),
            applied: self.state.applied(),
            voters: self.state.members.voters().collect(),
            version: M::VERSION,
            founders: self.options.founders.len(),
            digests: Vec::new(),
            members: members.cloned().collect(),
            is_recovering: self.recovery.is_recovering(),
            is_disk_stalled: self.is_disk_stalled(),
            is_syncing_vote: self.is_syncing_vote(),
            has_subscribers: !self.feed.is_empty(),
            extension: Some(Extension {
                generation: self.generations.own(),
                generations: self.generations.known().clone(),
                stored: self.generations.stored().get(id),
                clock: self.clock.reading(),
                hashes: self.checks.comparison.reports(),
            }),
        }
    }
}
