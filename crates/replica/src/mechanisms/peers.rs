//! Tracks whether each peer is alive. All times are ticks.
//!
//! Each node knows its [`Contact`] with a peer from their statuses. A leader also knows a follower's [`Health`] from the
//! responses to its Raft messages.

use std::collections::BTreeMap;

use crate::options::TIMEOUT;

pub(crate) struct Peers {
    own_id: u64,
    peers: BTreeMap<u64, Peer>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Contact {
    /// The two nodes have not heard each other for two election timeouts.
    Lost,
    /// They hear each other, but a connection has failed within the last election timeout.
    Unstable,
    Stable,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Health {
    /// The follower has not responded for an election timeout.
    Silent,
    /// It responds and lags, but has long accepted nothing.
    Stuck,
    /// It reports that it is recovering, or that its disk has stalled.
    Impaired,
    Healthy,
}

#[derive(Default)]
struct Peer {
    /// The last status, and the last one that has shown that the peer hears this node too.
    heard_at: Option<u64>,
    contact_at: Option<u64>,
    unreachable_at: Option<u64>,
    is_impaired: bool,
    /// The last response to a message of this leader's term.
    responded_at: Option<u64>,
    /// The last time at which the peer lacked nothing, or accepted an entry or a block of a snapshot.
    advanced_at: u64,
    matched: u64,
}

impl Peers {
    pub(crate) fn new(own_id: u64) -> Self {
        Self { own_id, peers: BTreeMap::new() }
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = u64> {
        self.peers.keys().copied()
    }

    pub(crate) fn add(&mut self, id: u64, now: u64) {
        if id != self.own_id {
            self.peers.entry(id).or_insert_with(|| Peer { advanced_at: now, ..Peer::default() });
        }
    }

    pub(crate) fn retain(&mut self, keeps: impl Fn(u64) -> bool) {
        self.peers.retain(|id, _| keeps(*id));
    }

    /// `is_echo` says that the peer has recently received a status of this node.
    pub(crate) fn handle_status(&mut self, id: u64, now: u64, is_echo: bool, is_impaired: bool) {
        let peer = self.peers.entry(id).or_default();
        peer.heard_at = Some(now);
        peer.is_impaired = is_impaired;
        if is_echo {
            peer.contact_at = Some(now);
        }
    }

    pub(crate) fn handle_unreachable(&mut self, id: u64, now: u64) {
        self.peers.entry(id).or_default().unreachable_at = Some(now);
    }

    pub(crate) fn handle_elected(&mut self, now: u64) {
        for peer in self.peers.values_mut() {
            peer.responded_at = None;
            peer.advanced_at = now;
        }
    }

    pub(crate) fn handle_response(&mut self, id: u64, now: u64) {
        self.peers.entry(id).or_default().responded_at = Some(now);
    }

    pub(crate) fn handle_block_sent(&mut self, id: u64, now: u64) {
        self.peers.entry(id).or_default().advanced_at = now;
    }

    /// Notes the last entry that each follower has acknowledged. A leader calls it at each tick.
    pub(crate) fn handle_progress(&mut self, now: u64, committed: u64, matched: impl Fn(u64) -> u64) {
        for (id, peer) in &mut self.peers {
            let before = std::mem::replace(&mut peer.matched, matched(*id));
            let was_absent = !is_within(peer.responded_at, now, 2 * TIMEOUT);
            if peer.matched != before || peer.matched >= committed || was_absent {
                peer.advanced_at = now;
            }
        }
    }

    pub(crate) fn contact(&self, id: u64, now: u64) -> Contact {
        match self.peers.get(&id) {
            _ if id == self.own_id => Contact::Stable,
            Some(peer) if is_within(peer.contact_at, now, CONTACT_TICKS) => {
                if is_within(peer.unreachable_at, now, TIMEOUT) { Contact::Unstable } else { Contact::Stable }
            }
            _ => Contact::Lost,
        }
    }

    /// The result has a meaning only on a leader.
    pub(crate) fn health(&self, id: u64, now: u64) -> Health {
        match self.peers.get(&id).filter(|peer| is_within(peer.responded_at, now, TIMEOUT)) {
            _ if id == self.own_id => Health::Healthy,
            None => Health::Silent,
            Some(peer) if now > peer.advanced_at + 60 * TIMEOUT => Health::Stuck,
            Some(peer) if peer.is_impaired => Health::Impaired,
            Some(_) => Health::Healthy,
        }
    }

    /// Whether the peer's last status is recent, even if the peer does not hear this node.
    pub(crate) fn is_heard(&self, id: u64, now: u64) -> bool {
        is_within(self.peers.get(&id).and_then(|peer| peer.heard_at), now, CONTACT_TICKS)
    }

    /// The last response to this leader.
    pub(crate) fn responded_at(&self, id: u64) -> Option<u64> {
        self.peers.get(&id)?.responded_at
    }

    /// The last response of any kind.
    pub(crate) fn last_response(&self, id: u64) -> Option<u64> {
        self.peers.get(&id).and_then(|peer| peer.responded_at.max(peer.contact_at))
    }
}

pub(crate) fn is_within(at: Option<u64>, now: u64, ticks: u64) -> bool {
    at.is_some_and(|at| now <= at + ticks)
}

/// A status counts for this time.
pub(crate) const CONTACT_TICKS: u64 = 2 * TIMEOUT;

#[cfg(test)]
mod tests {
    use super::{CONTACT_TICKS, Contact, Health, Peers, TIMEOUT};

    #[test]
    fn contact_needs_both_directions_and_lapses() {
        let mut peers = Peers::new(1);
        peers.handle_status(2, 0, false, false);
        assert_eq!((peers.is_heard(2, 0), peers.contact(2, 0)), (true, Contact::Lost));
        peers.handle_status(2, 0, true, false);
        peers.handle_unreachable(2, 0);
        let contacts = [TIMEOUT, CONTACT_TICKS, CONTACT_TICKS + 1].map(|now| peers.contact(2, now));
        assert_eq!(contacts, [Contact::Unstable, Contact::Stable, Contact::Lost]);
        assert_eq!(peers.contact(1, 1000), Contact::Stable);
    }

    #[test]
    fn a_follower_is_healthy_while_it_responds_in_this_term() {
        let mut peers = Peers::new(1);
        peers.handle_response(2, 0);
        assert_eq!([TIMEOUT, TIMEOUT + 1].map(|now| peers.health(2, now)), [Health::Healthy, Health::Silent]);
        peers.handle_status(2, 0, true, true);
        assert_eq!(peers.health(2, 0), Health::Impaired);
        peers.handle_elected(0);
        assert_eq!(peers.health(2, 0), Health::Silent);
    }

    #[test]
    fn only_a_follower_that_lags_without_progress_is_stuck() {
        let mut peers = Peers::new(1);
        let end = 61 * TIMEOUT;
        for now in 0..=end {
            (2..=5).for_each(|id| peers.handle_response(id, now));
            peers.handle_block_sent(5, now);
            peers.handle_progress(now, 1000, |id| [7, now, 1000, 7][usize::try_from(id - 2).unwrap()]);
        }
        let stuck: Vec<u64> = (1..=5).filter(|id| peers.health(*id, end) == Health::Stuck).collect();
        assert_eq!(stuck, [2]);
    }
}
