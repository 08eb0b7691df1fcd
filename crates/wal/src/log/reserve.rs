//! The file `wal.reserve`, whose space lets an open and a prune write on a full disk.
//!
//! Both only overwrite, but with copy on write that needs space too. An append gets the reserve only if the log has no
//! entry, because its new segment then frees the old one.

use crate::log::Log;
use crate::op::{FileName, Op};

/// The state of the file. Its operations are optional: after a failure, the next rotation tries again.
#[derive(Debug, Default)]
pub(super) struct Reserve {
    exists: bool,
    /// The length that the file is known to have.
    bytes: u64,
    wanted_bytes: u64,
    step: Step,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Step {
    #[default]
    Open,
    Allocate,
    Sync,
    Close,
}

impl Reserve {
    pub(super) fn new(exists: bool) -> Self {
        Self { exists, ..Self::default() }
    }

    /// The length of the file. If an earlier open has allocated it, the length is taken to be `usual_bytes`.
    pub(super) fn bytes(&self, usual_bytes: u64) -> u64 {
        if self.exists && self.bytes == 0 { usual_bytes } else { self.bytes }
    }

    pub(super) fn want(&mut self, bytes: u64) {
        self.wanted_bytes = bytes;
    }

    /// Returns the file to remove, if there is one. Half of `full_bytes` are then reserved again, so that appends
    /// cannot take the space that the next prune needs.
    pub(super) fn give_up(&mut self, full_bytes: u64) -> Option<FileName> {
        self.exists.then(|| {
            *self = Self { wanted_bytes: full_bytes / 2, ..Self::default() };
            FileName::Reserve
        })
    }

    pub(super) fn next_op(&self) -> Option<Op> {
        let file = FileName::Reserve;
        Some(match self.step {
            Step::Open if self.bytes >= self.wanted_bytes => return None,
            Step::Open if self.exists => Op::Open { file },
            Step::Open => Op::Create { file },
            Step::Allocate => Op::WriteZeros { file, len: self.wanted_bytes, may_be_hole: true },
            Step::Sync => Op::SyncData { file },
            Step::Close => Op::Close { file },
        })
    }

    pub(super) fn complete(&mut self, has_succeeded: bool) {
        self.exists = has_succeeded || self.step != Step::Open;
        if !has_succeeded {
            self.wanted_bytes = 0;
        }
        self.step = match (self.step, has_succeeded) {
            (Step::Open, true) => Step::Allocate,
            (Step::Allocate, true) => {
                self.bytes = self.wanted_bytes;
                Step::Sync
            }
            (Step::Allocate | Step::Sync, _) => Step::Close,
            (Step::Open | Step::Close, _) => Step::Open,
        };
    }
}

impl Log {
    /// The size of the reserve: a quarter of a segment, so that a recovery can write its last groups again. Logs with
    /// the tiny segments of tests have none.
    pub(super) fn reserve_bytes(&self) -> u64 {
        let bytes = self.active.capacity.min(self.segment_bytes_max) / 4;
        if bytes < BYTES_MIN { 0 } else { bytes.min(BYTES_MAX) }
    }
}

const BYTES_MIN: u64 = 16 << 10;
const BYTES_MAX: u64 = 4 << 20;
