//! Writes to the cache, and the allocation of space for them.

use std::io::{self, ErrorKind};
use std::ops::Range;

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

/// The kind of call that needs space.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Demand {
    /// It can be short.
    Write,
    /// The changed pages of a mapping. They get their blocks even on a full disk, because Linux would have raised SIGBUS
    /// before the program went on.
    Stores,
    Preallocation,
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
        if count > 0 {
            let is_storing = self.handle_mut(file).is_some_and(|handle| handle.is_storing);
            let demand = if is_storing { Demand::Stores } else { Demand::Write };
            let allocated = self.tree.file(inode).contents.allocated();
            let mut end = self.reserve_space(kernel, inode, &(offset..offset + count as u64), demand);
            if end < offset.max(allocated) + unit as u64 {
                end = end.min(allocated);
            }
            let fits = usize::try_from(end.saturating_sub(offset)).expect("at most a buffer");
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
        if self.journal.is_none() { count } else { self.up_to_page_end(inode, offset, count) }
    }

    /// The part of the first `count` bytes of a write that ends with a page.
    pub(super) fn up_to_page_end(&self, inode: InodeId, offset: u64, count: usize) -> usize {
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

    /// Allocates space for a range of the file. Returns the offset up to which there is space, at most the end of the range.
    pub(super) fn reserve_space<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        inode: InodeId,
        range: &Range<u64>,
        demand: Demand,
    ) -> u64 {
        let allocated = self.tree.file(inode).contents.allocated();
        let mut reach = range.end;
        if range.end > allocated {
            let is_full = self.faults.is_full(kernel);
            if self.free_bytes_min < range.end - allocated {
                self.free_bytes_min = self.capacity_bytes.saturating_sub(self.tree.used_bytes());
            }
            reach =
                if is_full { allocated } else { allocated.saturating_add(self.free_bytes_min).min(reach) };
        }
        if demand != Demand::Stores && (self.is_filled(kernel.now) || self.recorder.is_some()) {
            reach = reach.min(self.take_blocks(kernel, inode, range, demand));
        }
        self.free_bytes_min -= reach.saturating_sub(allocated);
        if reach < range.end {
            self.log_fault(kernel, FaultFamily::NoSpace, inode, &(reach..range.end));
        }
        reach
    }

    /// Takes blocks from a disk that a fault fills. Returns the offset of the first page that gets none.
    fn take_blocks<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        inode: InodeId,
        range: &Range<u64>,
        demand: Demand,
    ) -> u64 {
        let contents = &self.tree.file(inode).contents;
        let block_bytes = contents.page_bytes();
        let gaps = contents.pages_without_blocks(range);
        let needed = gaps.iter().map(|gap| gap.end - gap.start).sum::<u64>() / block_bytes;
        let granted = match &mut self.recorder {
            Some(recorder) => recorder.allocate(needed),
            None if demand == Demand::Write => self.take_last_blocks(kernel, needed),
            None => 0,
        };
        let mut free_bytes = granted * block_bytes;
        for gap in gaps {
            if free_bytes < gap.end - gap.start {
                return gap.start + free_bytes;
            }
            free_bytes -= gap.end - gap.start;
        }
        range.end
    }
}

/// A misdirected write goes to an offset fewer than this many sectors further on.
const MISDIRECTED_SECTORS_MAX: u64 = 64;
