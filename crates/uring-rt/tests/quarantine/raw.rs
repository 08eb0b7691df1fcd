//! Shows the fault that the drain prevents: a buffer is freed while a read into it is in flight.

use std::io::Write;
use std::os::fd::AsRawFd;

use io_uring::{IoUring, opcode, types};
use samestep_provider_traits::{AlignedBuf, IoBufMut};

use crate::alloc::BLOCK_BYTES;

/// Starts a read of a pipe, frees its buffer, and then lets the read complete. The memory belongs to the quarantine, so
/// the late write of the kernel does no harm.
pub(crate) fn read_into_freed_memory() -> std::io::Result<()> {
    let mut ring = IoUring::new(2)?;
    let (reader, mut writer) = std::io::pipe()?;
    let mut buffer = AlignedBuf::zeroed(BLOCK_BYTES, 4096);
    let entry = opcode::Read::new(types::Fd(reader.as_raw_fd()), buffer.stable_mut_ptr(), 1).build();
    // SAFETY: deliberately not kept: the buffer goes to the quarantine below before the kernel writes to it. It stays
    // mapped, and is never used again.
    unsafe { ring.submission().push(&entry) }.expect("the ring has a free entry");
    ring.submit()?;
    drop(buffer);
    writer.write_all(&[1])?;
    ring.submit_and_wait(1).map(drop)
}
