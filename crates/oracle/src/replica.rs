//! Compares the states of replicas after the same entry.

use std::collections::BTreeMap;

use xxhash_rust::xxh3::xxh3_64;

/// Checks that all replicas have the same state after each entry, by comparing hashes of their states.
///
/// ```
/// use samestep_oracle::{ReplicaHashes, state_hash};
///
/// let mut hashes = ReplicaHashes::new();
/// assert!(hashes.applied("a", 1, state_hash(b"x=1")).is_ok());
/// assert!(hashes.applied("b", 1, state_hash(b"x=2")).is_err());
/// ```
#[derive(Clone, Debug, Default)]
pub struct ReplicaHashes {
    /// The hash after each index, and the replica that reported it first.
    by_index: BTreeMap<u64, (u64, String)>,
}

/// Two replicas whose states differ after the same entry.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "after entry {index}, the states of {replica} and {other} differ: their hashes are {found:#018x} and \
     {expected:#018x}"
)]
pub struct ReplicaDivergence {
    /// Index of the entry after which the states differ.
    pub index: u64,
    /// The replica that reported a different hash.
    pub replica: String,
    /// The hash that `replica` reported.
    pub found: u64,
    /// The replica that was first to report a hash after this entry.
    pub other: String,
    /// The hash that `other` reported.
    pub expected: u64,
}

impl ReplicaHashes {
    /// Creates a checker without any reported hash.
    pub const fn new() -> Self {
        Self { by_index: BTreeMap::new() }
    }

    /// Records `hash` as the hash of the state of `replica` after entry `index`. [`state_hash`] computes such
    /// a hash.
    ///
    /// # Errors
    ///
    /// [`ReplicaDivergence`] if a different hash was reported for `index` before: by another replica, or by `replica`
    /// itself before a restart.
    pub fn applied(&mut self, replica: &str, index: u64, hash: u64) -> Result<(), ReplicaDivergence> {
        let (expected, other) = self.by_index.entry(index).or_insert_with(|| (hash, replica.to_owned()));
        if *expected != hash {
            let (replica, other, expected) = (replica.to_owned(), other.clone(), *expected);
            return Err(ReplicaDivergence { index, replica, found: hash, other, expected });
        }
        Ok(())
    }

    /// Forgets the hashes for entries below `index`, to free memory. Call this method once no replica will apply these
    /// entries again.
    pub fn forget_below(&mut self, index: u64) {
        self.by_index = self.by_index.split_off(&index);
    }
}

/// XXH3-64 of a state's bytes. It is the same on every machine.
pub fn state_hash(bytes: &[u8]) -> u64 {
    xxh3_64(bytes)
}
