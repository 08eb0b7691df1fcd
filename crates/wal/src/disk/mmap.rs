//! Maps sealed segments into memory, and huge pages for direct writes.
//!
//! A map always shows the current content of the file. But the compiler assumes that the target bytes of a reference
//! are constant, and access to a page that no longer exists kills the process. This module can prevent neither. So the
//! call that requests mapping is `unsafe`, and only files that this crate never changes again are mapped.

use std::collections::BTreeMap;
use std::fs::{File, Permissions};
use std::io;
use std::ops::Range;
use std::os::unix::fs::PermissionsExt;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use memmap2::{Mmap, MmapMut, MmapOptions};
use samestep_provider_traits::IoBuf;

use crate::format::{HUGE_PAGE_BYTES, to_u64};
use crate::id::SegmentId;

/// Maps the first `end` bytes of a sealed segment's file, and makes the file read-only.
///
/// # Safety
///
/// No process may change the file while the map or a slice of it exists.
pub(crate) unsafe fn map(file: &File, end: usize) -> io::Result<Mmap> {
    let metadata = file.metadata()?;
    file.set_permissions(Permissions::from_mode(metadata.permissions().mode() & !WRITE_BITS))?;
    if metadata.len() < to_u64(end) {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    // SAFETY: the segment is sealed, so this crate no longer writes to it. It may trim the file, but not below `end`,
    // where the map ends. The caller guarantees that no other process changes the file.
    unsafe { MmapOptions::new().len(end).map(file) }
}

/// Asks Linux to back `memory`, which begins at a page boundary, with huge pages. A refusal only costs speed.
pub(crate) fn advise_huge_pages(memory: &mut [u8]) {
    #[cfg(all(target_os = "linux", not(miri)))]
    // SAFETY: the memory is borrowed, and this advice changes neither its content nor its protection.
    let _refused = unsafe {
        rustix::mm::madvise(memory.as_mut_ptr().cast(), memory.len(), rustix::mm::Advice::LinuxHugepage)
    };
    #[cfg(not(all(target_os = "linux", not(miri))))]
    let _ = memory;
}

/// A buffer in one huge page, if the kernel grants that. The allocator's memory may be in small pages already, and would
/// not return to the kernel.
#[derive(Debug)]
pub(super) struct HugePage {
    /// Twice as large as the page, so that a part is aligned. The rest is never touched.
    map: MmapMut,
    content: Range<usize>,
}

impl HugePage {
    pub(super) fn new() -> io::Result<Self> {
        let mut map = MmapMut::map_anon(2 * HUGE_PAGE_BYTES)?;
        // If the map is aligned, its second half is as good as the first.
        let start = HUGE_PAGE_BYTES - map.as_ptr().addr() % HUGE_PAGE_BYTES;
        advise_huge_pages(&mut map[start..start + HUGE_PAGE_BYTES]);
        Ok(Self { map, content: start..start })
    }

    /// Replaces the content by `bytes`, which must fit in the page.
    pub(super) fn fill(&mut self, bytes: &[u8]) {
        self.content.end = self.content.start + bytes.len();
        self.map[self.content.clone()].copy_from_slice(bytes);
    }
}

// SAFETY: the map is private, initialised and owned by the value. It does not move, and changes only through `&mut self`.
unsafe impl IoBuf for HugePage {
    fn stable_ptr(&self) -> *const u8 {
        self.map[self.content.clone()].as_ptr()
    }

    fn bytes_init(&self) -> usize {
        self.content.len()
    }
}

/// The mapped segments of one log.
#[derive(Debug, Default)]
pub(crate) struct Maps(Mutex<BTreeMap<SegmentId, Bytes>>);

impl Maps {
    pub(crate) fn get(&self, segment: SegmentId) -> Option<Bytes> {
        self.lock().get(&segment).cloned()
    }

    /// Drops a segment whose file is removed. Existing slices keep the map alive.
    pub(crate) fn remove(&self, segment: SegmentId) {
        self.lock().remove(&segment);
    }

    pub(crate) fn insert(&self, segment: SegmentId, map: Mmap) {
        self.lock().insert(segment, Bytes::from_owner(map));
    }

    /// No update can leave the collection half changed, so a poisoned lock is safe to use.
    fn lock(&self) -> MutexGuard<'_, BTreeMap<SegmentId, Bytes>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The write permissions of owner, group and others.
const WRITE_BITS: u32 = 0o222;
