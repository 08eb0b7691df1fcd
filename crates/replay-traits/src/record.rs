//! Records and the sources that lend them.

use std::fmt;

/// Number of a record in its log. The records of a log have ascending numbers without gaps. If a log is truncated, it
/// reuses the numbers of the removed records.
///
/// Each log chooses its first number. Most start at 1, and use 0 for "before the first".
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Index(u64);

impl Index {
    /// Wraps `number`.
    pub const fn new(number: u64) -> Self {
        Self(number)
    }

    /// The number.
    pub const fn get(self) -> u64 {
        self.0
    }

    /// The index after this one, or `None` if this is `u64::MAX`.
    pub const fn next(self) -> Option<Self> {
        match self.0.checked_add(1) {
            Some(number) => Some(Self(number)),
            None => None,
        }
    }

    /// The index before this one, or `None` if this is 0.
    pub const fn previous(self) -> Option<Self> {
        match self.0.checked_sub(1) {
            Some(number) => Some(Self(number)),
            None => None,
        }
    }
}

impl From<u64> for Index {
    fn from(number: u64) -> Self {
        Self(number)
    }
}

impl From<Index> for u64 {
    fn from(index: Index) -> Self {
        index.0
    }
}

impl fmt::Display for Index {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A record of a log, borrowed from its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Record<'a> {
    /// Index of the record in its log.
    pub index: Index,
    /// The bytes that were appended to the log as this record, unchanged. May be empty.
    pub payload: &'a [u8],
}

/// Reads the records of a log from oldest to newest, and lends them to the caller without copying.
///
/// A source is a cursor: each call advances it by one record.
/// [`contract::replay_source`](crate::contract::replay_source) tests an implementation.
///
/// ```
/// use samestep_replay_traits::{Index, Record, ReplaySource};
///
/// /// A log that is a list of lines.
/// struct Lines<'a>(std::iter::Enumerate<std::str::Lines<'a>>);
///
/// impl ReplaySource for Lines<'_> {
///     type Error = std::convert::Infallible;
///
///     fn next_record(&mut self) -> Result<Option<Record<'_>>, Self::Error> {
///         Ok(self.0.next().map(|(at, line)| Record { index: Index::new(at as u64 + 1), payload: line.as_bytes() }))
///     }
/// }
///
/// let mut log = Lines("set a 1\nset b 2".lines().enumerate());
/// while let Some(record) = log.next_record()? {
///     println!("{} {}", record.index, record.payload.escape_ascii());
/// }
/// # Ok::<(), std::convert::Infallible>(())
/// ```
pub trait ReplaySource {
    /// The error of a failed read.
    type Error: std::error::Error + 'static;

    /// Lends the next record, or returns `None` after the newest record.
    ///
    /// Indices ascend by exactly one from call to call. The record is valid until the next call. After `None`, every
    /// further call returns `None`, unless the source follows a growing log. Such a source may return records after
    /// `None`, and must document this.
    ///
    /// # Errors
    ///
    /// The source's own error, if it cannot read the next record. Further calls then return the same error, and no more
    /// records.
    fn next_record(&mut self) -> Result<Option<Record<'_>>, Self::Error>;

    /// The highest index that had been pruned from the log when this source was created. `None`, the default, means
    /// that nothing was pruned or that the source does not know.
    ///
    /// A source may start after the pruned records without an error. So a replay must fail if its last
    /// applied index is below this one, because the records in between are lost. A source that wraps another
    /// one forwards this call.
    fn pruned_through(&self) -> Option<Index> {
        None
    }
}

impl<S: ReplaySource + ?Sized> ReplaySource for &mut S {
    type Error = S::Error;

    fn next_record(&mut self) -> Result<Option<Record<'_>>, Self::Error> {
        (**self).next_record()
    }

    fn pruned_through(&self) -> Option<Index> {
        (**self).pruned_through()
    }
}
