//! Keeps a node that may have lost entries or votes from deciding an election.
//!
//! Such a node ignores Raft until the voters that have responded intersect every quorum. It adopts their highest term,
//! and does not vote in that term. It then accepts entries, but supports no candidate whose log ends before one of
//! theirs. Recovery ends once its own log has reached that *floor*.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::members::tolerance;

pub(crate) struct Recovery {
    state: RecoveryState,
    /// The peers that have responded since the last [`Self::restart`].
    witnesses: BTreeMap<u64, Witness>,
}

/// The verdict on a node's directory, which outlives a restart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum RecoveryState {
    #[default]
    Healthy,
    /// The node may have lost entries or votes.
    Recovering,
    /// The node is recovering, and has adopted the term of its peers.
    CatchingUp,
    /// A majority had another state after this entry.
    Diverged(u64),
    /// The directory is an old copy of a sole voter, and has continued without the later voters.
    Forked,
}

/// The term and the index of the last entry of a log.
pub(crate) type LogEnd = (u64, u64);

#[derive(Default)]
struct Witness {
    last: LogEnd,
    /// The lowest end that the peer has reported while it was healthy.
    healthy_end: Option<LogEnd>,
}

impl Recovery {
    pub(crate) fn new(state: RecoveryState) -> Self {
        Self { state, witnesses: BTreeMap::new() }
    }

    pub(crate) fn state(&self) -> RecoveryState {
        self.state
    }

    pub(crate) fn is_recovering(&self) -> bool {
        matches!(self.state, RecoveryState::Recovering | RecoveryState::CatchingUp)
    }

    /// Begins to wait for new responses. A final verdict stays.
    pub(crate) fn restart(&mut self) {
        if self.state == RecoveryState::Healthy || self.is_recovering() {
            self.state = RecoveryState::Recovering;
            self.witnesses.clear();
        }
    }

    /// Discards the response of a peer that a copy has replaced.
    pub(crate) fn forget(&mut self, id: u64) {
        self.witnesses.remove(&id);
    }

    /// Call it once there is a floor. If it returns `true`, the node must adopt the term of its peers.
    pub(crate) fn begin_catching_up(&mut self) -> bool {
        self.change(RecoveryState::Recovering, RecoveryState::CatchingUp)
    }

    /// Call it once the durable log has reached the floor.
    pub(crate) fn finish(&mut self) {
        assert!(
            self.change(RecoveryState::CatchingUp, RecoveryState::Healthy),
            "the node must catch up first"
        );
    }

    pub(crate) fn handle_divergence(&mut self, index: u64) {
        self.state = RecoveryState::Diverged(index);
    }

    pub(crate) fn handle_fork(&mut self) {
        self.state = RecoveryState::Forked;
    }

    pub(crate) fn handle_response(&mut self, from: u64, last: LogEnd, is_healthy: bool) {
        let witness = self.witnesses.entry(from).or_default();
        witness.last = last;
        if is_healthy {
            witness.healthy_end = Some(witness.healthy_end.map_or(last, |end| end.min(last)));
        }
    }

    /// The end of a log that contains each committed entry that the node `id` has lost. `None` until enough of the
    /// `voters` have responded.
    pub(crate) fn floor(&self, id: u64, voters: &[u64]) -> Option<LogEnd> {
        let others = voters.iter().filter(|voter| **voter != id);
        let witnesses: Vec<&Witness> = others.clone().filter_map(|id| self.witnesses.get(id)).collect();
        let healthy = witnesses.iter().filter(|witness| witness.healthy_end.is_some()).count();
        let is_enough = witnesses.len() == others.count() || healthy > tolerance(voters.len());
        let ends = witnesses.iter().map(|witness| witness.healthy_end.unwrap_or(witness.last));
        (is_enough && !voters.is_empty()).then(|| ends.max().unwrap_or_default())
    }

    fn change(&mut self, from: RecoveryState, to: RecoveryState) -> bool {
        let applies = self.state == from;
        if applies {
            self.state = to;
        }
        applies
    }
}

#[cfg(test)]
mod tests {
    use super::{Recovery, RecoveryState};

    #[test]
    fn the_floor_needs_healthy_voters_in_every_quorum_or_all_voters() {
        for (voters, healthy, recovering, is_enough) in [
            (3, 1, 0, false),
            (3, 2, 0, true),
            (3, 0, 2, true),
            (4, 2, 0, true),
            (5, 2, 1, false),
            (5, 3, 0, true),
            (5, 2, 2, true),
            (0, 2, 0, false),
        ] {
            let mut recovery = Recovery::new(RecoveryState::Recovering);
            for number in 0..healthy + recovering {
                recovery.handle_response(2 + number, (1, number), number < healthy);
            }
            let floor = recovery.floor(1, &(1..=voters).collect::<Vec<_>>());
            assert_eq!(floor, is_enough.then_some((1, healthy + recovering - 1)), "{voters} {healthy}");
        }
    }

    #[test]
    fn the_floor_does_not_rise_with_later_entries() {
        let mut recovery = Recovery::new(RecoveryState::Recovering);
        recovery.handle_response(2, (1, 5), true);
        recovery.handle_response(2, (1, 9), true);
        assert_eq!(recovery.floor(1, &[1, 2]), Some((1, 5)));
    }

    #[test]
    fn a_node_adopts_a_term_once_per_recovery() {
        let mut recovery = Recovery::new(RecoveryState::Healthy);
        recovery.handle_response(2, (1, 5), true);
        recovery.restart();
        assert_eq!(recovery.floor(1, &[1, 2]), None);
        assert!(recovery.begin_catching_up());
        assert!(!recovery.begin_catching_up() && recovery.is_recovering());
        recovery.finish();
        assert_eq!(recovery.state(), RecoveryState::Healthy);
    }
}
