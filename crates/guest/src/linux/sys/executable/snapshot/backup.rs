//! The saved bytes of a snapshot. They are in a memory file, so that no fork copies their page tables.

use std::fs::File;
use std::io::{self, Seek, Write};
use std::mem::ManuallyDrop;
use std::ops::Range;
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::fs::FileExt;
use std::{ptr, slice};

use rustix::fs::{MemfdFlags, memfd_create};

/// No live copy closes the file. The restore of an earlier snapshot does.
pub(super) struct Backup(ManuallyDrop<File>);

/// Saved bytes.
pub(super) struct Extent {
    /// Their addresses, or their offsets in a file.
    pub(super) range: Range<u64>,
    /// Their offset in the backup.
    offset: u64,
}

impl Extent {
    pub(super) const EMPTY: Self = Self { range: 0..0, offset: 0 };
}

impl Backup {
    pub(super) fn new() -> io::Result<Self> {
        Ok(Self(ManuallyDrop::new(memfd_create("snapshot", MemfdFlags::CLOEXEC)?.into())))
    }

    pub(super) fn descriptor(&self) -> RawFd {
        self.0.as_raw_fd()
    }

    /// # Safety
    ///
    /// The range is readable, and nothing changes it during the call.
    pub(super) unsafe fn save_memory(&self, range: Range<u64>) -> io::Result<Extent> {
        let (mut file, length) = (&*self.0, (range.end - range.start) as usize);
        let offset = file.stream_position()?;
        // SAFETY: the caller guarantees this.
        file.write_all(unsafe {
            slice::from_raw_parts(ptr::with_exposed_provenance(range.start as usize), length)
        })?;
        Ok(Extent { range, offset })
    }

    /// # Safety
    ///
    /// The range is writable, and its users expect the saved bytes.
    pub(super) unsafe fn restore_memory(&self, Extent { range, offset }: &Extent) -> io::Result<()> {
        let start = ptr::with_exposed_provenance_mut(range.start as usize);
        // SAFETY: the caller guarantees this.
        self.0.read_exact_at(
            unsafe { slice::from_raw_parts_mut(start, (range.end - range.start) as usize) },
            *offset,
        )
    }

    pub(super) fn save_file(&self, source: &File, range: Range<u64>) -> io::Result<Extent> {
        let mut file = &*self.0;
        let offset = file.stream_position()?;
        read_in_chunks(source, range.clone(), |_, chunk| file.write_all(chunk))?;
        Ok(Extent { range, offset })
    }

    pub(super) fn restore_file(&self, target: &File, Extent { range, offset }: &Extent) -> io::Result<()> {
        let saved = *offset..offset + (range.end - range.start);
        read_in_chunks(&self.0, saved, |at, chunk| target.write_all_at(chunk, range.start + (at - offset)))
    }
}

/// The parts of `whole` that no extent covers. The extents must be sorted.
pub(super) fn holes(whole: Range<u64>, extents: &[Extent]) -> impl Iterator<Item = Range<u64>> {
    let starts = [whole.start].into_iter().chain(extents.iter().map(|extent| extent.range.end));
    let ends = extents.iter().map(|extent| extent.range.start).chain([whole.end]);
    starts.zip(ends).map(|(start, end)| start..end).filter(|hole| !hole.is_empty())
}

fn read_in_chunks(
    file: &File,
    range: Range<u64>,
    mut take: impl FnMut(u64, &[u8]) -> io::Result<()>,
) -> io::Result<()> {
    let mut buffer = [0; CHUNK_BYTES];
    for start in range.clone().step_by(CHUNK_BYTES) {
        let chunk = &mut buffer[..CHUNK_BYTES.min((range.end - start) as usize)];
        file.read_exact_at(chunk, start)?;
        take(start, chunk)?;
    }
    Ok(())
}

/// A sixteenth of a fiber's stack.
const CHUNK_BYTES: usize = 16 << 10;
