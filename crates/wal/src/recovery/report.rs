//! The report of opening a log.

use samestep_replay_traits::Index;

use crate::id::SegmentId;

/// The state in which opening found a log, and the changes that opening made to it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecoveryReport {
    /// Whether opening created the log, continued it or recovered it.
    pub outcome: OpenOutcome,
    /// The kind of bytes that follow the last complete record.
    pub tail: TailFound,
    /// Number of invalid bytes after the last complete record, which opening dropped. They are a torn write,
    /// or [corruption that looks like one](crate::guide::format#the-tail-rule). So a replica that finds any
    /// may have lost records that it has acknowledged.
    ///
    /// The bytes stay in the old segment's file until the segment is pruned, except those that may belong to a pruned
    /// record. On a full disk, they are overwritten with zeros instead.
    pub dropped_bytes: u64,
    /// Number of entries that were valid but not proven durable. Opening kept them: it copied them into a new segment
    /// or, on a full disk, wrote them again in place.
    pub rehomed_entries: u64,
    /// First index that is not pruned.
    pub first_index: Index,
    /// Index that the next entry gets.
    pub next_index: Index,
    /// Number of segments before opening, including the newest. 0 if there was no log.
    pub segment_count: usize,
    /// Number of pruned segments whose files an interrupted prune had left. Opening removes these files.
    pub removed_segments: usize,
    /// A segment whose file was created before a crash but never used, if there is one. Opening removes the file.
    pub discarded_segment: Option<SegmentId>,
    /// Whether `wal.meta` was missing or corrupt. If so, opening rebuilds it from the segments.
    pub is_meta_rebuilt: bool,
}

/// Whether opening created the log, continued it or recovered it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OpenOutcome {
    /// There was no log. Opening created one.
    Created,
    /// All records were proven durable, as after a close. The log continues in the same segment.
    Clean,
    /// The log was not closed. The log continues in a new segment or, on a full disk, in the same one.
    Recovered,
}

/// The kind of bytes that follow the last complete record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TailFound {
    /// No trace of a later write follows the last complete record: only zeros, or the old content of a reused file.
    Empty,
    /// Zeros with a single set bit, at an offset that was never written. The bit is ignored.
    StrayBit,
    /// A write that a crash interrupted. Its bytes are dropped.
    Torn,
    /// Either a write that a crash interrupted, or a complete write that was corrupted later: the two look the same.
    /// Nothing proves that these bytes were durable, so they are dropped. See [`RecoveryReport::dropped_bytes`].
    Unexplained,
    /// The last records differed from the written ones in one bit, because of corruption or an interrupted write. Opening
    /// has corrected the bit, and has kept the records. A read-only log changes no file, so it reports the affected
    /// entry as corrupt when it is read.
    CorrectedBit,
}
