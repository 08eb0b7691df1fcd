//! Applies a whole log.

use samestep_replay_traits::{Index, Record, ReplaySource};

use super::Outbox;
use crate::outbox::error::ApplyError;

impl Outbox {
    /// Applies every record of `log`. Returns the number of records, including rejected ones.
    ///
    /// # Errors
    ///
    /// [`ReplayError::Pruned`] if the log [was pruned](ReplaySource::pruned_through) beyond [`Self::applied`]. Nothing
    /// is applied then. Otherwise, [`ReplayError`] at the first record that cannot be read or applied. All records
    /// before that one are applied.
    pub fn replay<S: ReplaySource>(&mut self, mut log: S) -> Result<u64, ReplayError<S::Error>> {
        if let Some(pruned_through) = log.pruned_through().filter(|pruned| *pruned > self.applied) {
            return Err(ReplayError::Pruned { applied: self.applied, pruned_through });
        }
        let mut count = 0;
        while let Some(Record { index, payload }) = log.next_record().map_err(ReplayError::Read)? {
            // A record that is rejected now was also rejected when the log was written.
            let _answer = self.apply_entry(index, payload)?;
            count += 1;
        }
        Ok(count)
    }
}

/// The reason why a log could not be applied to its end.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReplayError<E: std::error::Error + 'static> {
    /// The log could not be read.
    #[error("cannot read the next record of the log: the outbox has applied only the records before it")]
    Read(#[source] E),
    /// The log contains an entry that the outbox already applied, or an entry of a newer version.
    #[error(transparent)]
    Apply(#[from] ApplyError),
    /// The log was pruned beyond the last entry that the outbox applied. The outbox did not change.
    #[error(
        "the log is pruned through entry {pruned_through}, but the outbox has applied only up to entry {applied}: \
         restore a snapshot of entry {pruned_through} or later"
    )]
    Pruned {
        /// Index of the newest entry that the outbox applied.
        applied: Index,
        /// Index of the newest pruned entry.
        pruned_through: Index,
    },
}
