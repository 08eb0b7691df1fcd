//! The structures and flags of `<linux/io_uring.h>`, and the program's memory that holds them.

use std::time::Duration;

use crate::wire::Errno;

/// The memory of the running process. A bad address gets `EFAULT`.
pub trait UserMemory {
    fn read(&self, address: u64, buffer: &mut [u8]) -> Result<(), Errno>;
    fn read_text(&self, address: u64) -> Result<Vec<u8>, Errno>;
    fn write(&self, address: u64, bytes: &[u8]) -> Result<(), Errno>;
    fn check_writable(&self, span: Span) -> Result<(), Errno>;
}

/// `struct iovec`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Span {
    pub address: u64,
    pub length: u64,
}

/// `struct io_uring_sqe`. Most fields are unions, whose meaning depends on the opcode.
#[derive(Clone, Copy, Debug, Default)]
pub struct Entry {
    pub(super) code: u8,
    pub(super) flags: u8,
    /// `ioprio`, which holds flags for operations on sockets.
    pub(super) priority: u16,
    pub fd: i32,
    /// Or a second address.
    pub offset: u64,
    pub address: u64,
    pub length: u32,
    /// The flags of the opcode, such as `msg_flags`.
    pub options: u32,
    pub(super) user_data: u64,
    /// The index of a registered buffer, or a group of provided buffers.
    pub(super) buffer: u16,
    pub(super) personality: u16,
    /// `file_index`, which counts from 1. Or the length of a socket address.
    pub(super) slot: u32,
}

/// A copy of a C structure, whose fields are read by their offsets.
pub(super) struct Struct<const N: usize>(pub(super) [u8; N]);

impl<const N: usize> Struct<N> {
    pub(super) fn read(memory: &dyn UserMemory, address: u64) -> Result<Self, Errno> {
        Self::read_element(memory, address, 0)
    }

    pub(super) fn read_element(memory: &dyn UserMemory, array: u64, index: u32) -> Result<Self, Errno> {
        let mut bytes = [0; N];
        memory.read(array.wrapping_add(u64::from(index) * N as u64), &mut bytes).map(|()| Self(bytes))
    }

    pub(super) fn u16(&self, offset: usize) -> u16 {
        u16::from_ne_bytes(self.field(offset))
    }

    pub(super) fn u32(&self, offset: usize) -> u32 {
        u32::from_ne_bytes(self.field(offset))
    }

    pub(super) fn u64(&self, offset: usize) -> u64 {
        u64::from_ne_bytes(self.field(offset))
    }

    pub(super) fn span(&self, offset: usize) -> Span {
        Span { address: self.u64(offset), length: self.u64(offset + 8) }
    }

    /// `EINVAL` unless these reserved bytes are zero.
    pub(super) fn reserved(self, offsets: std::ops::Range<usize>) -> Result<Self, Errno> {
        require(self.0[offsets].iter().all(|byte| *byte == 0)).map(|()| self)
    }

    fn field<const M: usize>(&self, offset: usize) -> [u8; M] {
        *self.0[offset..].first_chunk().expect("a field must be within its structure")
    }
}

impl Entry {
    pub(super) fn decode(bytes: [u8; 64]) -> Self {
        let fields = Struct(bytes);
        Self {
            code: bytes[0],
            flags: bytes[1],
            priority: fields.u16(2),
            fd: fields.u32(4).cast_signed(),
            offset: fields.u64(8),
            address: fields.u64(16),
            length: fields.u32(24),
            options: fields.u32(28),
            user_data: fields.u64(32),
            buffer: fields.u16(40),
            personality: fields.u16(42),
            slot: fields.u32(44),
        }
    }

    /// Whether it has any of these flags of [`sqe`].
    pub(super) fn has(&self, flags: u8) -> bool {
        self.flags & flags != 0
    }

    /// Whether it has any of these flags of its system call.
    pub(super) fn has_option(&self, options: i32) -> bool {
        self.options.cast_signed() & options != 0
    }
}

/// Reads a `struct __kernel_timespec`. Unlike other calls, io_uring accepts more than a second of nanoseconds.
pub fn read_time(memory: &dyn UserMemory, address: u64) -> Result<Duration, Errno> {
    let time = Struct::<16>::read(memory, address)?;
    let (seconds, nanos) = (time.u64(0), time.u64(8));
    require((seconds | nanos).cast_signed() >= 0)?;
    Ok(Duration::from_secs(seconds) + Duration::from_nanos(nanos))
}

pub(super) fn require(is_valid: bool) -> Result<(), Errno> {
    if is_valid { Ok(()) } else { Err(libc::EINVAL) }
}

/// `IORING_SETUP_*`.
pub(super) mod setup {
    pub(crate) const IOPOLL: u32 = 1;
    pub(crate) const SQPOLL: u32 = 1 << 1;
    pub(crate) const SQ_AFF: u32 = 1 << 2;
    pub(crate) const CQSIZE: u32 = 1 << 3;
    pub(crate) const CLAMP: u32 = 1 << 4;
    pub(crate) const ATTACH_WQ: u32 = 1 << 5;
    pub(crate) const R_DISABLED: u32 = 1 << 6;
    pub(crate) const SUBMIT_ALL: u32 = 1 << 7;
    pub(crate) const COOP_TASKRUN: u32 = 1 << 8;
    pub(crate) const TASKRUN_FLAG: u32 = 1 << 9;
    pub(crate) const SQE128: u32 = 1 << 10;
    pub(crate) const CQE32: u32 = 1 << 11;
    pub(crate) const SINGLE_ISSUER: u32 = 1 << 12;
    pub(crate) const DEFER_TASKRUN: u32 = 1 << 13;
    pub(crate) const ALL: u32 = (1 << 14) - 1;
}

/// `IOSQE_*`.
pub(super) mod sqe {
    pub(crate) const FIXED_FILE: u8 = 1;
    pub(crate) const DRAIN: u8 = 1 << 1;
    pub(crate) const LINK: u8 = 1 << 2;
    pub(crate) const HARDLINK: u8 = 1 << 3;
    pub(crate) const ASYNC: u8 = 1 << 4;
    pub(crate) const BUFFER_SELECT: u8 = 1 << 5;
    pub(crate) const SKIP_SUCCESS: u8 = 1 << 6;
    pub(crate) const ALL: u8 = (1 << 7) - 1;
}

/// `IORING_CQE_F_*`.
pub(super) mod cqe {
    pub(crate) const BUFFER: u32 = 1;
    pub(crate) const MORE: u32 = 1 << 1;
    pub(crate) const SOCK_NONEMPTY: u32 = 1 << 2;
    pub(crate) const NOTIF: u32 = 1 << 3;
}

/// `IORING_TIMEOUT_*`.
pub(super) mod timeout {
    pub(crate) const ABS: u32 = 1;
    pub(crate) const UPDATE: u32 = 1 << 1;
    pub(crate) const BOOTTIME: u32 = 1 << 2;
    pub(crate) const REALTIME: u32 = 1 << 3;
    pub(crate) const LINK_UPDATE: u32 = 1 << 4;
    pub(crate) const ETIME_SUCCESS: u32 = 1 << 5;
}

/// `IORING_POLL_*`.
pub(super) mod poll {
    pub(crate) const MULTISHOT: u32 = 1;
    pub(crate) const UPDATE_EVENTS: u32 = 1 << 1;
    pub(crate) const UPDATE_USER_DATA: u32 = 1 << 2;
}

/// `IORING_ASYNC_CANCEL_*`.
pub(super) mod cancel {
    pub(crate) const ALL: u32 = 1;
    pub(crate) const FD: u32 = 1 << 1;
    pub(crate) const ANY: u32 = 1 << 2;
    pub(crate) const FD_FIXED: u32 = 1 << 3;
}

/// The flags in [`Entry::priority`].
pub(super) mod net {
    pub(crate) const ACCEPT_MULTISHOT: u16 = 1;
    pub(crate) const POLL_FIRST: u16 = 1;
    pub(crate) const RECV_MULTISHOT: u16 = 1 << 1;
    pub(crate) const FIXED_BUFFER: u16 = 1 << 2;
}

/// `IORING_FILE_INDEX_ALLOC`.
pub(super) const ANY_SLOT: u32 = u32::MAX;
