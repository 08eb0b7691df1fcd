//! Corruption in a segment: its kind and its position.

use std::fmt;

use samestep_replay_traits::Index;

use crate::id::SegmentId;

/// Corruption in a segment: bytes are missing, or differ from those that were written. `Display` prints the kind and
/// the location of the corruption.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub struct Damage {
    /// The corrupt segment.
    pub segment: SegmentId,
    /// The offset of the corruption in the segment's file. For a corrupt record, this is the start of its header.
    pub offset: u64,
    /// The kind of corruption.
    pub kind: DamageKind,
    /// The offset up to which the segment is proven to have been durable, if there is a proof.
    pub proven_end: Option<u64>,
    /// The index and `aux` (for example, the term) of the corrupt entry, if its header is intact. A replica can then
    /// fetch the entry from another node.
    pub identity: Option<(Index, u64)>,
}

impl Damage {
    pub(crate) fn new(segment: SegmentId, kind: DamageKind) -> Self {
        Self { segment, offset: 0, kind, proven_end: None, identity: None }
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "segment {}: {} at byte {}", self.segment, self.kind, self.offset)?;
        if let Some(end) = self.proven_end {
            write!(f, ", durable up to byte {end}")?;
        }
        match self.identity {
            Some((index, aux)) => write!(f, ", record {index} with aux {aux}"),
            None => Ok(()),
        }
    }
}

/// The kind of corruption in a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DamageKind {
    /// The segment's file is missing, although a later segment or `wal.meta` proves that it existed.
    Missing,
    /// The segment's header is not valid, although the segment was in use.
    SegmentHeader,
    /// The segment's header does not match its file name or its neighbours. The files were moved or swapped.
    Order,
    /// The segment's file is shorter than its contents, or its length differs from the one in the header.
    Length,
    /// Records before the start of the next segment are missing. The file is probably an older copy.
    End,
    /// There is no valid frame (encoded record) at a position where one must start.
    FrameHeader,
    /// A record does not follow the one before it: the header checksum that it stores for its predecessor does not
    /// match.
    Chain,
    /// The checksum of a payload does not match.
    Payload,
    /// The indices of the entries are not consecutive, or a truncation removes entries that are not in its segment.
    Sequence,
    /// The log recorded a durable position that lies inside a record.
    Promise,
}

// These texts are part of the transcripts of the lanes: a change alters `determinism.lock`.
impl fmt::Display for DamageKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Missing => "file is missing",
            Self::SegmentHeader => "corrupt segment header",
            Self::Order => "header belongs elsewhere",
            Self::Length => "wrong file length",
            Self::End => "missing records (is this an older copy of the file?)",
            Self::FrameHeader => "corrupt frame header",
            Self::Chain => "frame out of order",
            Self::Payload => "corrupt payload",
            Self::Sequence => "index out of order",
            Self::Promise => "recorded durable position inside a frame",
        })
    }
}
