//! The strategy with which a process preempts its threads.

use super::decision::STRATEGY;

/// Drawn once per process. No single strategy finds all bugs, so runs differ in it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Strategy {
    /// `None` preempts at no atomic operation.
    pub odds: Option<Odds>,
    pub has_priorities: bool,
    pub has_stalls: bool,
}

/// How likely a preemption at an atomic operation is. Both numbers are powers of two.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Odds {
    /// About one in this many first visits is preempted.
    pub rarity: u32,
    /// Number of visits after which the chance has halved.
    pub half_life: u32,
}

impl Strategy {
    /// Makes the decisions for [`Self::from_decisions`].
    pub(super) fn decide(decide: impl Fn(u32, u64) -> u64) -> Vec<u64> {
        [ODDS.len() as u64 + 1, 2, 2].map(|bound| decide(STRATEGY, bound)).to_vec()
    }

    pub fn from_decisions(decisions: &[u64]) -> Self {
        let &[odds, priorities, stalls] = decisions else { return Self::default() };
        let odds = (1..).zip(ODDS).find(|(number, _)| *number == odds);
        let odds = odds.map(|(_, (rarity, half_life))| Odds { rarity, half_life });
        Self { odds, has_priorities: priorities != 0, has_stalls: stalls != 0 }
    }
}

/// Small programs need frequent preemptions, and large ones rare preemptions.
const ODDS: [(u32, u32); 15] = [
    (2, 1),
    (2, 1),
    (4, 1),
    (4, 1),
    (8, 1),
    (16, 1),
    (64, 1),
    (2, 4),
    (4, 4),
    (4, 4),
    (8, 4),
    (32, 4),
    (2, 32),
    (4, 32),
    (8, 32),
];
