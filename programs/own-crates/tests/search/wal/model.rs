//! The records that a log must have, may have, and must not have.

use std::collections::{BTreeMap, BTreeSet};

use super::WRITER_IDS;

#[derive(Default)]
pub(super) struct Model {
    /// The id at each index that was reported as durable.
    durable: BTreeMap<u64, u64>,
    /// For each id that was passed to the log, the next id of its batch.
    appended: BTreeMap<u64, Option<u64>>,
    /// The ids that a durable truncation has removed.
    removed: BTreeSet<u64>,
    /// The ids at which the last truncation began or may have begun, in doubt until it is confirmed.
    truncating: Vec<u64>,
    /// The indices at which a truncation may have split a batch.
    splits: BTreeSet<u64>,
    prune: Watermarks,
    state: Watermarks,
}

/// The highest value of a call that began, and of one that succeeded.
#[derive(Default)]
struct Watermarks {
    begun: u64,
    confirmed: u64,
}

impl crate::store::Model for Model {
    fn handle(&mut self, verb: &str, numbers: &[u64]) {
        match (verb, numbers) {
            ("opened", [state, first, ids @ ..]) => self.check_recovery(*state, *first, ids),
            ("appending", ids) => {
                let next = ids.iter().skip(1).copied().map(Some).chain([None]);
                self.appended.extend(ids.iter().copied().zip(next));
            }
            ("durable", [first, ids @ ..]) => {
                for (index, id) in (*first..).zip(ids) {
                    let other = self.durable.insert(index, *id);
                    assert!(
                        other.is_none_or(|other| other == *id),
                        "index {index} is confirmed for two records"
                    );
                }
            }
            ("truncating", [from]) => {
                self.truncating = self.durable.split_off(from).into_values().collect();
                self.splits.insert(*from);
            }
            ("truncated", [_]) => self.removed.extend(self.truncating.drain(..)),
            ("pruning", [through]) => self.prune.begun = self.prune.begun.max(*through),
            ("pruned", [through]) => self.prune.confirmed = self.prune.confirmed.max(*through),
            ("storing", [state]) => self.state.begun = *state,
            ("stored", [state]) => self.state.confirmed = *state,
            _ => panic!("unknown fact {verb}"),
        }
    }
}

impl Model {
    fn check_recovery(&mut self, state: u64, first: u64, ids: &[u64]) {
        assert!((self.state.confirmed..=self.state.begun).contains(&state), "the state record is {state}");
        assert!(
            (self.prune.confirmed..=self.prune.begun).contains(&(first - 1)),
            "the log begins at {first}"
        );
        let found: BTreeMap<u64, u64> = (first..).zip(ids.iter().copied()).collect();
        for (index, id) in self.durable.range(first..) {
            assert_eq!(found.get(index), Some(id), "the durable record at index {index} is lost");
        }
        let mut newest = BTreeMap::new();
        for (index, id) in &found {
            assert!(!self.removed.contains(id), "the truncated record {id} is back");
            let next = self.appended.get(id).expect("a record is invented");
            let is_whole = next.is_none() || next.as_ref() == found.get(&(index + 1));
            assert!(is_whole || self.splits.contains(&(index + 1)), "the batch of record {id} is incomplete");
            assert!(newest.insert(id / WRITER_IDS, *id) < Some(*id), "record {id} is out of order");
        }
        // Recovery makes the recovered records durable.
        (self.durable, self.state.confirmed) = (found, state);
    }
}
