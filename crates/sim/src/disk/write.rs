//! Writes to the cache, and the allocation of space for them.

use std::io::{self, ErrorKind};

use super::contents::WriteEffect;
use super::faults::DiskFault;
use super::perform::check_length;
use super::tree::InodeId;
use super::{Disk, FileId};
use crate::disk::choice_site::ChoiceSite;
use crate::kernel::Kernel;
use crate::kernel::fault_log::FaultFamily;
use crate::random::choice::ChoiceFamily;

/// A write: its file, offset, and number among the changes of the file.
pub(super) struct Write {
    pub(super) file: FileId,
    pub(super) offset: u64,
    pub(super) number: u64,
}

impl Disk {
    pub(super) fn write<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        write: &Write,
        bytes: &[u8],
    ) -> io::Result<usize> {
        let &Write { file, offset, number } = write;
        self.check_writable(file)?;
        self.check_aligned(file, offset, bytes.len())?;
        if bytes.is_empty() {
            return Ok(0);
        }
        let end = check_length(offset, bytes.len() as u64)?;
        let (inode, unit) = (self.inode_of(file), self.unit(file));
        let fails = self.faults.write_error.acts(self.node, kernel.now, &mut kernel.choices);
        let mut count = bytes.len();
        if fails {
            let units = (bytes.len() / unit) as u64 + 1;
            let landed = kernel.choices.pick(ChoiceFamily::Disk, ChoiceSite::WriteError.of(self.node), units);
            count =
                self.whole_pages(inode, offset, usize::try_from(landed).expect("at most a buffer") * unit);
        } else if count > unit && self.faults.short_write.acts(self.node, kernel.now, &mut kernel.choices) {
            let shorter = self.shorter(kernel, ChoiceSite::ShortWrite, count, unit);
            if let shorter @ 1.. = self.whole_pages(inode, offset, shorter) {
                count = shorter;
                self.log_fault(kernel, FaultFamily::ShortIo, inode, &(offset + count as u64..end));
            }
        }
        let allocated = self.tree.file(inode).contents.allocated();
        if count > 0 && offset + count as u64 > allocated {
            let least = offset.max(allocated) + unit as u64;
            let end = match self.reserve_space(kernel, inode, least, offset + count as u64) {
                Ok(end) => end,
                // Bytes within the allocated space need no more space.
                Err(_) if offset < allocated => allocated,
                Err(error) => return Err(error),
            };
            let fits = usize::try_from(end - offset).expect("at most a buffer");
            count = count.min(fits - fits % unit);
            if count == 0 {
                return Err(ErrorKind::StorageFull.into());
            }
        }
        let effect = self.effect(kernel, count);
        if count > 0 {
            self.note_overwrite(inode, &(offset..offset + count as u64), number);
            self.journal_write(kernel.now, inode, &(offset..offset + count as u64), number);
            let contents = &mut self.tree.file_mut(inode).contents;
            contents.write(offset, &bytes[..count], number, effect, &mut self.pool);
            self.tree.touch(inode);
        }
        if fails {
            self.log_fault(kernel, FaultFamily::WriteError, inode, &(offset..end));
            return Err(io::Error::other(DiskFault::Write { offset, bytes: bytes.len() as u64 }));
        }
        Ok(count)
    }

    /// The part of the first `count` bytes of a write that an interruption can leave. ext4 copies whole pages.
    pub(super) fn whole_pages(&self, inode: InodeId, offset: u64, count: usize) -> usize {
        if self.journal.is_none() {
            return count;
        }
        let rest = offset.wrapping_add(count as u64) % self.tree.file(inode).contents.page_bytes();
        count.saturating_sub(usize::try_from(rest).expect("within a page"))
    }

    /// Draws what will happen to the bytes of a write when they are synced.
    fn effect<E>(&mut self, kernel: &mut Kernel<E>, bytes: usize) -> WriteEffect {
        let site = ChoiceSite::Write.of(self.node);
        if self.faults.phantom_write.acts(self.node, kernel.now, &mut kernel.choices) {
            return WriteEffect::Phantom;
        }
        if self.faults.misdirected_write.acts(self.node, kernel.now, &mut kernel.choices) {
            let site = ChoiceSite::MisdirectedWrite.of(self.node);
            let sectors = kernel.choices.within(ChoiceFamily::Disk, site, 1..MISDIRECTED_SECTORS_MAX);
            return WriteEffect::Misdirected { sectors };
        }
        if kernel.choices.happens(ChoiceFamily::Disk, site, self.faults.write_flip) {
            let bits = (bytes.min(self.sector_bytes) * 8) as u64;
            return WriteEffect::Flipped { bit: kernel.choices.pick(ChoiceFamily::Disk, site, bits) };
        }
        WriteEffect::Written
    }

    /// Allocates space for the file up to `end`, or at least up to `least`. Returns the end of the allocated space.
    pub(super) fn reserve_space<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        inode: InodeId,
        least: u64,
        end: u64,
    ) -> io::Result<u64> {
        let allocated = self.tree.file(inode).contents.allocated();
        let is_full = self.faults.is_full(kernel);
        if self.free_bytes_min < end - allocated {
            self.free_bytes_min = self.capacity_bytes.saturating_sub(self.tree.used_bytes());
        }
        let mut reach =
            if is_full { allocated } else { allocated.saturating_add(self.free_bytes_min).min(end) };
        // The rest of the last block is allocated already. A hole gets its blocks too: its write can come from a
        // mapping, for which Linux would have raised SIGBUS before the program went on.
        let contents = &self.tree.file(inode).contents;
        let block_bytes = contents.page_bytes();
        let owned = allocated.max(contents.len()).next_multiple_of(block_bytes);
        let needed = end.saturating_sub(owned).div_ceil(block_bytes);
        if self.is_filled(kernel.now) {
            let free = if least < end { self.take_last_blocks(kernel, needed) } else { 0 };
            reach = reach.min(owned + free * block_bytes);
        }
        if let Some(free) = self.recorder.as_mut().and_then(|recorder| recorder.allocate(needed)) {
            reach = reach.min(owned + free * block_bytes);
        }
        self.free_bytes_min -= reach - allocated;
        if reach < end {
            self.log_fault(kernel, FaultFamily::NoSpace, inode, &(reach..end));
        }
        if reach < least { Err(ErrorKind::StorageFull.into()) } else { Ok(reach) }
    }
}

/// A misdirected write goes to an offset fewer than this many sectors further on.
const MISDIRECTED_SECTORS_MAX: u64 = 64;
