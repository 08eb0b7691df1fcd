//! Reads, and the decay of bytes on the medium.

use std::io;
use std::ops::Range;

use super::faults::DiskFault;
use super::tree::InodeId;
use super::{Disk, FileId};
use crate::disk::choice_site::ChoiceSite;
use crate::disk::fault_budget::CorruptionMap;
use crate::kernel::Kernel;
use crate::kernel::fault_log::FaultFamily;
use crate::random::choice::ChoiceFamily;

impl Disk {
    pub(super) fn read<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        corruption: &mut CorruptionMap,
        file: FileId,
        offset: u64,
        bytes: usize,
        buffer: &mut Vec<u8>,
    ) -> io::Result<usize> {
        self.check_aligned(file, offset, bytes)?;
        let inode = self.inode_of(file);
        let len = self.tree.file(inode).contents.len();
        let there = usize::try_from(len.saturating_sub(offset)).map_or(bytes, |there| there.min(bytes));
        if there == 0 {
            return Ok(0);
        }
        let range = offset..offset + there as u64;
        self.decay(kernel, corruption, inode, &range);
        let fails = self.faults.read_error.acts(self.node, kernel.now, &mut kernel.choices);
        if fails || self.tree.file(inode).contents.is_bad(range.clone()) {
            self.log_fault(kernel, FaultFamily::ReadError, inode, &range);
            return Err(io::Error::other(DiskFault::Read { offset, bytes: there as u64 }));
        }
        let unit = self.unit(file);
        let mut count = there;
        if there > unit && self.faults.short_read.acts(self.node, kernel.now, &mut kernel.choices) {
            count = self.shorter(kernel, ChoiceSite::ShortRead, there, unit);
            self.log_fault(kernel, FaultFamily::ShortIo, inode, &(offset + count as u64..range.end));
        }
        buffer.clear();
        buffer.resize(count, 0);
        self.tree.file(inode).contents.read(offset, buffer);
        if self.faults.misdirected_read.acts(self.node, kernel.now, &mut kernel.choices) {
            self.misdirect(kernel, inode, offset, buffer);
        }
        Ok(count)
    }

    /// Replaces the bytes that were read from `offset` with those of another offset, if they differ.
    fn misdirect<E>(&mut self, kernel: &mut Kernel<E>, inode: InodeId, offset: u64, buffer: &mut [u8]) {
        let (file, sector) = self.some_sector(kernel, ChoiceSite::MisdirectedRead);
        let (Some(file), size) = (file, self.sector_bytes as u64) else { return };
        let from = sector * size + offset % size;
        let mut other = vec![0; buffer.len()];
        self.tree.file(file).contents.read(from, &mut other);
        if other != buffer {
            buffer.copy_from_slice(&other);
            let range = offset..offset + buffer.len() as u64;
            self.log_fault(kernel, FaultFamily::MisdirectedRead, inode, &range);
        }
    }

    /// Applies the faults that corrupt durable bytes before a read of `range`. Some corrupt this range, others any
    /// file.
    fn decay<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        corruption: &mut CorruptionMap,
        inode: InodeId,
        range: &Range<u64>,
    ) {
        let site = ChoiceSite::Read.of(self.node);
        if kernel.choices.happens(ChoiceFamily::Disk, site, self.faults.read_flip) {
            let bit = kernel.choices.within(ChoiceFamily::Disk, site, range.start * 8..range.end * 8);
            self.rot(kernel, corruption, inode, bit);
        }
        if self.faults.bit_rot.acts(self.node, kernel.now, &mut kernel.choices) {
            let (file, sector) = self.some_sector(kernel, ChoiceSite::BitRot);
            let bits = self.sector_bytes as u64 * 8;
            let bit = kernel.choices.pick(ChoiceFamily::Disk, ChoiceSite::BitRot.of(self.node), bits);
            if let Some(file) = file {
                self.rot(kernel, corruption, file, sector * bits + bit);
            }
        }
        if self.faults.latent_error.acts(self.node, kernel.now, &mut kernel.choices) {
            let (file, sector) = self.some_sector(kernel, ChoiceSite::LatentError);
            if let Some(file) = file {
                self.make_unreadable(kernel, corruption, file, sector);
            }
        }
    }

    fn rot<E>(&mut self, kernel: &mut Kernel<E>, corruption: &mut CorruptionMap, inode: InodeId, bit: u64) {
        let range = bit / 8..bit / 8 + 1;
        if self.may_corrupt(corruption, inode, &range) && self.tree.file_mut(inode).contents.flip_durable(bit)
        {
            self.mark_corrupt(corruption, inode, &range);
            self.log_fault(kernel, FaultFamily::BitRot, inode, &range);
        }
    }

    /// Makes a sector unreadable.
    pub(super) fn make_unreadable<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        corruption: &mut CorruptionMap,
        inode: InodeId,
        sector: u64,
    ) {
        let range = self.sector_range(sector);
        if self.may_corrupt(corruption, inode, &range) {
            self.tree.file_mut(inode).contents.make_unreadable(sector);
            self.mark_corrupt(corruption, inode, &range);
            self.log_fault(kernel, FaultFamily::LatentError, inode, &range);
        }
    }

    /// Draws a file and a sector on its medium. Returns no file if none has bytes on the medium.
    fn some_sector<E>(&self, kernel: &mut Kernel<E>, site: ChoiceSite) -> (Option<InodeId>, u64) {
        let site = site.of(self.node);
        let stored = || self.tree.files().filter(|(_, file)| file.contents.media_sectors() > 0);
        let count = stored().count() as u64;
        let number = kernel.choices.pick(ChoiceFamily::Disk, site, count);
        let chosen = stored().zip(0..).find(|(_, at)| *at == number).map(|(file, _)| file);
        let Some((inode, file)) = chosen else { return (None, 0) };
        let sector = kernel.choices.pick(ChoiceFamily::Disk, site, file.contents.media_sectors());
        (Some(inode), sector)
    }
}
