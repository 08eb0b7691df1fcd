//! Keeps the fence of each lock until the changes that were in flight at its release have ended.

use std::os::fd::AsRawFd;
use std::sync::Arc;

use samestep_os_files::Fence;

use super::record::{Record, State};
use super::{Driver, Phase};
use crate::base::slots::Key;
use crate::sys::ring::sqe::Opcode;

/// The fences that are in the file tables of the rings.
#[derive(Default)]
pub(super) struct Fences {
    held: Vec<Arc<Fence>>,
    /// The fences of dropped locks, each with the operations that it waits for.
    pub(super) released: Vec<(Arc<Fence>, Vec<Key>)>,
}

impl Fences {
    pub(super) fn iter(&self) -> impl Iterator<Item = &Arc<Fence>> {
        self.held.iter().chain(self.released.iter().map(|(fence, _)| fence))
    }
}

impl Driver {
    /// Lets each ring that writes files keep `fence`, also after the end of this process. Returns `false` if one cannot.
    pub(crate) fn hold_fence(&mut self, fence: &Arc<Fence>) -> bool {
        self.fences.held.push(Arc::clone(fence));
        let mut rings = self.rings.iter_mut().enumerate().filter(|(number, _)| self.latency != Some(*number));
        rings.all(|(_, state)| state.ring.register_fence(fence.file().as_raw_fd()))
    }

    /// Undoes [`Self::hold_fence`], once the changes that are in flight now have ended.
    pub(crate) fn release_fence(&mut self, fence: &Arc<Fence>) {
        let Some(at) = self.fences.held.iter().position(|held| Arc::ptr_eq(held, fence)) else { return };
        let changes = self.records.iter().filter(|(_, record)| is_changing(record)).map(|(key, _)| key);
        let released = (self.fences.held.swap_remove(at), changes.collect());
        self.fences.released.push(released);
        self.end_fences();
    }

    /// Drops the released fences whose operations have ended.
    #[cold]
    pub(super) fn end_fences(&mut self) {
        let Self { fences, records, rings, phase, .. } = self;
        fences.released.retain_mut(|(fence, keys)| {
            keys.retain(|key| records.get(*key).is_some_and(is_changing));
            if keys.is_empty() && *phase != Phase::Leaked {
                for state in rings.iter_mut() {
                    state.ring.unregister_file(fence.file().as_raw_fd());
                }
            }
            !keys.is_empty()
        });
    }

    /// Keeps all fences until the process ends, if a change is in flight that the driver no longer awaits.
    pub(super) fn leak_fences(&mut self) {
        if self.records.iter().any(|(_, record)| is_changing(record)) {
            std::mem::forget(std::mem::take(&mut self.fences));
        }
    }
}

/// Whether the operation may still change a file or a name.
fn is_changing(record: &Record) -> bool {
    let changes = match record.op {
        Opcode::OpenAt { flags, .. } => flags & (libc::O_CREAT | libc::O_TRUNC) != 0,
        Opcode::Write { .. }
        | Opcode::Fallocate { .. }
        | Opcode::Deallocate { .. }
        | Opcode::Truncate { .. }
        | Opcode::RenameAt { .. }
        | Opcode::LinkAt { .. }
        | Opcode::UnlinkAt { .. }
        | Opcode::MkDirAt { .. } => true,
        _ => false,
    };
    changes && !matches!(record.state, State::Ended(_))
}
