//! Buffers that an operation owns while it is in flight.

// The `unsafe` code is the contract between buffers and code that passes their addresses to a kernel. All of it is in
// this module.

mod aligned;
#[cfg(feature = "contract")]
mod guarded;
mod slice;
#[cfg(test)]
mod tests;

use std::io;
use std::ops::Range;
use std::sync::Arc;

pub use aligned::AlignedBuf;
#[cfg(feature = "contract")]
pub use guarded::GuardedBuf;
pub use slice::Slice;

/// A buffer that an I/O operation can own and read from, such as a `Vec<u8>`.
///
/// With io_uring, the kernel may read a buffer even after the operation's future was dropped. So the operation owns the
/// buffer until the kernel has finished with it.
///
/// # Safety
///
/// While the value exists and is not mutated, [`Self::stable_ptr`] returns the same address, even after the value is
/// moved. The [`Self::bytes_init`] bytes from there are initialised, valid for reads from any thread, and do not
/// change.
pub unsafe trait IoBuf: 'static {
    /// Address of the first byte.
    fn stable_ptr(&self) -> *const u8;

    /// Number of initialised bytes at the front of the buffer. A write sends these bytes.
    fn bytes_init(&self) -> usize;

    /// The initialised bytes, as a slice.
    fn as_bytes(&self) -> &[u8] {
        // SAFETY: the implementor guarantees that these bytes are initialised, valid and unchanged while the
        // value is borrowed.
        unsafe { std::slice::from_raw_parts(self.stable_ptr(), self.bytes_init()) }
    }

    /// Limits this buffer to the initialised bytes in `range`, for example to write only these. [`Slice::into_inner`]
    /// returns the whole buffer.
    ///
    /// # Panics
    ///
    /// If `range` is not within the initialised bytes.
    fn slice(self, range: Range<usize>) -> Slice<Self>
    where
        Self: Sized,
    {
        let init = self.bytes_init();
        assert!(
            range.end <= init,
            "range {range:?} is out of bounds: the buffer has {init} initialised bytes"
        );
        Slice::new(self, range)
    }
}

/// A buffer that an I/O operation can own and write into, such as a `Vec<u8>`.
///
/// A read fills a buffer from its front, and then sets the number of initialised bytes. For a `Vec`, this is its new
/// length, so only the bytes that were read remain. A buffer of fixed length keeps its length.
///
/// # Safety
///
/// The rules of [`IoBuf`] hold. [`Self::stable_mut_ptr`] returns the same address as `stable_ptr`. While the value is
/// not borrowed, the [`Self::bytes_total`] bytes from there are valid for writes from any thread and belong to this
/// value alone.
pub unsafe trait IoBufMut: IoBuf {
    /// Address of the first byte.
    fn stable_mut_ptr(&mut self) -> *mut u8;

    /// Total size of the buffer in bytes. At least [`bytes_init`](IoBuf::bytes_init).
    fn bytes_total(&self) -> usize;

    /// Sets the number of initialised bytes to `count`. Buffers of fixed length ignore this call.
    ///
    /// # Safety
    ///
    /// The first `count` bytes are initialised, and `count` is at most [`Self::bytes_total`].
    unsafe fn set_init(&mut self, count: usize);

    /// Passes all bytes of the buffer to `fill`, which writes to the front and returns the number of bytes written.
    /// Uninitialised bytes are zeroed first. With this method, a provider can read into a buffer without `unsafe` code.
    ///
    /// # Errors
    ///
    /// The error of `fill`. The number of initialised bytes is then unchanged.
    ///
    /// # Panics
    ///
    /// If `fill` returns a number that exceeds the size of the buffer.
    fn fill_with(&mut self, fill: impl FnOnce(&mut [u8]) -> io::Result<usize>) -> io::Result<usize>
    where
        Self: Sized,
    {
        let (init, total) = (self.bytes_init(), self.bytes_total());
        let start = self.stable_mut_ptr();
        // SAFETY: `init` is at most `total`, and that many bytes are valid for writes.
        let uninit = unsafe { start.add(init) };
        // SAFETY: the bytes from `init` to `total` are valid for writes and not borrowed.
        unsafe { uninit.write_bytes(0, total - init) };
        // SAFETY: all bytes are initialised now, and `self` is borrowed exclusively until the slice is gone.
        let bytes = unsafe { std::slice::from_raw_parts_mut(start, total) };
        let count = fill(bytes)?;
        assert!(
            count <= total,
            "the closure returned that it wrote {count} bytes, but the buffer has a capacity of {total}"
        );
        // SAFETY: all bytes up to `total` are initialised, and `count` is at most that.
        unsafe { self.set_init(count) };
        Ok(count)
    }

    /// Copies as many of `bytes` as fit to the front of the buffer. Returns the number of bytes copied.
    fn fill_from(&mut self, bytes: &[u8]) -> usize
    where
        Self: Sized,
    {
        let count = bytes.len().min(self.bytes_total());
        // SAFETY: `count` bytes are valid for writes and belong to `self`, which is borrowed exclusively, so
        // they cannot overlap `bytes`.
        unsafe { self.stable_mut_ptr().copy_from_nonoverlapping(bytes.as_ptr(), count) };
        // SAFETY: the first `count` bytes were just written, and `count` is at most `bytes_total`.
        unsafe { self.set_init(count) };
        count
    }

    /// Limits this buffer to the bytes in `range`, for example to read only that many. [`Slice::into_inner`] returns
    /// the whole buffer.
    ///
    /// The bytes in `range` need not be initialised. After a read, a `Vec` ends with the bytes that were read: it keeps
    /// its bytes before `range`, and loses those after.
    ///
    /// # Panics
    ///
    /// If `range` starts after the initialised bytes, or ends after the last byte.
    fn slice_mut(self, range: Range<usize>) -> Slice<Self>
    where
        Self: Sized,
    {
        assert!(
            range.start <= self.bytes_init(),
            "range {range:?} leaves a gap: it must start within the {} initialised bytes, or at their end",
            self.bytes_init()
        );
        let total = self.bytes_total();
        assert!(range.end <= total, "range {range:?} is out of bounds: the buffer has {total} bytes");
        Slice::new(self, range)
    }
}

// SAFETY: a vector's bytes are on the heap and stay there while it is moved; `len` of them are initialised.
unsafe impl IoBuf for Vec<u8> {
    fn stable_ptr(&self) -> *const u8 {
        self.as_ptr()
    }

    fn bytes_init(&self) -> usize {
        self.len()
    }
}

// SAFETY: a vector owns `capacity` bytes from its start.
unsafe impl IoBufMut for Vec<u8> {
    fn stable_mut_ptr(&mut self) -> *mut u8 {
        self.as_mut_ptr()
    }

    fn bytes_total(&self) -> usize {
        self.capacity()
    }

    unsafe fn set_init(&mut self, count: usize) {
        // SAFETY: the caller guarantees that `count` bytes are initialised and within the capacity.
        unsafe { self.set_len(count) };
    }
}

// SAFETY: as for the vector inside. `String` does not implement `IoBufMut`, as a read could leave bytes that are not
// UTF-8.
unsafe impl IoBuf for String {
    fn stable_ptr(&self) -> *const u8 {
        self.as_ptr()
    }

    fn bytes_init(&self) -> usize {
        self.len()
    }
}

// SAFETY: a boxed string is on the heap and stays there while the box is moved; all of it is initialised.
unsafe impl IoBuf for Box<str> {
    fn stable_ptr(&self) -> *const u8 {
        self.as_ptr()
    }

    fn bytes_init(&self) -> usize {
        self.len()
    }
}

// SAFETY: a boxed slice is on the heap and stays there while the box is moved; all of it is initialised.
unsafe impl IoBuf for Box<[u8]> {
    fn stable_ptr(&self) -> *const u8 {
        self.as_ptr()
    }

    fn bytes_init(&self) -> usize {
        self.len()
    }
}

// SAFETY: a box owns its slice.
unsafe impl IoBufMut for Box<[u8]> {
    fn stable_mut_ptr(&mut self) -> *mut u8 {
        self.as_mut_ptr()
    }

    fn bytes_total(&self) -> usize {
        self.len()
    }

    unsafe fn set_init(&mut self, _: usize) {}
}

// SAFETY: a boxed array is on the heap and stays there while the box is moved; all of it is initialised.
unsafe impl<const N: usize> IoBuf for Box<[u8; N]> {
    fn stable_ptr(&self) -> *const u8 {
        self.as_ptr()
    }

    fn bytes_init(&self) -> usize {
        N
    }
}

// SAFETY: a box owns its array.
unsafe impl<const N: usize> IoBufMut for Box<[u8; N]> {
    fn stable_mut_ptr(&mut self) -> *mut u8 {
        self.as_mut_ptr()
    }

    fn bytes_total(&self) -> usize {
        N
    }

    unsafe fn set_init(&mut self, _: usize) {}
}

// SAFETY: a shared `'static` value never moves and never changes.
unsafe impl IoBuf for &'static [u8] {
    fn stable_ptr(&self) -> *const u8 {
        self.as_ptr()
    }

    fn bytes_init(&self) -> usize {
        self.len()
    }
}

// SAFETY: a shared `'static` value never moves and never changes.
unsafe impl<const N: usize> IoBuf for &'static [u8; N] {
    fn stable_ptr(&self) -> *const u8 {
        self.as_ptr()
    }

    fn bytes_init(&self) -> usize {
        N
    }
}

// SAFETY: a shared `'static` value never moves and never changes.
unsafe impl IoBuf for &'static str {
    fn stable_ptr(&self) -> *const u8 {
        self.as_ptr()
    }

    fn bytes_init(&self) -> usize {
        self.len()
    }
}

// SAFETY: the bytes are on the heap and stay there while handles to them are moved. While an operation owns the
// `Arc`, `get_mut` needs that handle, so the slice cannot be changed.
unsafe impl IoBuf for Arc<[u8]> {
    fn stable_ptr(&self) -> *const u8 {
        self.as_ptr()
    }

    fn bytes_init(&self) -> usize {
        self.len()
    }
}

#[cfg(feature = "bytes")]
// SAFETY: `Bytes` points at memory that its handles keep alive, in place and unchanged.
unsafe impl IoBuf for bytes::Bytes {
    fn stable_ptr(&self) -> *const u8 {
        self.as_ptr()
    }

    fn bytes_init(&self) -> usize {
        self.len()
    }
}

#[cfg(feature = "bytes")]
// SAFETY: only this `BytesMut` may change its memory, which does not move with the value.
unsafe impl IoBuf for bytes::BytesMut {
    fn stable_ptr(&self) -> *const u8 {
        self.as_ptr()
    }

    fn bytes_init(&self) -> usize {
        self.len()
    }
}

#[cfg(feature = "bytes")]
// SAFETY: `capacity` bytes from the start of a `BytesMut` belong to it.
unsafe impl IoBufMut for bytes::BytesMut {
    fn stable_mut_ptr(&mut self) -> *mut u8 {
        // `as_mut_ptr` goes through a slice, so its pointer is valid only for the initialised bytes.
        let init = self.len();
        self.clear();
        let start = self.spare_capacity_mut().as_mut_ptr().cast();
        // SAFETY: `clear` changed only the length, so these bytes are still initialised.
        unsafe { self.set_len(init) };
        start
    }

    fn bytes_total(&self) -> usize {
        self.capacity()
    }

    unsafe fn set_init(&mut self, count: usize) {
        // SAFETY: the caller guarantees that `count` bytes are initialised and within the capacity.
        unsafe { self.set_len(count) };
    }
}
