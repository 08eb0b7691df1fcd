//! Recovery on a full disk: the newest segment continues where it ends, and no new one is started.

use bytes::Bytes;

use crate::format::{to_u64, to_usize};
use crate::log::pending::Rewrite;
use crate::log::{Active, Log};
use crate::op::{FileName, Op};

/// The newest segment as a crash left it, and how to continue it.
///
/// Its unproven records are written again, byte for byte. The dropped bytes after them are overwritten with zeros, so
/// they are lost as evidence. This needs no space, because all of these bytes are already allocated.
#[derive(Debug)]
pub(crate) struct InPlace {
    pub(crate) active: Active,
    /// The content from the first unproven byte to the last byte that is not zero.
    pub(crate) tail: Bytes,
    /// Offset of `tail`.
    pub(crate) tail_start: u64,
}

impl Log {
    /// Cancels the segment that the recovery was to start, and continues the old one. Returns false if that is
    /// impossible.
    pub(in crate::log) fn recover_in_place(&mut self) -> bool {
        let Some(InPlace { active, tail, tail_start }) = self.rotator.take_in_place() else { return false };
        let file = FileName::Segment(active.id);
        let unproven = to_usize(active.end - tail_start).min(tail.len());
        let mut offset = tail_start;
        for (part, is_kept) in [(tail.slice(..unproven), true), (tail.slice(unproven..), false)] {
            for start in (0..part.len()).step_by(WRITE_BYTES) {
                let bytes = part.slice(start..part.len().min(start + WRITE_BYTES));
                let len = to_u64(bytes.len());
                self.pending_ops.push_rewrite(Rewrite::Copy { file, offset, bytes, is_kept });
                offset += len;
            }
        }
        self.pending_ops.push_rewrite(Rewrite::Op(Op::SyncData { file }));
        self.active = active;
        true
    }
}

/// Maximum size of one write.
const WRITE_BYTES: usize = 1 << 20;
