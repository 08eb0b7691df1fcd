//! Agreement on an append-only log: all replicas commit the same entry at an index.

use std::collections::BTreeMap;
use std::fmt;

/// Checks that all replicas commit the same entries to a log.
///
/// ```
/// use samestep_oracle::LogAgreement;
///
/// let mut log = LogAgreement::new();
/// log.committed("a", 0, "x").unwrap();
/// log.committed("a", 1, "y").unwrap();
/// log.committed("b", 0, "x").unwrap();
/// let error = log.committed("b", 1, "z").unwrap_err();
/// assert_eq!(error.to_string(), r#"b committed "z" as entry 1, but a committed "y""#);
/// ```
#[derive(Clone, Debug)]
pub struct LogAgreement<E> {
    /// Each entry, and the replica that committed it first.
    agreed: Vec<(E, String)>,
    /// Number of entries that each replica committed.
    replicas: BTreeMap<String, u64>,
}

/// The replicas disagree, or a replica lost or skipped entries.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LogDisagreement<E: fmt::Debug> {
    /// Two replicas committed different entries at one index.
    #[error("{replica} committed {entry:?} as entry {index}, but {other} committed {expected:?}")]
    Differs {
        /// Index of the two different entries, from 0.
        index: u64,
        /// The replica that committed a different entry.
        replica: String,
        /// The entry that `replica` committed.
        entry: E,
        /// The replica that was first to commit an entry at this index.
        other: String,
        /// The entry that `other` committed.
        expected: E,
    },
    /// A replica skipped entries, or committed one twice.
    #[error("{replica} committed entry {index}, but entry {expected} was next")]
    OutOfOrder {
        /// The replica that committed out of order.
        replica: String,
        /// Index of the entry that the replica committed.
        index: u64,
        /// Index of the entry that the replica should have committed next.
        expected: u64,
    },
    /// A replica restarted with fewer entries than it had committed.
    #[error("{replica} restarted with {found} committed entries, but had committed {expected} before")]
    Lost {
        /// The replica that restarted.
        replica: String,
        /// Number of entries that the replica holds after the restart.
        found: u64,
        /// Number of entries that the replica had committed before the restart.
        expected: u64,
    },
}

impl<E: Clone + PartialEq + fmt::Debug> LogAgreement<E> {
    /// Creates a checker for a log without committed entries.
    pub const fn new() -> Self {
        Self { agreed: Vec::new(), replicas: BTreeMap::new() }
    }

    /// Records that `replica` committed `entry` at `index`, which counts from 0. Each replica must commit every entry
    /// once, in order.
    ///
    /// # Errors
    ///
    /// [`LogDisagreement::Differs`] if a different entry was committed at `index` before, and
    /// [`LogDisagreement::OutOfOrder`] if `index` was not the next index of `replica`.
    pub fn committed(&mut self, replica: &str, index: u64, entry: E) -> Result<(), LogDisagreement<E>> {
        let expected = self.length_of(replica);
        if index != expected {
            return Err(LogDisagreement::OutOfOrder { replica: replica.to_owned(), index, expected });
        }
        let agreed = usize::try_from(index).ok().and_then(|index| self.agreed.get(index));
        match agreed {
            Some((agreed, other)) if *agreed != entry => {
                let (expected, other) = (agreed.clone(), other.clone());
                return Err(LogDisagreement::Differs {
                    index,
                    replica: replica.to_owned(),
                    entry,
                    other,
                    expected,
                });
            }
            Some(_) => {}
            None => self.agreed.push((entry, replica.to_owned())),
        }
        self.replicas.insert(replica.to_owned(), index + 1);
        Ok(())
    }

    /// Checks that `replica` lost no committed entries in a restart. `length` is the number of committed
    /// entries that it holds now. If some of them were not passed to [`Self::committed`] before the restart,
    /// pass them now, in order.
    ///
    /// # Errors
    ///
    /// [`LogDisagreement::Lost`] if `replica` had committed more entries before.
    pub fn came_back(&self, replica: &str, length: u64) -> Result<(), LogDisagreement<E>> {
        let expected = self.length_of(replica);
        if length < expected {
            return Err(LogDisagreement::Lost { replica: replica.to_owned(), found: length, expected });
        }
        Ok(())
    }

    /// Records that `replica` starts with an empty disk. The replica must then commit all entries again, from index 0.
    pub fn began_anew(&mut self, replica: &str) {
        self.replicas.remove(replica);
    }

    /// Number of entries that `replica` committed.
    pub fn length_of(&self, replica: &str) -> u64 {
        self.replicas.get(replica).copied().unwrap_or(0)
    }

    /// The entries that at least one replica committed, in order.
    pub fn entries(&self) -> impl ExactSizeIterator<Item = &E> {
        self.agreed.iter().map(|(entry, _)| entry)
    }
}

impl<E: Clone + PartialEq + fmt::Debug> Default for LogAgreement<E> {
    fn default() -> Self {
        Self::new()
    }
}
