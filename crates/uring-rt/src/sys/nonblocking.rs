//! Reads and sends that need not wait are done by one plain system call. That is faster than the way through a ring and
//! back to the task, if the bytes are in the page cache or the socket is writable.
//!
//! The call has ended when these functions return, so the kernel keeps no address of a buffer.

use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, AsRawFd};
use std::time::Duration;

use rustix::io::Errno;
use rustix::net::{RecvFlags, SendAncillaryBuffer, SendFlags};
use samestep_provider_traits::IoBufMut;

/// Reads into the start of `buf` from the page cache, and returns the number of bytes. A short read is either at the end
/// of the file or at an uncached page, and counts only if `is_end` accepts its length. Otherwise returns `None`, and the
/// contents of `buf` are unspecified.
#[inline]
pub(crate) fn read_at_once<B: IoBufMut>(
    fd: &impl AsRawFd,
    buf: &mut B,
    offset: u64,
    is_end: impl FnOnce(usize) -> bool,
) -> Option<usize> {
    let len = buf.bytes_total();
    let offset = i64::try_from(offset).ok()?;
    let vector = libc::iovec { iov_base: buf.stable_mut_ptr().cast(), iov_len: len };
    // SAFETY: there is one iovec, of `len` bytes that `buf` owns, and `buf` is borrowed until the call has returned.
    let count = unsafe { libc::preadv2(fd.as_raw_fd(), &raw const vector, 1, offset, libc::RWF_NOWAIT) };
    let count = usize::try_from(count).ok().filter(|count| *count == len || is_end(*count))?;
    // SAFETY: the kernel wrote that many bytes from the front.
    unsafe { buf.set_init(count) };
    Some(count)
}

/// Sends as many bytes of `slices` as the send buffer has space for. Returns their number or the error, or `None` if
/// the send would have to wait. With `has_more`, TCP holds a partial packet back (`MSG_MORE`).
#[inline]
pub(crate) fn send_at_once(
    fd: &impl AsFd,
    slices: &[IoSlice<'_>],
    has_more: bool,
) -> Option<io::Result<usize>> {
    let mut flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
    flags.set(SendFlags::MORE, has_more);
    if let [bytes] = slices {
        return unless_would_block(rustix::net::send(fd, bytes, flags));
    }
    // For a few bytes, such as an HTTP head and its body, a copy costs less than the kernel's import of the vector.
    let mut memory = [MaybeUninit::uninit(); GATHERED_BYTES_MAX];
    let mut sink = Sink { memory: &mut memory, filled: 0 };
    if slices.iter().all(|slice| slice.len() <= sink.remaining() && sink.put(slice) == slice.len()) {
        // SAFETY: the sink has written that many bytes.
        let bytes = unsafe { std::slice::from_raw_parts(sink.memory.as_ptr().cast(), sink.filled) };
        return unless_would_block(rustix::net::send(fd, bytes, flags));
    }
    let slices = &slices[..slices.len().min(libc::UIO_MAXIOV as usize)];
    unless_would_block(rustix::net::sendmsg(fd, slices, &mut SendAncillaryBuffer::default(), flags))
}

/// The monotonic clock with a resolution of 1 to 10 ms, which takes a few nanoseconds to read. In a static executable,
/// rustix would make a system call for it.
pub(crate) fn monotonic_coarse() -> Duration {
    let mut now = libc::timespec::default();
    // SAFETY: the call writes one such structure. If it fails, the time stays zero.
    unsafe { libc::clock_gettime(libc::CLOCK_MONOTONIC_COARSE, &raw mut now) };
    Duration::new(now.tv_sec.try_into().unwrap_or(0), now.tv_nsec.try_into().unwrap_or(0))
}

/// How often this thread has waited in the kernel: its voluntary context switches.
pub(crate) fn sleep_count() -> Option<libc::c_long> {
    // SAFETY: the structure consists of numbers.
    let mut usage: libc::rusage = unsafe { std::mem::zeroed() };
    // SAFETY: the call writes one such structure.
    (unsafe { libc::getrusage(libc::RUSAGE_THREAD, &raw mut usage) } == 0).then_some(usage.ru_nvcsw)
}

/// The result of a non-blocking call, or `None` if it has to be repeated.
pub(crate) fn unless_would_block<T>(result: rustix::io::Result<T>) -> Option<io::Result<T>> {
    match result {
        Err(Errno::AGAIN | Errno::INTR) => None,
        result => Some(result.map_err(io::Error::from)),
    }
}

/// Borrowed memory that a receive fills from the front.
pub(crate) struct Sink<'a> {
    memory: &'a mut [MaybeUninit<u8>],
    /// The number of bytes at the front that were written.
    filled: usize,
}

impl Sink<'_> {
    /// Passes all of `buf` to `fill`. If that succeeds, `buf` has the filled bytes, and their number is returned.
    #[inline]
    pub(crate) fn over<B: IoBufMut>(
        buf: &mut B,
        fill: impl FnOnce(&mut Sink<'_>) -> Option<io::Result<()>>,
    ) -> Option<io::Result<usize>> {
        let len = buf.bytes_total();
        // SAFETY: `buf` owns that many bytes and is borrowed. A sink writes only initialised bytes.
        let memory = unsafe { std::slice::from_raw_parts_mut(buf.stable_mut_ptr().cast(), len) };
        let mut sink = Sink { memory, filled: 0 };
        let filled = fill(&mut sink)?.map(|()| sink.filled);
        if let Ok(count) = filled {
            // SAFETY: the sink has written that many bytes to the front of `buf`.
            unsafe { buf.set_init(count) };
        }
        Some(filled)
    }

    /// The number of bytes that still fit.
    pub(crate) fn remaining(&self) -> usize {
        self.memory.len() - self.filled
    }

    /// Appends as many of `bytes` as fit, and returns their number.
    #[inline]
    pub(crate) fn put(&mut self, bytes: &[u8]) -> usize {
        let count = bytes.len().min(self.remaining());
        let to = self.memory[self.filled..].as_mut_ptr().cast::<u8>();
        // SAFETY: both have `count` bytes, and the memory is borrowed exclusively.
        unsafe { to.copy_from_nonoverlapping(bytes.as_ptr(), count) };
        self.filled += count;
        count
    }

    /// Appends bytes of a stream socket. Returns their number or the error, or `None` if the socket has none.
    pub(crate) fn receive(&mut self, fd: &impl AsFd) -> Option<io::Result<usize>> {
        let received = rustix::net::recv(fd, &mut self.memory[self.filled..], RecvFlags::DONTWAIT);
        let count = unless_would_block(received.map(|((bytes, _), _)| bytes.len()))?;
        Some(count.inspect(|count| self.filled += count))
    }

    /// Like [`Self::receive`], for a pipe or file that is ready or non-blocking.
    pub(crate) fn read(&mut self, fd: &impl AsFd) -> Option<io::Result<()>> {
        let read = rustix::io::read(fd, &mut self.memory[self.filled..]);
        let count = unless_would_block(read.map(|(bytes, _)| bytes.len()))?;
        Some(count.map(|count| self.filled += count))
    }
}

/// The largest transfer that is done at once. Copying more would block the shard for too long, so the ring does it.
pub(crate) const AT_ONCE_BYTES_MAX: usize = 64 * 1024;
const GATHERED_BYTES_MAX: usize = 2048;
