//! The reasons for which a history cannot be read.

use std::io;

/// The reason why a history cannot be [read](super::read). Lines count from 1.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// The input returned an error.
    #[error("line {line}: cannot read the history")]
    Io {
        /// The line that was being read.
        line: u64,
        /// The error of the input.
        source: io::Error,
    },
    /// An event violates the [format](super).
    #[error("line {line}: {reason}")]
    Malformed {
        /// The line on which the event begins.
        line: u64,
        /// The cause and the next step.
        reason: String,
    },
    /// The history exceeds a [limit](super#limits).
    #[error("line {line}: the history exceeds the limit of {limit} {unit}; record a shorter test")]
    TooLarge {
        /// The line that exceeds the limit.
        line: u64,
        /// The highest number that is accepted.
        limit: u64,
        /// The unit of the limit, such as `calls`.
        unit: &'static str,
    },
}
