//! Payloads that several subscriptions hold, and that count once against `Limits::bytes_max`.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use samestep_replay_traits::Index;

/// Identifies an event in all subscriptions that hold it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Commit {
    /// The log entry that emitted the event.
    pub(crate) index: Index,
    /// The number of earlier events of that entry.
    pub(crate) ordinal: u64,
}

/// Reference counts of shared payloads, by event. They are derived from the subscriptions, and are empty before the
/// upgrade record.
///
/// `Arc::strong_count` cannot replace them: it also counts the clones that callers hold, which differ between replicas.
#[derive(Clone, Debug, Default)]
pub(crate) struct SharedPayloads {
    /// Each count is at least 2.
    holders: BTreeMap<Commit, u64>,
    saved_bytes: u64,
}

impl SharedPayloads {
    /// The sum of the subscriptions' bytes, minus the bytes that are stored.
    pub(super) fn saved_bytes(&self) -> u64 {
        self.saved_bytes
    }

    /// Number of subscriptions that hold the payload of `commit`, if at least one does.
    pub(super) fn holders(&self, commit: Commit) -> u64 {
        self.holders.get(&commit).copied().unwrap_or(1)
    }

    /// Records that `holders` subscriptions hold the payload of `commit`, which has `bytes`.
    pub(super) fn insert(&mut self, commit: Commit, bytes: u64, holders: u64) {
        if holders > 1 && bytes > 0 {
            self.holders.insert(commit, holders);
            self.saved_bytes += (holders - 1) * bytes;
        }
    }

    /// Records that one subscription has dropped the payload of `commit`, which has `bytes`.
    #[inline]
    pub(super) fn release(&mut self, commit: Commit, bytes: u64) {
        if let Entry::Occupied(mut holders) = self.holders.entry(commit) {
            self.saved_bytes -= bytes;
            *holders.get_mut() -= 1;
            if *holders.get() == 1 {
                holders.remove();
            }
        }
    }
}
