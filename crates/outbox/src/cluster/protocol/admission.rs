//! The rules by which a node accepts a peer that knows the secret. They need no I/O.

use std::sync::Arc;

use openraft::{BasicNode, StoredMembership};
use sha2::{Digest, Sha256};

use super::cluster_identity::{ClusterIdentity, IdentityMatch};
use super::hello::{Hello, Seat};
use super::types::{Members, encode};
use crate::error::REPLACE;

/// A node's knowledge of its cluster at one moment.
pub(crate) struct View {
    pub(crate) id: u64,
    pub(crate) cluster: ClusterIdentity,
    pub(crate) membership: Arc<StoredMembership<u64, BasicNode>>,
    /// Empty unless this node is one of them. They replace the membership until there is one.
    pub(crate) founders: Arc<Members>,
}

/// The reason for which a node refuses a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Rejection {
    #[error("node {0} belongs to another cluster; a new member needs an empty directory")]
    Foreign(u64),
    #[error(
        "node {0} has data, and is not known to be of this cluster; a new member needs an empty directory"
    )]
    Stranger(u64),
    #[error("node {0} has another list of founders; give all founders the same list, and empty directories")]
    OtherFounders(u64),
    #[error("node {0} has lost its directory, or another node has its id")]
    OtherDirectory(u64),
    #[error("another process runs as node {0}")]
    Twin(u64),
    /// The peer has refused this node.
    #[error("node {0} knows this id with another directory; if both nodes are of one cluster, {REPLACE}")]
    Objection(u64),
}

impl View {
    /// `known_log` is the Raft log that the peer's id had at the first contact.
    pub(crate) fn judge(&self, peer: &Hello, known_log: Option<[u8; 16]>) -> Result<(), Rejection> {
        let has_other_founders =
            || peer.founders.is_some_and(|other| self.founders_digest().is_some_and(|own| own != other));
        match (self.cluster.compare(peer.cluster()), known_log) {
            (IdentityMatch::Foreign, _) => Err(Rejection::Foreign(peer.id)),
            _ if peer.id == self.id => Err(Rejection::Twin(peer.id)),
            (IdentityMatch::Open, _) if has_other_founders() => Err(Rejection::OtherFounders(peer.id)),
            (_, Some(log)) if log != peer.log => Err(Rejection::OtherDirectory(peer.id)),
            // A voter has copied this cluster's log. A learner may be any node that an operator has named.
            (IdentityMatch::Unproven, None) if !self.is_voter(peer.id) => Err(Rejection::Stranger(peer.id)),
            _ => Ok(()),
        }
    }

    /// Whether to remember the Raft log of an accepted `peer`, which has answered at `address`.
    pub(crate) fn remembers(&self, peer: &Hello, address: &str) -> bool {
        match (self.cluster, peer.cluster()) {
            // This node may still join another cluster than the peer's, whose members can have the same ids.
            (ClusterIdentity::Undecided, other) if other != ClusterIdentity::Undecided => false,
            (own, other) => {
                own.compare(other) == IdentityMatch::Same || self.address(peer.id) == Some(address)
            }
        }
    }

    /// Whether this node must stop after the objection of `peer`. If this node has connected to it, that was at
    /// `address`.
    ///
    /// The peer may be of another cluster. So only an empty founder stops, which would otherwise found a second cluster
    /// beside its own. It believes the other founders. A sole founder has none, and believes any peer.
    pub(crate) fn yields_to(&self, peer: &Hello, address: Option<&str>) -> bool {
        let is_founder = address.is_some_and(|at| self.founders.get(&peer.id).is_some_and(|own| own == at));
        self.cluster == ClusterIdentity::Undecided && (is_founder || self.founders.len() == 1)
    }

    /// The addresses at which the process of `caller` may answer, in the order in which to try them.
    ///
    /// The caller's own claim counts only if this node may have missed its addition or its move. A copy of a directory
    /// claims the address of its original.
    pub(crate) fn addresses<'a>(&'a self, caller: &'a Hello) -> impl Iterator<Item = &'a str> + Clone {
        let known = self.address(caller.id);
        let is_news = |seat: &&Seat| {
            known.is_none_or(|known| known != seat.address && seat.membership > *self.membership.log_id())
        };
        known.into_iter().chain(caller.seat.as_ref().filter(is_news).map(|seat| &*seat.address))
    }

    pub(crate) fn seat(&self) -> Option<Seat> {
        let address = self.address(self.id).filter(|address| address.len() <= ADDRESS_BYTES_MAX)?;
        Some(Seat { address: address.into(), membership: *self.membership.log_id() })
    }

    /// Founders with different lists would have different first entries under one id, which Raft cannot detect.
    pub(crate) fn founders_digest(&self) -> Option<[u8; 32]> {
        let founders: Members = match self.membership.log_id() {
            None if !self.founders.is_empty() => Members::clone(&self.founders),
            Some(entry) if entry.index == 0 => {
                self.membership.nodes().map(|(id, node)| (*id, node.addr.clone())).collect()
            }
            _ => return None,
        };
        Some(Sha256::digest(encode(&founders)).into())
    }

    pub(crate) fn is_voter(&self, id: u64) -> bool {
        match self.membership.log_id() {
            Some(_) => self.membership.voter_ids().any(|voter| voter == id),
            None => self.founders.contains_key(&id),
        }
    }

    pub(crate) fn address(&self, id: u64) -> Option<&str> {
        match self.membership.log_id() {
            Some(_) => self.membership.membership().get_node(&id).map(|node| &*node.addr),
            None => self.founders.get(&id).map(String::as_str),
        }
    }
}

/// More than the longest host name with a port. A greeting must stay below 1 KiB.
const ADDRESS_BYTES_MAX: usize = 300;

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use openraft::{CommittedLeaderId, LogId, Membership};

    use super::*;
    use ClusterIdentity::{Founded, Named, Restored, Undecided};

    const LOG: [u8; 16] = [7; 16];

    fn entry(index: u64) -> LogId<u64> {
        LogId::new(CommittedLeaderId::new(1, 1), index)
    }

    /// Node 1, whose membership of entry 5 has the voter 2 at `b` and the learner 3 at `c`.
    fn view(cluster: ClusterIdentity) -> View {
        let nodes = BTreeMap::from([(1, "a"), (2, "b"), (3, "c")].map(|(id, at)| (id, BasicNode::new(at))));
        let membership =
            StoredMembership::new(Some(entry(5)), Membership::new(vec![BTreeSet::from([1, 2])], nodes));
        View { id: 1, cluster, membership: membership.into(), founders: Arc::default() }
    }

    #[test]
    fn a_peer_with_data_needs_the_identity_an_earlier_contact_or_a_vote() {
        let (ours, theirs) = ([1; 16], [2; 16]);
        for (own, id, peer, known_log, verdict) in [
            (Named(ours), 9, Named(ours), None, Ok(())),
            (Named(ours), 3, Undecided, None, Ok(())),
            (Named(ours), 2, Named(theirs), Some(LOG), Err(Rejection::Foreign(2))),
            (Restored(ours), 2, Founded, Some(LOG), Err(Rejection::Foreign(2))),
            (Named(ours), 2, Undecided, Some([8; 16]), Err(Rejection::OtherDirectory(2))),
            (Named(ours), 1, Named(ours), None, Err(Rejection::Twin(1))),
            (Named(ours), 2, Founded, None, Ok(())),
            (Named(ours), 3, Founded, Some(LOG), Ok(())),
            (Named(ours), 3, Founded, None, Err(Rejection::Stranger(3))),
            (Founded, 9, Named(theirs), None, Err(Rejection::Stranger(9))),
            (Founded, 9, Founded, None, Err(Rejection::Stranger(9))),
        ] {
            assert_eq!(view(own).judge(&Hello::new(id, LOG, peer), known_log), verdict, "{own:?}, {peer:?}");
        }
    }

    #[test]
    fn a_callers_own_address_counts_only_if_this_node_may_have_missed_it() {
        for (id, index, expected) in [(2, 5, &["b"][..]), (2, 6, &["b", "claimed"]), (9, 4, &["claimed"])] {
            let mut caller = Hello::new(id, LOG, Founded);
            caller.seat = Some(Seat { address: "claimed".into(), membership: Some(entry(index)) });
            assert_eq!(view(Founded).addresses(&caller).collect::<Vec<_>>(), expected);
        }
    }

    #[test]
    fn the_longest_greeting_fits_the_limit_of_earlier_releases() {
        let mut hello = Hello::new(u64::MAX, [255; 16], Named([255; 16]));
        let membership = Some(LogId::new(CommittedLeaderId::new(u64::MAX, u64::MAX), u64::MAX));
        hello.seat = Some(Seat { address: "a".repeat(ADDRESS_BYTES_MAX), membership });
        hello.process = Some(u64::MAX);
        hello.founders = Some([255; 32]);
        assert!(encode(&hello).len() <= 1024);
    }
}
