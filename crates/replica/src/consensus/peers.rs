//! The status that each node sends to each member, and the knowledge about a peer that follows from it.

use samestep_provider_traits::{StorageProvider, assert_reachable};
use serde::{Deserialize, Serialize};

use super::checks::Report;
use super::{Core, TIMEOUT};
use crate::machine::Machine;
use crate::members::Seat;
use crate::metrics::Progress;

/// A later release may append fields.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent of each other")]
pub(crate) struct Status {
    pub(super) incarnation: u64,
    /// The receiver's incarnation, if the sender has lately got a status of it. Otherwise 0.
    pub(super) echo: u64,
    pub(super) term: u64,
    /// The term and the index of the last entry.
    pub(super) last: (u64, u64),
    /// A committed entry that the receiver has acknowledged to the sender, before its last restart.
    pub(super) acknowledged: u64,
    pub(super) applied: u64,
    /// The voters after the entry `applied`.
    pub(super) voters: Vec<u64>,
    pub(super) version: u32,
    /// The number of founders in the sender's options.
    pub(super) founders: usize,
    pub(super) digests: Vec<Report>,
    /// The voters, if the receiver is in doubt. It needs their answers, and its directory may be too old to know them.
    pub(crate) seats: Vec<Seat>,
    pub(super) is_in_doubt: bool,
    pub(super) is_disk_stalled: bool,
    pub(super) is_syncing_vote: bool,
    pub(super) has_followers: bool,
}

/// All times are ticks.
#[derive(Default)]
pub(super) struct Peer {
    pub(super) status: Option<Status>,
    /// The last status, and the last one that has shown that the peer hears this node too.
    seen_at: u64,
    contact_at: Option<u64>,
    /// The lowest end of its log that the peer has reported to this incarnation, while it was not in doubt.
    pub(super) floor: Option<(u64, u64)>,
    acknowledged: u64,
    unreachable_at: Option<u64>,
    // The other fields are those of a leader.
    /// The last response to a message of this term.
    pub(super) answered_at: Option<u64>,
    pub(super) forwarded_at: Option<u64>,
    pub(super) sent_commit: u64,
    /// The last time at which the peer lacked nothing, or took an entry or a block of a snapshot.
    advanced_at: u64,
    matched: u64,
}

impl Peer {
    pub(super) fn begin_term(&mut self, now: u64) {
        self.answered_at = None;
        self.advanced_at = now;
    }

    /// Whether the peer has answered since this node has started.
    pub(super) fn has_answered(&self) -> bool {
        self.contact_at.is_some()
    }
}

impl<M: Machine, S: StorageProvider> Core<M, S> {
    /// Returns the status for each peer, if one is due.
    pub(crate) fn poll_statuses(&mut self) -> Vec<(u64, Status)> {
        if !std::mem::take(&mut self.is_status_due) {
            return Vec::new();
        }
        let own = Status {
            incarnation: self.incarnation,
            echo: 0,
            term: self.raw.raft.term,
            last: self.last_entry(),
            acknowledged: 0,
            applied: self.state.applied(),
            voters: self.state.members.voters().collect(),
            version: M::VERSION,
            founders: self.options.founders.len(),
            digests: self.checks.digests.iter().copied().collect(),
            seats: Vec::new(),
            is_in_doubt: self.is_in_doubt(),
            is_disk_stalled: self.is_disk_stalled(),
            is_syncing_vote: self.is_syncing_vote(),
            has_followers: !self.feed.is_empty(),
        };
        for id in self.state.members.current.keys().filter(|id| **id != self.options.id) {
            self.peers.entry(*id).or_insert_with(|| Peer { advanced_at: self.ticks, ..Peer::default() });
        }
        self.peers.retain(|id, _| !self.state.members.removed.contains(id));
        let status = |peer: &Peer| {
            let heard = peer.status.as_ref().filter(|_| self.ticks <= peer.seen_at + CONTACT_TICKS);
            let echo = heard.map_or(0, |status| status.incarnation);
            let is_in_doubt = heard.is_some_and(|status| status.is_in_doubt);
            let seats = self.state.members.current.values().filter(|seat| is_in_doubt && seat.is_voter);
            Status { echo, acknowledged: peer.acknowledged, seats: seats.cloned().collect(), ..own.clone() }
        };
        self.peers.iter().map(|(id, peer)| (*id, status(peer))).collect()
    }

    pub(crate) fn handle_status(&mut self, from: u64, status: Status) {
        for seat in status.seats.iter().filter(|seat| seat.id != self.options.id) {
            self.peers.entry(seat.id).or_insert_with(|| Peer { advanced_at: self.ticks, ..Peer::default() });
        }
        let peer = self.peers.entry(from).or_default();
        let is_restarted = peer.status.as_ref().is_some_and(|old| old.incarnation != status.incarnation);
        self.is_status_due |= is_restarted || peer.status.is_none();
        let raft = &mut self.raw.raft;
        let (committed, last) = (raft.raft_log.committed, raft.raft_log.last_index());
        // Raft trusts that a follower keeps its entries, but this one may have started from an old copy.
        if let Some(progress) = raft
            .mut_prs()
            .get_mut(from)
            .filter(|progress| self.leader.is_some() && (is_restarted || status.last.1 < progress.matched))
        {
            assert_reachable!("a leader probes a restarted follower");
            peer.acknowledged = std::mem::take(&mut progress.matched).min(committed);
            progress.become_probe();
            progress.next_idx = last + 1;
        }
        let (is_answer, acknowledged) = (status.echo == self.incarnation, status.acknowledged);
        if is_answer {
            peer.contact_at = Some(self.ticks);
            if !status.is_in_doubt {
                peer.floor = Some(peer.floor.map_or(status.last, |floor| floor.min(status.last)));
            }
        }
        peer.seen_at = self.ticks;
        peer.status = Some(status);
        if acknowledged > last {
            self.begin_doubt();
        }
        self.resolve_doubt();
    }

    /// Handles a message that could not be sent to `peer`.
    pub fn handle_unreachable(&mut self, peer: u64) {
        self.raw.report_unreachable(peer);
        self.peers.entry(peer).or_default().unreachable_at = Some(self.ticks);
        self.calls.must_resend |= self.calls_were_sent_to(peer);
    }

    /// Notes that `peer` has taken a block of a snapshot.
    pub(crate) fn handle_block_sent(&mut self, peer: u64) {
        self.peers.entry(peer).or_default().advanced_at = self.ticks;
    }

    /// The members that answer this leader, but have long taken nothing that they lack.
    pub(crate) fn stuck_members(&self) -> impl Iterator<Item = u64> {
        self.state.members.current.keys().copied().filter(|id| self.answers(*id) && self.is_silent(*id))
    }

    /// Whether the node `id` has responded to this leader within an election timeout.
    pub(super) fn answers(&self, id: u64) -> bool {
        id == self.options.id
            || self.is_within(self.peers.get(&id).and_then(|peer| peer.answered_at), TIMEOUT)
    }

    pub(crate) fn is_silent(&self, id: u64) -> bool {
        let is_stuck = self.peers.get(&id).is_some_and(|peer| self.ticks > peer.advanced_at + 60 * TIMEOUT);
        self.leader.is_some() && (!self.answers(id) || is_stuck)
    }

    pub(super) fn watch_progress(&mut self) {
        let committed = self.raw.raft.raft_log.committed;
        for (id, peer) in &mut self.peers {
            let matched = self.raw.raft.prs().get(*id).map_or(0, |progress| progress.matched);
            let was_absent = peer.answered_at.is_none_or(|at| self.ticks > at + 2 * TIMEOUT);
            if std::mem::replace(&mut peer.matched, matched) != matched || matched >= committed || was_absent
            {
                peer.advanced_at = self.ticks;
            }
        }
    }

    /// Whether this node and the node `id` hear each other.
    pub(super) fn has_contact(&self, id: u64) -> bool {
        id == self.options.id
            || self.is_within(self.peers.get(&id).and_then(|peer| peer.contact_at), CONTACT_TICKS)
    }

    pub(super) fn has_leader_contact(&self) -> bool {
        let Some(leader) = self.leader().filter(|_| self.takes_part()) else { return false };
        self.has_contact(leader)
            && !self.is_within(self.peers.get(&leader).and_then(|peer| peer.unreachable_at), TIMEOUT)
    }

    pub(super) fn is_peer_syncing_vote(&self) -> bool {
        let is_syncing = |status: &Status| status.is_syncing_vote && !status.is_disk_stalled;
        self.peers.keys().any(|id| self.has_contact(*id) && self.status(*id).is_some_and(is_syncing))
    }

    pub(super) fn status(&self, id: u64) -> Option<&Status> {
        self.peers.get(&id)?.status.as_ref()
    }

    pub(super) fn version_of(&self, id: u64) -> Option<u32> {
        if id == self.options.id { Some(M::VERSION) } else { self.status(id).map(|status| status.version) }
    }

    pub(super) fn last_entry(&self) -> (u64, u64) {
        (self.raw.raft.raft_log.last_term(), self.raw.raft.raft_log.last_index())
    }

    pub(super) fn is_within(&self, at: Option<u64>, ticks: u64) -> bool {
        at.is_some_and(|at| self.ticks <= at + ticks)
    }

    pub(super) fn progress(&self, id: u64) -> Progress {
        let (peer, status, is_own) = (self.peers.get(&id), self.status(id), id == self.options.id);
        let reported =
            if is_own { self.raw.raft.raft_log.persisted } else { status.map_or(0, |peer| peer.last.1) };
        let matched =
            self.raw.raft.prs().get(id).filter(|_| self.is_leader()).map(|progress| progress.matched);
        let answered_at = peer.and_then(|peer| peer.answered_at.max(peer.contact_at));
        let age =
            |at: u64| self.options.tick().saturating_mul(u32::try_from(self.ticks - at).unwrap_or(u32::MAX));
        Progress {
            id,
            matched_index: matched.unwrap_or(reported),
            last_answer: if is_own { Some(self.ticks) } else { answered_at }.map(age),
            version: self.version_of(id),
            is_in_doubt: if is_own {
                self.is_in_doubt()
            } else {
                status.is_some_and(|peer| peer.is_in_doubt)
            },
        }
    }

    /// A node that has forgotten its leader during a pre-vote may find the same one again.
    fn calls_were_sent_to(&self, peer: u64) -> bool {
        self.has_sent_calls() && self.leader().is_none_or(|leader| leader == peer)
    }
}

/// A status counts for this time.
const CONTACT_TICKS: u64 = 2 * TIMEOUT;
