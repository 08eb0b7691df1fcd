//! The findings of a verification: the problem, its location, the loss, and the remedy.

use std::fmt;

use crate::error::{Damage, DamageKind};
use crate::id::LogId;
use crate::op::{DiskError, FileName};

/// A problem that the verification of a log found, and its location.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Finding {
    /// The file with the problem. `None` for [`Problem::ForeignName`], which contains the name itself.
    pub file: Option<FileName>,
    /// The offset of the first affected byte in the file. 0 if the problem has no single offset.
    pub offset: u64,
    /// The kind of problem, with its details.
    pub problem: Problem,
}

impl Finding {
    pub(crate) fn new(file: Option<FileName>, problem: Problem) -> Self {
        let offset = match &problem {
            Problem::Damage(corruption) => corruption.offset,
            Problem::Ambiguous { offset, .. }
            | Problem::Torn { offset, .. }
            | Problem::FlippedBit { offset } => *offset,
            _ => 0,
        };
        Self { file, offset, problem }
    }

    /// The severity of the problem.
    pub fn severity(&self) -> Severity {
        match &self.problem {
            Problem::Torn { .. }
            | Problem::Unproven { .. }
            | Problem::NeverActivated
            | Problem::Pruned
            | Problem::ForeignName { .. } => Severity::Note,
            Problem::Meta { .. } | Problem::Sidecar | Problem::FlippedBit { .. } => Severity::Warning,
            _ => Severity::Damage,
        }
    }

    /// A short description of the data that is lost because of the problem. It begins with `nothing` if no data is
    /// lost.
    pub fn loss(&self) -> String {
        match &self.problem {
            Problem::Damage(corruption) => loss_of(corruption),
            Problem::Ambiguous { bytes, .. } => {
                format!(
                    "the {bytes} bytes after the last valid record; nothing proves that they were acknowledged"
                )
            }
            Problem::Torn { bytes, .. } => format!("{bytes} bytes that were never acknowledged"),
            Problem::WrongLog { .. } => "nothing, if the file is moved back to its own log".to_owned(),
            Problem::Unreadable(_) => "unknown: the file cannot be read".to_owned(),
            Problem::Version { .. }
            | Problem::Meta { .. }
            | Problem::Sidecar
            | Problem::FlippedBit { .. }
            | Problem::Unproven { .. }
            | Problem::NeverActivated
            | Problem::Pruned
            | Problem::ForeignName { .. } => "nothing".to_owned(),
        }
    }

    /// The recommended next step, in one sentence.
    pub fn advice(&self) -> &'static str {
        match &self.problem {
            Problem::Damage(_) => {
                "restore the file from a backup or a replica, or drop the corrupt part of the log with `repair --accept-damage`"
            }
            Problem::Ambiguous { .. } => {
                "restore the file, or drop these bytes with `repair`, which keeps a copy"
            }
            Problem::WrongLog { .. } => "move the file back to the log it belongs to",
            Problem::Version { .. } => "use a newer release of samestep-wal",
            Problem::Unreadable(_) => "check the system's log, copy the disk, and verify the copy",
            Problem::Meta { .. } => "nothing: the next open rewrites the file",
            Problem::Sidecar => "nothing: the sidecar is only a cache, and readers scan the segment instead",
            Problem::Torn { .. } => {
                "nothing: the next open ignores these bytes, and leaves them in the old segment"
            }
            Problem::FlippedBit { .. } => "open the log, which corrects the bit, and check the disk",
            Problem::Unproven { .. } => "nothing: the next open copies these records into a new segment",
            Problem::NeverActivated | Problem::Pruned => "nothing: the next open removes the file",
            Problem::ForeignName { .. } => "nothing: the log ignores this file",
        }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(file) = self.file {
            write!(f, "{file}: ")?;
        }
        self.problem.fmt(f)
    }
}

fn loss_of(corruption: &Damage) -> String {
    match (corruption.identity, corruption.kind) {
        (Some((index, aux)), _) => format!("the payload of entry {index} (aux {aux}); its header is intact"),
        (None, DamageKind::Missing | DamageKind::SegmentHeader) => "every record of the segment".to_owned(),
        (None, DamageKind::Order) => "nothing, if files were swapped and are put back".to_owned(),
        (None, DamageKind::Length) => "every record after the end of the file".to_owned(),
        (None, _) => "at least one record".to_owned(),
    }
}

/// The severity of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Severity {
    /// No data is corrupt. The usual cause is a crash or a prune, and the next open cleans up after it.
    Note,
    /// Corruption that loses nothing, because it is in a cache or in redundant data.
    Warning,
    /// Data is lost, may be lost, or cannot be read.
    Damage,
}

impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Note => "note",
            Self::Warning => "warning",
            Self::Damage => "damage",
        })
    }
}

/// A problem in the files of a log.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Problem {
    /// Records or files are corrupt or missing.
    Damage(Damage),
    /// The newest segment ends with bytes that are either a torn write or a record that was corrupted later. Nothing
    /// proves that these bytes were durable.
    Ambiguous {
        /// The end of the last valid record, as an offset in the file.
        offset: u64,
        /// The number of bytes from the end of the last valid record to the last byte that is not zero.
        bytes: u64,
    },
    /// The newest segment ends with a write that a crash interrupted. The next open drops its bytes.
    Torn {
        /// The end of the last complete record, as an offset in the file.
        offset: u64,
        /// The number of bytes from the end of the last complete record to the last byte that is not zero.
        bytes: u64,
    },
    /// One bit of the last records differs from the written one. The next open corrects it, and so does an export.
    FlippedBit {
        /// The offset of the bit's byte in the file.
        offset: u64,
    },
    /// The last records are complete, but nothing proves yet that they were durable. The next open keeps them.
    Unproven {
        /// The total length of the unproven records, in bytes.
        bytes: u64,
    },
    /// The file belongs to another log.
    WrongLog {
        /// The log to which most files belong.
        expected: LogId,
        /// The log to which this file belongs.
        found: LogId,
    },
    /// The segment needs a newer version of this crate.
    Version {
        /// The lowest format version that a program must support to read the segment.
        min_reader: u16,
    },
    /// `wal.meta` is missing or corrupt. No record is lost, and the next open writes the file again.
    Meta {
        /// Whether the whole file is missing or corrupt. If `false`, one of its two slots is still intact.
        is_lost: bool,
    },
    /// A sidecar (`seg-*.wal.idx`) does not match its segment. It is only a cache, so no record is lost.
    Sidecar,
    /// The file was created for a new segment and never used. The next open removes it.
    NeverActivated,
    /// The file belongs to a pruned segment. The next open removes it.
    Pruned,
    /// The directory contains a file that does not belong to a log.
    ForeignName {
        /// The name of the file.
        name: String,
    },
    /// The file could not be read.
    Unreadable(DiskError),
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Damage(corruption) => corruption.fmt(f),
            Self::Ambiguous { offset, bytes } => write!(
                f,
                "the {bytes} bytes from byte {offset} on are either a torn write or a corrupt record"
            ),
            Self::Torn { offset, bytes } => write!(f, "{bytes} bytes of a torn write at byte {offset}"),
            Self::FlippedBit { offset } => {
                write!(f, "a bit of byte {offset} has flipped, and can be corrected")
            }
            Self::Unproven { bytes } => {
                write!(f, "the records in the last {bytes} bytes are complete, but not proven durable")
            }
            Self::WrongLog { expected, found } => {
                write!(f, "the file belongs to log {found}, not to {expected}")
            }
            Self::Version { min_reader } => {
                write!(f, "the segment needs format version {min_reader}, which this release cannot read")
            }
            Self::Meta { is_lost: true } => f.write_str("the file is missing or corrupt"),
            Self::Meta { is_lost: false } => f.write_str("one of the file's two slots is corrupt"),
            Self::Sidecar => f.write_str("the sidecar does not match its segment"),
            Self::NeverActivated => f.write_str("the file was created for a new segment, but never used"),
            Self::Pruned => f.write_str("the file belongs to a pruned segment"),
            Self::ForeignName { name } => {
                for letter in name.chars() {
                    // A control character could change the terminal, or begin a new line.
                    if letter.is_control() {
                        write!(f, "{}", letter.escape_default())?;
                    } else {
                        write!(f, "{letter}")?;
                    }
                }
                f.write_str(" does not belong to the log")
            }
            Self::Unreadable(error) => write!(f, "{error}: {}", error.source),
        }
    }
}
