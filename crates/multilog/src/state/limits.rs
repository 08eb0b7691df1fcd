//! The sizes that follow from the options and from the disk.

use samestep_wal::{CommitPolicy, Index, Options};

use crate::batch::Batch;
use crate::error::Error;
use crate::location::RECORD_BYTES_LIMIT;

#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_field_names, reason = "units come last in a name")]
pub(crate) struct Limits {
    record_bytes: u64,
    batch_bytes: u64,
    /// The size of a segment of the write-ahead log.
    pub(super) segment_bytes: u64,
    /// The size at which a group takes no further batch.
    pub(super) group_bytes: u64,
}

impl Limits {
    /// The limits on a disk of `total_bytes`, which is 0 if that size is unknown.
    pub(crate) fn new(options: &Options, total_bytes: u64) -> Self {
        let share = if total_bytes == 0 { u64::MAX } else { (total_bytes / 8).max(8 << 10) };
        let segment_bytes = options.segment_bytes.min(share);
        Self {
            record_bytes: options.record_bytes_max.min(RECORD_BYTES_LIMIT).into(),
            batch_bytes: options.batch_bytes_max.min(BATCH_BYTES_LIMIT),
            segment_bytes,
            group_bytes: (segment_bytes / 4).min(1 << 20),
        }
    }

    /// The options of the write-ahead log. Its batches also hold a rewrite, a manifest and a summary.
    pub(crate) fn wal_options(options: &Options) -> Options {
        let options = options.clone().commit(CommitPolicy::StrictSync).first_index(Index::new(1));
        options.record_bytes_max(1 << 30).batch_bytes_max(2 << 30).keeps_corrupt_entries(true)
    }

    pub(super) fn check(&self, batch: &Batch) -> Result<(), Error> {
        let sizes = [
            ("record", batch.largest_record as u64, self.record_bytes),
            ("state record", batch.largest_state as u64, STATE_BYTES_MAX),
            ("batch", batch.bytes(), self.batch_bytes),
        ];
        let excess = sizes.into_iter().find(|(_, bytes, bytes_max)| bytes > bytes_max);
        excess.map_or(Ok(()), |(what, bytes, bytes_max)| Err(Error::TooLarge { what, bytes, bytes_max }))
    }

    /// Whether `batch` can take a further record of `bytes`.
    #[cfg(feature = "openraft")]
    pub(crate) fn has_room(&self, batch: &Batch, bytes: usize) -> bool {
        batch.bytes() + (bytes + crate::batch::CHANGE_BYTES) as u64 <= self.batch_bytes
    }

    /// The size at which a zone ends, if all zones have `total_bytes`. A small store has small zones, so that it can
    /// free most of its space.
    pub(super) fn zone_bytes(&self, total_bytes: u64) -> u64 {
        (total_bytes / 16).clamp(64 << 10, 16 << 20).min(self.segment_bytes / 4)
    }

    /// The size that the reserve needs. A rewrite may copy a segment and the zones across its ends before it frees one,
    /// but no more than `live_bytes`. The rest is for manifests and the headers of segments.
    pub(super) fn reserve_bytes(&self, live_bytes: u64, largest_zone_bytes: u64) -> u64 {
        live_bytes.min(self.segment_bytes + 2 * largest_zone_bytes) + self.group_bytes + (64 << 10)
    }
}

const STATE_BYTES_MAX: u64 = 64 << 10;
const BATCH_BYTES_LIMIT: u64 = 512 << 20;
