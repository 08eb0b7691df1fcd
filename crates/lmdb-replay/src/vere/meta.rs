//! The table META: the ship's identity and the version of the log.
//!
//! Keys are plain strings. Values are little-endian numbers without trailing zero bytes, so zero is an empty value.

pub(super) mod ship_name;

use samestep_lmdb_log::ReadAt;
use samestep_lmdb_log::ReadError;
use samestep_lmdb_log::{DataFile, Pair};

/// The identity of a ship. Every epoch stores a copy of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The ship's number. 0 is ~zod.
    pub who: u128,
    /// Whether the ship is a fake ship, for development, which never connects to the network.
    pub is_fake: bool,
    /// Number of events that boot the ship: at least 1, less than 2^31.
    pub life: u32,
}

/// The content of the table META, which every data file contains. Fields that cannot be decoded are `None`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct MetaRecord {
    /// The disk version: 1, 2 or 3.
    pub version: Option<u8>,
    /// The ship's number.
    pub who: Option<u128>,
    /// Whether the ship is a fake ship.
    pub is_fake: Option<bool>,
    /// Number of events that boot the ship.
    pub life: Option<u32>,
    /// The keys that are missing or cannot be decoded.
    pub issues: Vec<MetaIssue>,
}

impl MetaRecord {
    /// Reads META. If there is no such table, each key is an issue.
    pub(crate) fn read<R: ReadAt + ?Sized>(file: &DataFile<R>) -> Result<Self, ReadError> {
        let pairs = match file.table(TABLE.as_bytes())? {
            Some(table) => file.pairs(table)?,
            None => Vec::new(),
        };
        Ok(Self::decode(&pairs))
    }

    /// Decodes the pairs of META. Ignores unknown keys.
    pub(crate) fn decode(pairs: &[Pair]) -> Self {
        let mut record = Self::default();
        let mut number = |key: &'static str, bytes_max: usize| {
            let value = pairs.iter().find(|(found, _)| found == key.as_bytes()).map(|(_, value)| value);
            let kind = match value {
                None => MetaIssueKind::Missing,
                Some(value) if value.len() > bytes_max => {
                    MetaIssueKind::TooLong { bytes: value.len(), bytes_max }
                }
                Some(value) => {
                    let mut bytes = [0; 16];
                    bytes[..value.len()].copy_from_slice(value);
                    return Some(u128::from_le_bytes(bytes));
                }
            };
            record.issues.push(MetaIssue { key, kind });
            None
        };
        let (version, who) = (number("version", 1), number("who", 16));
        let (fake, life) = (number("fake", 1), number("life", 4));
        let wrong = |key, found| MetaIssue { key, kind: MetaIssueKind::Value { found } };
        match version {
            Some(version @ 1..=3) => record.version = u8::try_from(version).ok(),
            Some(found) => record.issues.push(wrong("version", found)),
            None => {}
        }
        record.who = who;
        match fake {
            // A loobean: 0 is yes.
            Some(fake @ 0..=1) => record.is_fake = Some(fake == 0),
            Some(found) => record.issues.push(wrong("fake", found)),
            None => {}
        }
        match life {
            Some(life) if (1..1 << 31).contains(&life) => record.life = u32::try_from(life).ok(),
            Some(found) => record.issues.push(wrong("life", found)),
            None => {}
        }
        record
    }

    /// The identity of the ship, if all of its keys could be decoded.
    pub fn identity(&self) -> Option<Identity> {
        Some(Identity { who: self.who?, is_fake: self.is_fake?, life: self.life? })
    }
}

impl Identity {
    /// Encodes the pairs of META for Vere.
    pub(crate) fn pairs(&self, version: u8) -> [(&'static str, Vec<u8>); 4] {
        let stripped = |number: u128| {
            let bytes = number.to_le_bytes();
            let len = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
            bytes[..len].to_vec()
        };
        [
            ("version", stripped(version.into())),
            ("who", stripped(self.who)),
            ("fake", stripped(u128::from(!self.is_fake))),
            ("life", stripped(self.life.into())),
        ]
    }
}

/// A key of the table META that is missing or cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("META {key}: {kind}{}", self.expected())]
pub struct MetaIssue {
    /// The name of the key.
    pub key: &'static str,
    /// The problem with the key.
    pub kind: MetaIssueKind,
}

impl MetaIssue {
    /// The valid values of the key, if the value is out of range.
    fn expected(&self) -> &'static str {
        match (self.kind, self.key) {
            (MetaIssueKind::Value { .. }, "version") => ", but must be from 1 to 3",
            (MetaIssueKind::Value { .. }, "fake") => ", but must be 0 or 1",
            (MetaIssueKind::Value { .. }, "life") => ", but must be from 1 to 2147483647",
            _ => "",
        }
    }
}

/// The problem with a key of the table META.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MetaIssueKind {
    /// The key is missing.
    #[error("missing")]
    Missing,
    /// The value is longer than any that Vere writes.
    #[error("the value has {bytes} bytes, but at most {bytes_max} are valid")]
    TooLong {
        /// The length of the value, in bytes.
        bytes: usize,
        /// The maximum length, in bytes.
        bytes_max: usize,
    },
    /// The value is out of range.
    #[error("the value is {found}")]
    Value {
        /// The value.
        found: u128,
    },
}

/// The newest known disk version.
pub(crate) const DISK_VERSION_MAX: u8 = 3;
/// The name of the table.
pub(crate) const TABLE: &str = "META";

#[cfg(test)]
mod tests;
