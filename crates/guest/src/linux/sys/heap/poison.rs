//! The contents of free heap blocks, which make a use after free fail.
//!
//! A free block begins with the address of the next free one and a check of it. [`BYTE`] follows. Read as pointers,
//! all these words are invalid, and as lengths they are huge.

use std::slice;

/// Poisons a block of `bytes` bytes, and stores the address `next` in it.
///
/// # Safety
///
/// The block is unused, is aligned to 16 bytes, and has at least as many.
pub(super) unsafe fn fill(block: *mut u8, bytes: usize, next: usize) {
    // SAFETY: the caller guarantees this.
    unsafe { block.write_bytes(BYTE, bytes.min(BYTES_MAX)) };
    // SAFETY: as above.
    unsafe { header(block).write([next ^ WORD, check(block, next)]) };
}

/// Whether [`fill`] has poisoned the block since the last [`take`].
///
/// # Safety
///
/// The block has at least 16 bytes, and is aligned to them.
pub(super) unsafe fn is_free(block: *mut u8) -> bool {
    // SAFETY: the caller guarantees this.
    let [link, stored] = unsafe { header(block).read() };
    stored == check(block, link ^ WORD)
}

/// Returns the address that [`fill`] stored, or `None` if the poison has changed since.
///
/// # Safety
///
/// [`fill`] was called with the same block and size, and the block is still unused.
pub(super) unsafe fn take(block: *mut u8, bytes: usize) -> Option<usize> {
    static POISON: [u8; BYTES_MAX] = [BYTE; BYTES_MAX];
    // SAFETY: the caller guarantees this.
    let [link, stored] = unsafe { header(block).replace([WORD; 2]) };
    // SAFETY: as above.
    let poisoned = unsafe { slice::from_raw_parts(block, bytes.min(BYTES_MAX)) };
    (stored == check(block, link ^ WORD) && *poisoned == POISON[..poisoned.len()]).then_some(link ^ WORD)
}

fn header(block: *mut u8) -> *mut [usize; 2] {
    block.cast()
}

/// Addresses have 47 bits, so the high bytes of the poison remain.
fn check(block: *mut u8, next: usize) -> usize {
    WORD ^ block.addr() ^ (next >> 1)
}

const BYTE: u8 = 0xDF;
const WORD: usize = usize::from_ne_bytes([BYTE; 8]);
/// Of a larger block, only the start is poisoned. Buffers would cost more than they reveal.
const BYTES_MAX: usize = 1024;
