//! The receive buffers of a ring: one block of memory, divided into equal parts.

use std::io;

use super::pages::{PageSize, Pages};

/// A block of equal buffers. The driver keeps track of which of them the ring has. A buffer takes no memory until it is
/// first received into.
#[derive(Debug)]
pub(crate) struct Arena {
    pages: Pages,
    buffer_bytes: usize,
    count: u16,
}

impl Arena {
    /// # Errors
    ///
    /// The errors of `mmap` and `madvise`. [`OutOfMemory`](io::ErrorKind::OutOfMemory) if the buffers exceed the address space.
    ///
    /// # Panics
    ///
    /// If either number is zero.
    pub(crate) fn new(buffer_bytes: usize, count: u16) -> io::Result<Self> {
        let bytes = buffer_bytes.checked_mul(usize::from(count)).ok_or(io::ErrorKind::OutOfMemory)?;
        assert!(bytes > 0, "there must be at least one receive buffer, of at least 1 byte");
        Ok(Self { pages: Pages::new(bytes, PageSize::Usual)?, buffer_bytes, count })
    }

    pub(crate) fn buffer_bytes(&self) -> usize {
        self.buffer_bytes
    }

    pub(crate) fn count(&self) -> u16 {
        self.count
    }

    /// The address of a buffer.
    pub(crate) fn address(&self, buffer: u16) -> *mut u8 {
        assert!(
            buffer < self.count,
            "there is no receive buffer {buffer}: the ring has {} buffers",
            self.count
        );
        self.pages.start().as_ptr().wrapping_add(usize::from(buffer) * self.buffer_bytes)
    }

    /// The contents of a buffer.
    ///
    /// # Safety
    ///
    /// The buffer is not the ring's while the result is borrowed.
    pub(crate) unsafe fn bytes(&self, buffer: u16) -> &[u8] {
        // SAFETY: the buffer is within the block, all of which is initialised. By the caller's guarantee, the kernel
        // does not write to it.
        unsafe { std::slice::from_raw_parts(self.address(buffer), self.buffer_bytes) }
    }
}
