//! The types of the arguments of system calls, and the program's memory that they point to.
//!
//! A pointer comes only from a register of a call, from an entry of a ring, or from a structure that such a pointer leads to.
//! The program has guaranteed that it is valid for that call. A bad pointer of an executable gets `EFAULT`. So does a null pointer of a
//! function, and another bad one ends it with SIGSEGV.
//!
//! Other threads run while a call waits, and may change or unmap the memory. So a reference to it lives only in a
//! closure that does not wait.

use std::arch::asm;
use std::borrow::Cow;
use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

use crate::linux::kernel::{FileId, Kernel};
use crate::linux::process;
use crate::linux::sys::machine::{memory, personality};
use crate::linux::wire::Errno;

/// A type that a register holds. Its `Debug` form is that of an strace line.
pub(crate) trait Argument: fmt::Debug + Sized {
    /// # Safety
    ///
    /// The program passed `value` to a system call for an argument of this type.
    unsafe fn from_register(value: u64) -> Self;
}

macro_rules! integers {
    ($($type:ty),*) => {$(
        impl Argument for $type {
            #[allow(clippy::cast_possible_wrap, clippy::unnecessary_cast, reason = "C ignores the rest of a register")]
            unsafe fn from_register(value: u64) -> Self {
                value as Self
            }
        }
    )*};
}
integers!(i32, u32, i64, u64, usize);

/// The file of a call.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fd {
    /// A descriptor of the running process.
    Number(i32),
    /// A file that an operation of a ring keeps open. It need not have a descriptor.
    Held(FileId),
}

impl Fd {
    pub(crate) const CWD: Self = Self::Number(libc::AT_FDCWD);

    pub(crate) fn file(self) -> Result<FileId, Errno> {
        process::with_kernel(|kernel| self.file_in(kernel))
    }

    /// For the calls that a descriptor of `O_PATH` does not allow.
    pub(crate) fn file_for_io(self) -> Result<FileId, Errno> {
        process::with_kernel(|kernel| {
            self.file_in(kernel).ok().filter(|file| !kernel.node.files.is_path_only(*file)).ok_or(libc::EBADF)
        })
    }

    pub(crate) fn file_in(self, kernel: &Kernel) -> Result<FileId, Errno> {
        match self {
            Self::Number(number) => kernel.file(number),
            Self::Held(file) => Ok(file),
        }
    }

    /// For the calls that are about the descriptor itself.
    pub(crate) fn number(self) -> Result<i32, Errno> {
        if let Self::Number(number) = self { Ok(number) } else { Err(libc::EBADF) }
    }

    /// `None` for a file without a name, such as a socket.
    fn path(self) -> Option<Vec<u8>> {
        let file = self.file().ok()?;
        process::with_files(|files| files.named(file).ok().map(|file| file.path.clone()))
    }
}

/// Flags, which strace lines show in hexadecimal.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Flags(pub(crate) i32);

impl Flags {
    /// Whether any of these bits is set.
    pub(crate) fn has(self, bits: i32) -> bool {
        self.0 & bits != 0
    }

    /// `EINVAL` if other bits than these are set.
    pub(crate) fn only(self, bits: i32) -> Result<Self, Errno> {
        if self.has(!bits) { Err(libc::EINVAL) } else { Ok(self) }
    }
}

/// The mode of a file, which strace lines show in octal.
#[derive(Clone, Copy)]
pub(crate) struct Mode(pub(crate) u32);

/// A C structure or number for which any bytes are valid.
///
/// # Safety
///
/// The type has no invalid bit pattern.
pub(crate) unsafe trait Plain: Copy {
    fn zeroed() -> Self {
        // SAFETY: the trait's promise.
        unsafe { std::mem::zeroed() }
    }
}

macro_rules! plain {
    ($($type:ty),*) => {$(
        // SAFETY: the type consists of integers and raw pointers.
        unsafe impl Plain for $type {}
    )*};
}
plain!(u8, i32, u32, i64, u64, libc::timespec, libc::timeval, libc::flock, libc::pollfd, libc::epoll_event);
plain!(
    libc::shmid_ds,
    libc::stat,
    libc::statx,
    libc::rusage,
    libc::sysinfo,
    crate::linux::kernel::SignalAction,
    IoVec
);
// SAFETY: the elements are plain.
unsafe impl<T: Plain, const N: usize> Plain for [T; N] {}

/// A pointer into the program's memory.
#[repr(transparent)]
pub(crate) struct Ptr<T>(u64, PhantomData<T>);

impl<T> Clone for Ptr<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Ptr<T> {}

// SAFETY: it is a number.
unsafe impl<T> Plain for Ptr<T> {}

impl<T: Plain> Ptr<T> {
    pub(crate) const NULL: Self = Self(0, PhantomData);

    /// A pointer of an executable, each use of which is checked.
    pub(crate) fn checked(address: u64) -> Self {
        assert!(personality().manages_memory, "the pointers of a function cannot be checked");
        Self(address, PhantomData)
    }

    pub(crate) fn address(self) -> u64 {
        self.0
    }

    /// `None` if it is null.
    pub(crate) fn optional(self) -> Option<Self> {
        (self.0 != 0).then_some(self)
    }

    pub(crate) fn read(self) -> Result<T, Errno> {
        // SAFETY: see the module's documentation. A program may pass an address without alignment.
        Ok(unsafe { self.raw(1, libc::PROT_READ)?.read_unaligned() })
    }

    pub(crate) fn read_optional(self) -> Result<Option<T>, Errno> {
        self.optional().map(Self::read).transpose()
    }

    pub(crate) fn write(self, value: T) -> Result<(), Errno> {
        // SAFETY: as in `read`.
        unsafe { self.raw(1, libc::PROT_WRITE)?.write_unaligned(value) };
        Ok(())
    }

    pub(crate) fn write_optional(self, value: T) -> Result<(), Errno> {
        self.optional().map_or(Ok(()), |pointer| pointer.write(value))
    }

    /// The element of an array with this index.
    pub(crate) fn at(self, index: usize) -> Self {
        Self(if self.0 == 0 { 0 } else { self.0.wrapping_add((index * size_of::<T>()) as u64) }, PhantomData)
    }

    pub(crate) fn read_array(self, count: usize) -> Result<Vec<T>, Errno> {
        (0..count).map(|index| self.at(index).read()).collect()
    }

    /// The same address, for a call whose other arguments decide the type.
    pub(crate) fn cast<U>(self) -> Ptr<U> {
        Ptr(self.0, PhantomData)
    }

    /// The address of `count` elements that allow this access.
    fn raw(self, count: usize, protection: i32) -> Result<*mut T, Errno> {
        let bytes = count * size_of::<T>();
        if memory::accessible(self.0, bytes, protection) < bytes {
            return Err(libc::EFAULT);
        }
        let address = std::ptr::with_exposed_provenance_mut::<T>(self.0 as usize);
        // A function may pass bytes that it has not initialized. The compiler must assume that this block writes them.
        // SAFETY: there is no instruction.
        unsafe { asm!("/* {0} */", in(reg) address, options(nostack, preserves_flags)) };
        Ok(address)
    }
}

impl Ptr<u8> {
    /// Calls `f`, which must not wait, with a buffer that the call reads.
    pub(crate) fn with_bytes<R>(
        self,
        length: usize,
        f: impl FnOnce(&[u8]) -> Result<R, Errno>,
    ) -> Result<R, Errno> {
        if length == 0 {
            return f(&[]);
        }
        let length = length.min(TRANSFER_BYTES_MAX);
        // SAFETY: see the module's documentation.
        f(unsafe { std::slice::from_raw_parts(self.raw(length, libc::PROT_READ)?, length) })
    }

    /// Calls `f`, which must not wait, with a buffer that the call fills.
    pub(crate) fn with_buffer<R>(
        self,
        length: usize,
        f: impl FnOnce(&mut [u8]) -> Result<R, Errno>,
    ) -> Result<R, Errno> {
        if length == 0 {
            return f(&mut []);
        }
        let length = length.min(TRANSFER_BYTES_MAX);
        // SAFETY: as in `with_bytes`.
        f(unsafe { std::slice::from_raw_parts_mut(self.raw(length, libc::PROT_WRITE)?, length) })
    }

    /// Copies the front of `bytes` to a buffer of `capacity` bytes, and returns their number.
    pub(crate) fn write_bytes(self, bytes: &[u8], capacity: usize) -> Result<usize, Errno> {
        self.with_buffer(bytes.len().min(capacity), |buffer| {
            buffer.copy_from_slice(&bytes[..buffer.len()]);
            Ok(buffer.len())
        })
    }
}

impl Ptr<libc::timespec> {
    /// `EINVAL` if the structure is no duration.
    pub(crate) fn duration(self) -> Result<Duration, Errno> {
        let libc::timespec { tv_sec, tv_nsec } = self.read()?;
        let nanos = u32::try_from(tv_nsec).ok().filter(|nanos| *nanos < 1_000_000_000);
        u64::try_from(tv_sec)
            .ok()
            .zip(nanos)
            .map(|(seconds, nanos)| Duration::new(seconds, nanos))
            .ok_or(libc::EINVAL)
    }
}

pub(crate) fn timespec(time: Duration) -> libc::timespec {
    libc::timespec { tv_sec: time.as_secs().cast_signed(), tv_nsec: time.subsec_nanos().into() }
}

impl Ptr<libc::timeval> {
    /// `EINVAL` if the structure is no duration.
    pub(crate) fn micros(self) -> Result<Duration, Errno> {
        let time = self.read()?;
        match (u64::try_from(time.tv_sec), u64::try_from(time.tv_usec)) {
            (Ok(seconds), Ok(micros)) => {
                Ok(Duration::from_secs(seconds).saturating_add(Duration::from_micros(micros)))
            }
            _ => Err(libc::EINVAL),
        }
    }
}

pub(crate) fn timeval(time: Duration) -> libc::timeval {
    libc::timeval { tv_sec: time.as_secs().cast_signed(), tv_usec: time.subsec_micros().into() }
}

/// `struct iovec`.
#[derive(Clone, Copy)]
#[repr(C)]
pub(crate) struct IoVec {
    pub(crate) base: Ptr<u8>,
    pub(crate) length: usize,
}

impl Ptr<IoVec> {
    pub(crate) fn read_vector(self, count: usize) -> Result<Vec<IoVec>, Errno> {
        if count > libc::UIO_MAXIOV as usize { Err(libc::EINVAL) } else { self.read_array(count) }
    }
}

/// The bytes that a call writes. The call may wait while it has them.
pub(crate) enum Bytes<'a> {
    /// An address and a length.
    Program(Ptr<u8>, usize),
    Kernel(Cow<'a, [u8]>),
}

impl Bytes<'_> {
    pub(crate) fn length(&self) -> usize {
        match self {
            Self::Program(_, length) => *length,
            Self::Kernel(bytes) => bytes.len(),
        }
    }

    /// Calls `f`, which must not wait, with the bytes from the index `start` on.
    pub(crate) fn with<R>(
        &self,
        start: usize,
        f: impl FnOnce(&[u8]) -> Result<R, Errno>,
    ) -> Result<R, Errno> {
        match self {
            Self::Program(base, length) => base.at(start).with_bytes(length - start, f),
            Self::Kernel(bytes) => f(&bytes[start..]),
        }
    }

    pub(crate) fn copy(&self) -> Result<Vec<u8>, Errno> {
        self.with(0, |bytes| Ok(bytes.to_vec()))
    }
}

/// The bytes of a write, before they are gathered.
#[derive(Clone, Copy)]
pub(crate) enum Data<'a> {
    Program(&'a [IoVec]),
    Kernel(&'a [u8]),
}

impl<'a> Data<'a> {
    pub(crate) fn length(self) -> usize {
        match self {
            Self::Program(buffers) => buffers.length(),
            Self::Kernel(bytes) => bytes.len(),
        }
    }

    pub(crate) fn gather(self) -> Result<Bytes<'a>, Errno> {
        match self {
            Self::Program(buffers) => buffers.gather(),
            Self::Kernel(bytes) => Ok(Bytes::Kernel(bytes.into())),
        }
    }

    /// Looks only at the first buffer that has any bytes.
    pub(crate) fn starts_with(self, start: &[u8]) -> bool {
        match self {
            Self::Program(buffers) => buffers.iter().find(|part| part.length > 0).is_some_and(|part| {
                part.base.with_bytes(part.length.min(start.len()), |bytes| Ok(bytes == start)) == Ok(true)
            }),
            Self::Kernel(bytes) => bytes.starts_with(start),
        }
    }
}

/// The buffers of a call, used as if they were one.
pub(crate) trait Buffers {
    fn length(&self) -> usize;

    /// All bytes. Those of several buffers are copied.
    fn gather(&self) -> Result<Bytes<'static>, Errno>;

    /// Fills the buffers from the front, and returns the number of bytes that fit.
    fn scatter(&self, bytes: &[u8]) -> Result<usize, Errno>;

    /// Lets `f` fill the buffers from the front. It returns the number of bytes.
    fn fill(&self, f: impl FnOnce(&mut [u8]) -> Result<usize, Errno>) -> Result<usize, Errno>;
}

impl Buffers for [IoVec] {
    fn length(&self) -> usize {
        self.iter().fold(0, |sum: usize, part| sum.saturating_add(part.length)).min(TRANSFER_BYTES_MAX)
    }

    fn gather(&self) -> Result<Bytes<'static>, Errno> {
        if let [only] = self {
            return only.base.with_bytes(only.length, |all| Ok(Bytes::Program(only.base, all.len())));
        }
        let mut all = Vec::with_capacity(self.length());
        for part in self {
            part.base.with_bytes(part.length, |bytes| {
                all.extend_from_slice(bytes);
                Ok(())
            })?;
        }
        Ok(Bytes::Kernel(all.into()))
    }

    fn scatter(&self, bytes: &[u8]) -> Result<usize, Errno> {
        self.iter()
            .try_fold(0, |count, part| Ok(count + part.base.write_bytes(&bytes[count..], part.length)?))
    }

    fn fill(&self, f: impl FnOnce(&mut [u8]) -> Result<usize, Errno>) -> Result<usize, Errno> {
        if let [only] = self {
            return only.base.with_buffer(only.length, f);
        }
        let mut all = vec![0; self.length()];
        let count = f(&mut all)?;
        self.scatter(&all[..count])
    }
}

/// A text that ends at a zero byte, such as a path.
#[derive(Clone, Copy)]
pub(crate) enum Text<'a> {
    Program(Ptr<u8>),
    /// A copy that a ring has made at submission, without the zero byte.
    Kernel(&'a [u8]),
}

impl Text<'_> {
    pub(crate) fn is_null(self) -> bool {
        matches!(self, Self::Program(Ptr(0, _)))
    }

    pub(crate) fn read(self) -> Result<Vec<u8>, Errno> {
        let pointer = match self {
            Self::Program(pointer) => pointer,
            Self::Kernel(bytes) => return Ok(bytes.to_vec()),
        };
        let start = pointer.raw(1, libc::PROT_READ)?;
        let readable = memory::accessible(pointer.0, TEXT_BYTES_MAX, libc::PROT_READ);
        // SAFETY: see the module's documentation.
        match unsafe { libc::strnlen(start.cast(), readable) } {
            TEXT_BYTES_MAX => Err(libc::ENAMETOOLONG),
            length if length == readable => Err(libc::EFAULT),
            length => pointer.with_bytes(length, |bytes| Ok(bytes.to_vec())),
        }
    }
}

macro_rules! wrappers {
    ($([$($generic:ident)?] $type:ty: |$value:ident| $make:expr, |$own:ident, $f:ident| $show:expr;)*) => {$(
        impl<$($generic)?> Argument for $type {
            unsafe fn from_register($value: u64) -> Self {
                $make
            }
        }

        impl<$($generic)?> fmt::Debug for $type {
            fn fmt(&self, $f: &mut fmt::Formatter<'_>) -> fmt::Result {
                let $own = *self;
                $show
            }
        }
    )*};
}
wrappers! {
    [] Fd: |value| Self::Number(value as i32), |own, f| {
        match own {
            Self::CWD => f.write_str("AT_FDCWD"),
            Self::Number(number) => number.fmt(f),
            Self::Held(file) => file.fmt(f),
        }?;
        own.path().map_or(Ok(()), |path| write!(f, "</{}>", path.strip_prefix(b"/").unwrap_or(&path).escape_ascii()))
    };
    [] Flags: |value| Self(value as i32), |own, f| write!(f, "{:#x}", own.0);
    [] Mode: |value| Self(value as u32), |own, f| write!(f, "0{:o}", own.0);
    [T] Ptr<T>: |value| Self(value, PhantomData), |own, f| f.write_str(if own.0 == 0 { "NULL" } else { "&_" });
    [] Text<'_>: |value| Self::Program(Ptr(value, PhantomData)), |own, f| match own.read() {
        Ok(text) => write!(f, "\"{}\"", text.escape_ascii()),
        Err(_) => f.write_str("NULL"),
    };
}

pub(super) fn signal_number(signal: i32) -> Result<u8, Errno> {
    u8::try_from(signal).ok().filter(|signal| (1..=64).contains(signal)).ok_or(libc::EINVAL)
}

/// Linux transfers at most this many bytes in one call.
pub(super) const TRANSFER_BYTES_MAX: usize = 0x7fff_f000;
/// `MAX_ARG_STRLEN` of Linux.
const TEXT_BYTES_MAX: usize = 128 << 10;
