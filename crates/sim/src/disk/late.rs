//! Changes that outlive their owner, and the locks that wait for them.
//!
//! An operation continues after its future is dropped. A direct write can also continue after a kill, as on io_uring.
//! It then lands at the worst moment: just after the next write to its file. The next holder of a lock waits for both.

use std::collections::BTreeMap;

use samestep_provider_traits::{Creation, OpenOptions};

use super::Disk;
use super::choice_site::ChoiceSite;
use super::fault_budget::CorruptionMap;
use super::operation::{Operation, Request};
use super::tree::InodeId;
use super::write::Write;
use crate::kernel::Kernel;
use crate::kernel::changes::FileClass;
use crate::kernel::fault_log::FaultFamily;
use crate::kernel::time::SimTime;
use crate::random::choice::ChoiceFamily;

#[derive(Debug, Default)]
pub(super) struct Late {
    /// When all changes in flight are complete.
    busy_until: SimTime,
    /// For each released lock, when the changes are complete that were in flight at its release.
    fences: BTreeMap<InodeId, SimTime>,
    /// The direct writes of killed processes that are still in flight.
    writes: Vec<LateWrite>,
    /// The direct writes of the process that is going down.
    interrupted: Vec<LateWrite>,
}

#[derive(Debug)]
struct LateWrite {
    inode: InodeId,
    offset: u64,
    bytes: Vec<u8>,
    /// The locks that its process held.
    locks: Vec<InodeId>,
}

impl Late {
    /// Notes an operation that begins `now`, and returns the time at which it completes: `over`, or later for a lock.
    pub(super) fn begin(&mut self, request: &Request, now: SimTime, over: SimTime) -> SimTime {
        let creates =
            matches!(request, Request::Open { options, .. } if options.creation() != Creation::Never);
        if creates || request.changes_file() || request.changes_names() {
            self.busy_until = self.busy_until.max(over);
        }
        if !matches!(request, Request::Lock { .. }) {
            return over;
        }
        self.fences.retain(|_, until| *until >= now);
        self.fences.values().fold(over, |over, until| over.max(until.after_nanos(1)))
    }

    pub(super) fn release(&mut self, lock: InodeId) {
        self.fences.insert(lock, self.busy_until);
    }

    /// Whether changes of the lock's former holder are in flight. That is so only for a call that began while it was held.
    pub(super) fn is_fenced(&self, lock: InodeId, now: SimTime) -> bool {
        self.fences.get(&lock).is_some_and(|until| *until > now)
    }

    /// Ends the operations of a node that has gone down. Only after a kill, its direct writes may continue.
    pub(super) fn node_down<E>(&mut self, kernel: &mut Kernel<E>, site: u32, has_power: bool) {
        let Self { mut writes, interrupted, .. } = std::mem::take(self);
        if has_power && kernel.allows(FaultFamily::DiskStall) {
            writes.extend(
                interrupted.into_iter().filter(|_| kernel.choices.pick(ChoiceFamily::Disk, site, 2) == 1),
            );
            self.writes = writes;
        }
    }
}

impl Disk {
    /// Notes an operation that had no effect before its process ended.
    pub(super) fn note_interrupted(&mut self, operation: &Operation) {
        if let Request::Write { file, offset } = operation.request
            && self.handle_mut(file).is_some_and(|handle| handle.is_direct)
        {
            let locks =
                self.tree.files().filter(|(_, file)| file.is_locked).map(|(inode, _)| inode).collect();
            let write =
                LateWrite { inode: self.inode_of(file), offset, bytes: operation.buffer.clone(), locks };
            self.late.interrupted.push(write);
        }
    }

    pub(super) fn end_operations<E>(&mut self, kernel: &mut Kernel<E>, has_power: bool) {
        self.late.node_down(kernel, ChoiceSite::LateWrite.of(self.node), has_power);
    }

    /// Lands the late writes to the file `inode`, or those that the lock `inode` waits for.
    pub(super) fn land_late_writes<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        corruption: &mut CorruptionMap,
        inode: InodeId,
    ) {
        let is_due = |write: &mut LateWrite| write.inode == inode || write.locks.contains(&inode);
        for LateWrite { inode, offset, bytes, .. } in
            self.late.writes.extract_if(.., is_due).collect::<Vec<_>>()
        {
            let Ok(found) = self.tree.use_file(inode) else { continue };
            found.write_count += 1;
            let number = found.write_count;
            let class = FileClass::of(&self.tree.path_of(inode));
            let file = self.add_handle(inode, OpenOptions::read_write().direct(), class);
            let _reported_to_no_one = self.write(kernel, &Write { file, offset, number }, &bytes);
            self.log_fault(kernel, FaultFamily::DiskStall, inode, &(offset..offset + bytes.len() as u64));
            self.release(kernel, corruption, file.handle);
        }
    }
}
