//! The futures that wait for an entry.

use std::collections::BTreeMap;
use std::task::Waker;

use samestep_replay_traits::Index;

/// Wakers by the index that they wait for, so that an append wakes only those that it satisfies.
#[derive(Debug, Default)]
pub(crate) struct Watchers {
    /// The second part of a key identifies the future.
    wakers: BTreeMap<(Index, u64), Waker>,
    /// The number of the log's truncations at the last call of [`Self::take_due`].
    truncations: u64,
}

impl Watchers {
    /// Returns the waker that was there. Its destructor is the user's code.
    pub(crate) fn insert(&mut self, index: Index, key: u64, waker: Waker) -> Option<Waker> {
        self.wakers.insert((index, key), waker)
    }

    pub(crate) fn remove(&mut self, index: Index, key: u64) -> Option<Waker> {
        self.wakers.remove(&(index, key))
    }

    /// Removes the wakers of the entries before `end`. A new truncation concerns all wakers, and so does a failure, for
    /// which `truncations` is `None`.
    pub(crate) fn take_due(&mut self, end: Index, truncations: Option<u64>) -> impl Iterator<Item = Waker> {
        let is_for_all =
            truncations.is_none_or(|count| std::mem::replace(&mut self.truncations, count) != count);
        std::iter::from_fn(move || {
            let first = self.wakers.first_entry().filter(|first| is_for_all || first.key().0 < end)?;
            Some(first.remove())
        })
    }
}
