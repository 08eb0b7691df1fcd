//! Changes of a file's size that a journal can lose. They take effect on the medium at once, and a crash undoes them.

use std::collections::BTreeMap;
use std::ops::Range;

use super::{Cached, Contents};
use crate::disk::medium::Media;

/// The size of a file before a change.
#[derive(Debug)]
pub(in crate::disk) struct Undo {
    len: u64,
    durable_len: u64,
    allocated: u64,
    written_end: u64,
    tail: Option<Tail>,
}

/// The part of a file that a truncation to `len` removes.
#[derive(Debug)]
struct Tail {
    len: u64,
    media: Media,
    cached: BTreeMap<u64, Cached>,
}

impl Contents {
    /// Records the size before a change that leaves at least `len_min` bytes.
    pub(in crate::disk) fn before_change(&self, len_min: u64) -> Undo {
        let tail = (len_min < self.len).then(|| {
            let cached = self.cached.range(len_min / self.sector_bytes as u64..);
            let cached = cached.map(|(sector, cached)| (*sector, cached.clone())).collect();
            Tail { len: len_min, media: self.media.tail(len_min), cached }
        });
        let &Self { len, durable_len, allocated, written_end, .. } = self;
        Undo { len, durable_len, allocated, written_end, tail }
    }

    /// Whether the length has changed since `before`, or a write needed a new block.
    pub(in crate::disk) fn is_resized_since(&self, before: &Undo) -> bool {
        self.len != before.len || self.written_end > before.blocks_end()
    }

    /// Whether a write since `before` needed a block that was not preallocated.
    pub(in crate::disk) fn needs_blocks_since(&self, before: &Undo) -> bool {
        self.allocated > before.allocated.next_multiple_of(BLOCK_BYTES)
    }

    /// Puts the length on the medium, without the cached sectors.
    pub(in crate::disk) fn store_len(&mut self) {
        self.make_length_durable();
        self.media.truncate(self.len);
    }

    /// Returns to the size of `before`. Later changes must be undone first. Overwrites of older blocks stay in the
    /// cache. Returns the range that may differ now.
    pub(in crate::disk) fn undo(&mut self, before: Undo) -> Option<Range<u64>> {
        let size = self.sector_bytes as u64;
        let mut start = before.len.min(before.blocks_end());
        let (is_changed, end) = (self.is_resized_since(&before), self.len.max(before.len));
        self.cached.split_off(&start.div_ceil(size));
        self.media.truncate(start);
        self.jumps.retain(|jump| jump.end <= before.len);
        (self.len, self.allocated, self.written_end) = (before.len, before.allocated, before.written_end);
        (self.durable_len, self.len_least) = (before.durable_len, before.durable_len);
        let Some(tail) = before.tail else { return is_changed.then_some(start..end) };
        self.cached.split_off(&(tail.len / size));
        self.cached.extend(tail.cached);
        self.media.restore_tail(tail.len, tail.media);
        start = start.min(tail.len);
        Some(start..end)
    }
}

impl Undo {
    /// The end of the last block that was written.
    fn blocks_end(&self) -> u64 {
        self.written_end.next_multiple_of(BLOCK_BYTES)
    }
}

/// The default block size of ext4.
const BLOCK_BYTES: u64 = 4096;
