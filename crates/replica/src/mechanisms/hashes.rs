//! Hashes of the machine's state, and the verdict on those of all voters.

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::members::{majority, tolerance};
use crate::options::TIMEOUT;

/// Two sums over the parts of a snapshot. Neither depends on the order of the parts.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StateHash {
    /// It does not depend on the order of any bytes.
    bytes: u64,
    exact: u64,
    /// About the nanoseconds that the hash has taken.
    cost: u64,
}

/// The hash of a node's state after the entry `index`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Report {
    index: u64,
    bytes: u64,
    /// `None` if the machine's bytes have no fixed order.
    exact: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Difference {
    /// The states have the same bytes in another order.
    Order,
    Bytes,
}

/// The recent reports of this node.
pub(crate) struct Comparison {
    /// Newest first.
    reports: VecDeque<Report>,
    /// Whether all voters have ever had the same exact hash.
    has_agreed: bool,
    /// The tick since which this node knows that no majority has its state.
    outvoted_at: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Consistent,
    /// The state differs from that of this peer, but the node continues.
    Undecided(u64, Difference),
    /// The node must stop. The verdict `is_final` if a majority agrees on another state.
    Diverged {
        index: u64,
        difference: Difference,
        is_final: bool,
    },
}

impl StateHash {
    pub(crate) fn add(&mut self, part: &[u8]) {
        self.bytes = part.iter().fold(self.bytes, |sum, byte| sum.wrapping_add(WEIGHTS[usize::from(*byte)]));
        self.exact = self.exact.wrapping_add(xxh3_64(part));
        self.cost += cost(part);
    }

    pub(crate) fn of(parts: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Self {
        let mut hash = Self::default();
        parts.into_iter().for_each(|part| hash.add(part.as_ref()));
        hash
    }

    pub(crate) fn cost(&self) -> u64 {
        self.cost
    }

    pub(crate) fn difference(&self, other: &Self) -> Option<Difference> {
        self.to_report(0, true).difference(&other.to_report(0, true))
    }

    pub(crate) fn to_report(self, index: u64, is_exact: bool) -> Report {
        Report { index, bytes: self.bytes, exact: is_exact.then_some(self.exact) }
    }
}

impl Report {
    fn difference(&self, other: &Self) -> Option<Difference> {
        if self.bytes != other.bytes {
            return Some(Difference::Bytes);
        }
        (self.exact? != other.exact?).then_some(Difference::Order)
    }

    fn counterpart<'a>(&self, others: &'a [Self]) -> Option<&'a Self> {
        others.iter().find(|other| other.index == self.index)
    }
}

impl Comparison {
    pub(crate) fn new(has_agreed: bool) -> Self {
        Self { reports: VecDeque::new(), has_agreed, outvoted_at: None }
    }

    pub(crate) fn has_agreed(&self) -> bool {
        self.has_agreed
    }

    pub(crate) fn reports(&self) -> Vec<Report> {
        self.reports.iter().copied().collect()
    }

    pub(crate) fn add(&mut self, report: Report) {
        self.reports.push_front(report);
        self.reports.truncate(REPORTS);
    }

    /// Whether a peer has passed the last comparison without a hash, for example during a restart.
    pub(crate) fn is_missed_by(&self, applied: u64, others: &[Report]) -> bool {
        self.reports.front().is_none_or(|own| applied >= own.index && own.counterpart(others).is_none())
    }

    /// Whether the newest state that both nodes have hashed is equal. `None` if there is no such state.
    pub(crate) fn agrees_with(&self, others: &[Report]) -> Option<bool> {
        self.reports.iter().find_map(|own| Some(own.difference(own.counterpart(others)?).is_none()))
    }

    /// Judges this node by the reports of the `others` among the cluster's `voters`. A node stops an election timeout
    /// after it was outvoted, because the peers need its reports for their own verdicts.
    ///
    /// Release 0.3.0 has allowed unordered bytes without a declaration. So if the cluster `is_inherited` from it, a
    /// difference in order stops all nodes only after they have agreed once.
    pub(crate) fn judge(
        &mut self,
        now: u64,
        voters: usize,
        others: &[(u64, &[Report])],
        is_inherited: bool,
    ) -> Verdict {
        let mut verdict = Verdict::Consistent;
        for own in &self.reports {
            let reports: Vec<(u64, &Report)> =
                others.iter().filter_map(|(id, reports)| Some((*id, own.counterpart(reports)?))).collect();
            let equal = reports.iter().filter(|(_, other)| own.exact.is_some() && other.exact == own.exact);
            self.has_agreed |= equal.count() >= (voters - 1).max(1);
            let differing: Vec<(u64, &Report, Difference)> = reports
                .iter()
                .filter_map(|(id, other)| Some((*id, *other, own.difference(other)?)))
                .collect();
            let Some((peer, _, difference)) = differing.first() else { continue };
            verdict = Verdict::Undecided(*peer, *difference);
            if differing.len() <= tolerance(voters) {
                continue;
            }
            let in_bytes =
                differing.iter().filter(|(.., difference)| *difference == Difference::Bytes).count();
            let difference = if in_bytes > tolerance(voters) { Difference::Bytes } else { Difference::Order };
            let mut tally = BTreeMap::<_, usize>::new();
            for (_, other, _) in &differing {
                *tally
                    .entry((other.bytes, other.exact.filter(|_| difference == Difference::Order)))
                    .or_default() += 1;
            }
            let is_final = tally.values().any(|count| *count >= majority(voters));
            if difference == Difference::Order && !is_final && is_inherited && !self.has_agreed {
                continue;
            }
            if now < *self.outvoted_at.get_or_insert(now) + TIMEOUT {
                return Verdict::Consistent;
            }
            return Verdict::Diverged { index: own.index, difference, is_final };
        }
        verdict
    }
}

/// Returns all parts of a state that is small enough for checks that block the node, or else their cost so far.
pub(crate) fn collect_small(parts: impl Iterator<Item = Vec<u8>>) -> Result<Vec<Vec<u8>>, u64> {
    let mut total = 0;
    let check = |part: Vec<u8>| {
        total += cost(&part);
        if total <= SMALL_COST_MAX { Ok(part) } else { Err(total) }
    };
    parts.map(check).collect()
}

fn cost(part: &[u8]) -> u64 {
    part.len() as u64 + 100
}

pub(crate) const SMALL_COST_MAX: u64 = 512 << 10;
/// The first outputs of SplitMix64 with the seed 0. They are part of the protocol.
const WEIGHTS: [u64; 256] = {
    let mut weights = [0; 256];
    let mut byte = 0;
    while byte < 256 {
        let mut value = (byte as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        value = (value ^ value >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        value = (value ^ value >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        weights[byte] = value ^ value >> 31;
        byte += 1;
    }
    weights
};
/// A node that lags by more checks than this is compared once it has caught up.
const REPORTS: usize = 4;

#[cfg(test)]
mod tests {
    use super::{Comparison, Difference, Report, StateHash, TIMEOUT, Verdict};

    fn report(parts: &str) -> Report {
        StateHash::of(parts.trim_end_matches('?').split(' ')).to_report(7, !parts.ends_with('?'))
    }

    /// The verdict of the first of three voters. A state that ends with `?` declares unordered bytes.
    fn judge(mut comparison: Comparison, states: &[&str], is_inherited: bool) -> Verdict {
        comparison.add(report(states[0]));
        let reports: Vec<[Report; 1]> = states[1..].iter().map(|state| [report(state)]).collect();
        let others: Vec<(u64, &[Report])> = (2..).zip(reports.iter().map(|it| &it[..])).collect();
        assert!(!matches!(comparison.judge(0, 3, &others, is_inherited), Verdict::Diverged { .. }));
        comparison.judge(TIMEOUT, 3, &others, is_inherited)
    }

    fn diverged(difference: Difference, is_final: bool) -> Verdict {
        Verdict::Diverged { index: 7, difference, is_final }
    }

    #[test]
    fn parts_may_have_any_order_and_bytes_only_after_a_declaration() {
        for (states, verdict) in [
            (&["ab c", "c ab", "ab c"][..], Verdict::Consistent),
            (&["ab c?", "ba c", "a bc"], Verdict::Consistent),
            (&["ab c", "ba c"], Verdict::Undecided(2, Difference::Order)),
            (&["ab c", "ab c", "ab d"], Verdict::Undecided(3, Difference::Bytes)),
            (&["ab c", "ba c", "ba c"], diverged(Difference::Order, true)),
            (&["ab c", "ba c", "a bc"], diverged(Difference::Order, false)),
            (&["ab c?", "ab d?", "ba d"], diverged(Difference::Bytes, true)),
            (&["a", "b", "c"], diverged(Difference::Bytes, false)),
        ] {
            assert_eq!(judge(Comparison::new(false), states, false), verdict, "{states:?}");
        }
    }

    #[test]
    fn order_stops_an_inherited_cluster_only_after_it_has_agreed() {
        let states = ["abc", "bca", "cab"];
        assert_eq!(judge(Comparison::new(false), &states, true), Verdict::Undecided(2, Difference::Order));
        let mut comparison = Comparison::new(false);
        let first = [StateHash::of(["a"]).to_report(1, true)];
        comparison.add(first[0]);
        comparison.judge(0, 3, &[(2, &first), (3, &first)], true);
        assert_eq!(judge(comparison, &states, true), diverged(Difference::Order, false));
    }

    #[test]
    fn a_peer_that_has_passed_the_last_comparison_without_a_hash_has_missed_it() {
        let mut comparison = Comparison::new(false);
        comparison.add(report("a"));
        assert!(comparison.is_missed_by(7, &[]));
        assert!(!comparison.is_missed_by(6, &[]) && !comparison.is_missed_by(7, &[report("b")]));
        assert_eq!([&[][..], &[report("b")]].map(|it| comparison.agrees_with(it)), [None, Some(false)]);
    }
}
