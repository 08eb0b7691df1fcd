//! The keys of the next events: a short sorted array.

use super::Key;

/// Sorted keys that are removed from the front.
#[derive(Debug)]
pub(super) struct Near {
    /// Keys before `head` were already taken.
    keys: Vec<Key>,
    head: usize,
}

impl Near {
    pub(super) const fn new() -> Self {
        Self { keys: Vec::new(), head: 0 }
    }

    #[inline]
    pub(super) fn first(&self) -> Option<Key> {
        self.keys.get(self.head).copied()
    }

    pub(super) fn last(&self) -> Option<Key> {
        self.keys.last().copied()
    }

    /// Removes the first key.
    #[inline]
    pub(super) fn pop(&mut self) {
        self.head += 1;
        if self.head >= self.keys.len() {
            self.keys.clear();
            self.head = 0;
        } else if self.head >= TAKEN_MAX {
            self.forget_taken();
        }
    }

    /// Inserts `key`, which is newer than all others. A short array is searched from the end.
    #[expect(clippy::inline_always, reason = "short, and called for every message")]
    #[inline(always)]
    pub(super) fn insert(&mut self, key: Key) {
        if self.len() > FEW {
            return self.insert_among_many(key);
        }
        self.keys.push(key);
        let keys = &mut self.keys[self.head..];
        // The new key goes after keys that are due at the same time.
        for index in (1..keys.len()).rev() {
            let before = keys[index - 1];
            if before.time() <= key.time() {
                break;
            }
            (keys[index - 1], keys[index]) = (key, before);
        }
    }

    /// Removes `key` if it is present.
    pub(super) fn remove(&mut self, key: Key) {
        if let Ok(index) = self.keys[self.head..].binary_search(&key) {
            self.keys.remove(self.head + index);
        }
        if self.head >= self.keys.len() {
            self.keys.clear();
            self.head = 0;
        }
    }

    /// Appends `key` out of order. Call [`Self::sort`] afterwards.
    pub(super) fn push_unsorted(&mut self, key: Key) {
        self.keys.push(key);
    }

    /// Sorts the keys.
    pub(super) fn sort(&mut self) {
        self.keys[self.head..].sort_unstable();
    }

    /// Removes all keys from `index` on.
    pub(super) fn truncate(&mut self, index: usize) {
        self.keys.truncate(self.head + index);
    }

    /// The remaining keys.
    pub(super) fn as_slice(&self) -> &[Key] {
        &self.keys[self.head..]
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        self.keys.len() - self.head
    }

    #[cold]
    fn insert_among_many(&mut self, key: Key) {
        let index = self.as_slice().partition_point(|other| *other < key);
        self.keys.insert(self.head + index, key);
    }

    /// Moves the remaining keys to the front, unless they are more than the taken ones.
    #[cold]
    fn forget_taken(&mut self) {
        if self.head * 2 >= self.keys.len() {
            self.keys.drain(..self.head);
            self.head = 0;
        }
    }
}

/// Up to this length, a linear search is faster than a binary one.
const FEW: usize = 16;
/// Minimum number of taken keys before the remaining ones may be moved to the front.
const TAKEN_MAX: usize = 64;
