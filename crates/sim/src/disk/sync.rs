//! Syncs, which make written data durable, or lose it.

use std::io;
use std::ops::Range;

use super::contents::{Covered, Flushed, WriteEffect};
use super::faults::DiskFault;
use super::tree::InodeId;
use super::{Disk, FileId};
use crate::disk::choice_site::ChoiceSite;
use crate::disk::fault_budget::CorruptionMap;
use crate::kernel::Kernel;
use crate::kernel::fault_log::FaultFamily;
use crate::kernel::time::SimTime;
use crate::random::choice::ChoiceFamily;

impl Disk {
    pub(super) fn sync<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        corruption: &mut CorruptionMap,
        file: FileId,
        write: u64,
        range: Option<&Range<u64>>,
    ) -> io::Result<()> {
        let inode = self.inode_of(file);
        let handle = self.handle_mut(file).expect("a file must stay open while it is in use");
        if handle.is_poisoned {
            return Err(io::Error::other(DiskFault::Poisoned));
        }
        if let Some(error) = handle.dropped_error.take() {
            return Err(error);
        }
        let has_earlier_error = std::mem::take(&mut handle.has_unreported_error);
        if self.faults.sync_failure.acts(self.node, kernel.now, &mut kernel.choices) {
            for handle in self.handles.iter_mut().flatten().filter(|handle| handle.inode == inode) {
                handle.is_poisoned = true;
            }
            self.lose_dirty_data(kernel, inode, write);
            return Err(io::Error::other(DiskFault::Sync));
        }
        if self.fails_sync_once(kernel, file, write) {
            return Err(io::Error::other(DiskFault::Sync));
        }
        let covered = self.tree.file(inode).contents.covered_by(write, range);
        self.write_back(kernel, corruption, inode, &covered, kernel.now);
        if has_earlier_error { Err(io::Error::other(DiskFault::Sync)) } else { Ok(()) }
    }

    /// Writes the length of a file, and its `covered` bytes. With a journal, new lengths and extents
    /// enter that at `time`, and are durable only with its commit.
    pub(super) fn write_back<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        corruption: &mut CorruptionMap,
        inode: InodeId,
        covered: &Covered,
        time: SimTime,
    ) {
        let mut flushed = std::mem::take(&mut self.flushed);
        let contents = &mut self.tree.file_mut(inode).contents;
        match &mut self.journal {
            Some(journal) => journal.write_back(time, inode, contents, covered, &mut flushed),
            None => contents.flush(covered, &mut flushed),
        }
        for sector in flushed.drain(..) {
            self.flush(kernel, corruption, inode, &sector);
            self.pool.give(sector.bytes);
        }
        self.flushed = flushed;
    }

    pub(super) fn lose_dirty_data<E>(&mut self, kernel: &mut Kernel<E>, inode: InodeId, write: u64) {
        let lost = self.tree.file_mut(inode).contents.lose(write);
        for range in &lost {
            self.log_fault(kernel, FaultFamily::SyncFailure, inode, range);
        }
        if lost.is_empty() {
            self.log_fault(kernel, FaultFamily::SyncFailure, inode, &(0..0));
        }
        if kernel.choices.pick(ChoiceFamily::Disk, ChoiceSite::SyncFailure.of(self.node), 2) == 1 {
            self.tree.file_mut(inode).contents.forget_lost();
        }
    }

    /// Writes one sector to the medium, or applies the fault that was drawn for it.
    fn flush<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        corruption: &mut CorruptionMap,
        inode: InodeId,
        flushed: &Flushed,
    ) {
        let (sector, size) = (flushed.sector, self.sector_bytes as u64);
        let range = self.sector_range(sector);
        let contents = &self.tree.file(inode).contents;
        let sectors = contents.media_sectors().max(contents.len().div_ceil(size)).max(1);
        let (family, target) = match flushed.effect {
            WriteEffect::Phantom => (FaultFamily::PhantomWrite, None),
            WriteEffect::Misdirected { sectors: further } => {
                (FaultFamily::MisdirectedWrite, Some((sector + further) % sectors))
            }
            WriteEffect::Flipped { .. } => (FaultFamily::BitRot, Some(sector)),
            WriteEffect::Written | WriteEffect::Lost => return self.persist(corruption, inode, flushed),
        };
        let reaches = target.unwrap_or(sector);
        let both = range.start.min(reaches * size)..range.end.max((reaches + 1) * size);
        let is_moved = target.is_some_and(|target| target != sector);
        let is_seen = match flushed.effect {
            WriteEffect::Flipped { .. } => true,
            WriteEffect::Misdirected { .. } if !is_moved => false,
            _ => *self.tree.file(inode).contents.on_medium(sector) != *flushed.bytes,
        };
        if !is_seen || !self.may_corrupt(corruption, inode, &both) {
            return self.persist(corruption, inode, flushed);
        }
        match (flushed.effect, target) {
            (WriteEffect::Flipped { bit }, _) => {
                let mut bytes = flushed.bytes.clone();
                bytes[usize::try_from(bit / 8).expect("within a sector")] ^= 1 << (bit % 8);
                self.tree.file_mut(inode).contents.persist(sector, &bytes);
            }
            (_, Some(target)) => {
                self.tree.file_mut(inode).contents.persist(target, &flushed.bytes);
                let range = self.sector_range(target);
                self.mark_corrupt(corruption, inode, &range);
                self.log_fault(kernel, family, inode, &range);
            }
            (_, None) => {}
        }
        self.mark_corrupt(corruption, inode, &range);
        self.log_fault(kernel, family, inode, &range);
    }

    /// Writes one sector to the medium. Corruption counts as repaired only where the program wrote, because the other
    /// bytes were read from the medium.
    fn persist(&mut self, corruption: &mut CorruptionMap, inode: InodeId, flushed: &Flushed) {
        let contents = &mut self.tree.file_mut(inode).contents;
        contents.persist(flushed.sector, &flushed.bytes);
        if corruption.has_corruption() {
            let (len, sector) = (contents.len(), self.sector_range(flushed.sector));
            let start = sector.start + flushed.written.start as u64;
            let end = sector.start + flushed.written.end as u64;
            // Nothing beyond the end of the file needs a repair.
            let end = if end < len { end } else { sector.end };
            corruption.repaired(self.node, &self.tree.path_of(inode), &(start..end));
        }
    }
}
