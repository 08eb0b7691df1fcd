//! Whole pages for memory that the kernel keeps using. A forked child must not inherit them, so they do not come from
//! the allocator, whose pages also hold other data.

use std::io;
use std::ptr::{self, NonNull};

/// Zeroed pages that are not mapped in a forked child. So the child can neither change memory that the kernel's ring
/// uses, nor cause it to be copied on write.
#[derive(Debug)]
pub(crate) struct Pages {
    start: NonNull<u8>,
    len: usize,
    /// The whole mapping. It is longer than `len` if the start had to be aligned.
    mapping: (NonNull<u8>, usize),
}

/// The size of the pages. With huge pages the processor has to translate fewer addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PageSize {
    Usual,
    /// Huge pages that the administrator has reserved, see `/proc/sys/vm/nr_hugepages`.
    HugeReserved,
    /// Huge pages if the kernel finds some. It does not report whether it did.
    HugeWherePossible,
}

impl Pages {
    /// Maps `len` bytes, rounded up to whole pages.
    ///
    /// # Errors
    ///
    /// The errors of `mmap` and `madvise`.
    ///
    /// # Panics
    ///
    /// If `len` is zero.
    pub(crate) fn new(len: usize, size: PageSize) -> io::Result<Self> {
        let this = Self::map(len, size)?;
        this.advise(libc::MADV_DONTFORK)?;
        Ok(this)
    }

    /// Maps one page that a forked child inherits filled with zeros.
    ///
    /// # Errors
    ///
    /// The errors of `mmap` and `madvise`.
    pub(crate) fn wiped_on_fork() -> io::Result<Self> {
        let this = Self::map(PAGE_BYTES, PageSize::Usual)?;
        this.advise(libc::MADV_WIPEONFORK)?;
        Ok(this)
    }

    fn map(len: usize, size: PageSize) -> io::Result<Self> {
        assert!(len > 0, "a mapping must have at least 1 byte");
        let unit = if size == PageSize::Usual { PAGE_BYTES } else { HUGE_BYTES };
        let len = len.checked_next_multiple_of(unit).ok_or(io::ErrorKind::OutOfMemory)?;
        let spare = if size == PageSize::HugeWherePossible { HUGE_BYTES } else { 0 };
        let mapped = len.checked_add(spare).ok_or(io::ErrorKind::OutOfMemory)?;
        // Request this size explicitly. If the default were larger, the mapping could not be unmapped by its length.
        let huge = if size == PageSize::HugeReserved { libc::MAP_HUGETLB | libc::MAP_HUGE_2MB } else { 0 };
        let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | huge;
        // SAFETY: the call makes a mapping where there is none, and touches no other.
        let at =
            unsafe { libc::mmap(ptr::null_mut(), mapped, libc::PROT_READ | libc::PROT_WRITE, flags, -1, 0) };
        if at == libc::MAP_FAILED {
            return Err(io::Error::last_os_error());
        }
        let whole = NonNull::new(at.cast::<u8>()).expect("a mapping must not have the address 0");
        let skipped = whole.as_ptr().align_offset(unit);
        let start = NonNull::new(whole.as_ptr().wrapping_add(skipped))
            .expect("a mapping must not have the address 0");
        let this = Self { start, len, mapping: (whole, mapped) };
        if size == PageSize::HugeWherePossible {
            // A kernel without huge pages returns an error. The mapping then has pages of the usual size.
            let _ = this.advise(libc::MADV_HUGEPAGE);
        }
        Ok(this)
    }

    pub(crate) fn start(&self) -> NonNull<u8> {
        self.start
    }

    /// The length in bytes, a multiple of the page size.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    fn advise(&self, advice: i32) -> io::Result<()> {
        let (at, len) = self.mapping;
        // SAFETY: the advice is about a mapping of this value's own, and changes no byte of it in this process.
        let result = unsafe { libc::madvise(at.as_ptr().cast(), len, advice) };
        if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
    }
}

impl Drop for Pages {
    fn drop(&mut self) {
        let (at, len) = self.mapping;
        // SAFETY: mapped in `new`, and unmapped only here; each user of its addresses holds this value.
        let unmapped = unsafe { libc::munmap(at.as_ptr().cast(), len) };
        debug_assert_eq!(unmapped, 0, "unmapping a whole mapping must not fail");
    }
}

const PAGE_BYTES: usize = 4096;
/// The size of a huge page on x86-64 and most other architectures.
pub(crate) const HUGE_BYTES: usize = 2 << 20;
