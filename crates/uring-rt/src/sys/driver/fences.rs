//! Keeps the fences of all locks of this process in the file table of each ring that writes.
//!
//! A direct write can outlive its process, and the kernel frees the table only after the ring's last operation. So the
//! next holder of any lock waits for that write. A ring gets the fences before its next write, because only its own thread
//! may change its table. A ring for sockets gets none: a zero-copy send lasts as long as its peer likes.

use std::collections::{BTreeMap, BTreeSet};
use std::os::fd::AsRawFd;
use std::sync::Weak;

use samestep_os_files::{Fence, FenceWatch};

use super::{Driver, Phase};
use crate::sys::ring::sqe::Opcode;

/// The fences of the process, by their numbers.
#[derive(Default)]
pub(super) struct Fences {
    watch: FenceWatch,
    live: BTreeMap<u64, Weak<Fence>>,
    /// The live fences that a ring may lack.
    missing: BTreeSet<u64>,
}

impl Fences {
    /// Whether a ring may keep the file of a fence that has ended.
    #[inline]
    pub(super) fn may_have_ended(&self) -> bool {
        !self.live.is_empty() && self.watch.has_updates()
    }

    pub(super) fn handle_new_ring(&mut self) {
        self.missing = self.live.keys().copied().collect();
    }
}

impl Driver {
    /// Lets each ring that writes files keep all fences. Returns `false` if one has too few slots.
    #[inline]
    pub(crate) fn hold_fences(&mut self) -> bool {
        self.fences.missing.is_empty() && !self.fences.watch.has_updates() || self.hold_new_fences()
    }

    /// Takes the fences that have ended out of the rings, so that their files are closed.
    #[cold]
    pub(crate) fn update_fences(&mut self) {
        for (number, fence) in self.fences.watch.take_updates() {
            if let Some(fence) = fence {
                self.fences.live.insert(number, fence);
                self.fences.missing.insert(number);
                continue;
            }
            self.fences.live.remove(&number);
            self.fences.missing.remove(&number);
            if self.phase != Phase::Leaked {
                self.file_rings().for_each(|ring| ring.unregister_fence(number));
            }
        }
    }

    #[cold]
    fn hold_new_fences(&mut self) -> bool {
        self.update_fences();
        let mut missing = std::mem::take(&mut self.fences.missing);
        missing.retain(|number| {
            let Some(fence) = self.fences.live[number].upgrade() else { return false };
            self.phase == Phase::Open
                && !self.file_rings().all(|ring| ring.register_fence(*number, fence.file().as_raw_fd()))
        });
        self.fences.missing = missing;
        self.fences.missing.is_empty()
    }
}

/// Whether the operation may change a file or a name.
#[inline(always)]
pub(super) fn is_change(op: &Opcode) -> bool {
    match op {
        Opcode::OpenAt { flags, .. } => flags & (libc::O_CREAT | libc::O_TRUNC) != 0,
        Opcode::RenameAt { .. }
        | Opcode::LinkAt { .. }
        | Opcode::UnlinkAt { .. }
        | Opcode::MkDirAt { .. } => true,
        _ => op.changes_contents(),
    }
}
