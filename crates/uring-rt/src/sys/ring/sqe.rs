//! Operations that a ring can perform, each with the memory that it may touch.
//!
//! An [`Opcode`] holds raw addresses and descriptor numbers. It is created only here, in a [`Submission`] that also owns
//! the memory at those addresses, and keeps the descriptor open. A submission can only be given to the driver, which
//! keeps both until the operation's last completion.

use std::ffi::CString;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::time::{Duration, SystemTime};

use samestep_provider_traits::{IoBuf, IoBufMut};

use crate::io_scheduler::{Charge, Direction, Transfer};
use crate::sys::ring::descriptor::{Descriptor, KeptOpen};
use crate::sys::ring::erased::Erased;
use crate::sys::ring::socket_address::Address;

/// One submission. The addresses in it stay valid until its last completion, see [`Submission`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sqe {
    /// Returned with each completion.
    pub(crate) user_data: u64,
    /// Whether the next submission starts only after this one has succeeded in full.
    pub(crate) is_linked: bool,
    /// See [`Submission::may_block`].
    pub(crate) may_block: bool,
    pub(crate) op: Opcode,
}

/// The operations. Their records keep the descriptors open.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Opcode {
    /// Reads a file at an offset.
    Read { fd: RawFd, to: *mut u8, len: u32, offset: u64 },
    /// Writes a file at an offset.
    Write { fd: RawFd, from: *const u8, len: u32, offset: u64 },
    /// Makes a file durable: its data only, or also its metadata.
    Fsync { fd: RawFd, data_only: bool },
    /// Preallocates a file up to this length.
    Fallocate { fd: RawFd, len: u64 },
    /// Punches a hole into a file: frees the blocks of this range, which then reads as zeros.
    Deallocate { fd: RawFd, offset: u64, len: u64 },
    /// Truncates a file to this length, or extends it by a hole. Needs Linux 6.9, see [`Ring::can_truncate`].
    ///
    /// [`Ring::can_truncate`]: crate::sys::ring::Ring::can_truncate
    Truncate { fd: RawFd, len: u64 },
    /// Receives from a stream.
    Recv { fd: RawFd, to: *mut u8, len: u32 },
    /// Receives from a stream into buffers of the ring, until it is cancelled, no buffer is left, or it has about
    /// `bytes_max` bytes. It may end after any completion.
    RecvMulti { fd: RawFd, bytes_max: u32 },
    /// Sends to a stream.
    Send { fd: RawFd, from: *const u8, len: u32 },
    /// Sends to a stream without copying. Has two completions: the result, and the release of the buffer.
    SendZeroCopy { fd: RawFd, from: *const u8, len: u32 },
    /// Receives a datagram.
    RecvMsg { fd: RawFd, header: *mut libc::msghdr },
    /// Sends a datagram.
    SendMsg { fd: RawFd, header: *const libc::msghdr },
    /// Ends when a listener has a connection to accept.
    Accept { fd: RawFd },
    /// Connects a stream.
    Connect { fd: RawFd, address: *const libc::sockaddr, len: u32 },
    /// Ends when a descriptor is ready for one of these `poll` events. The result has the events. The kernel's ring
    /// also ends it for `POLLRDHUP`.
    Poll { fd: RawFd, events: i16 },
    /// Reads the eight bytes of an eventfd, which resets it.
    ReadEvent { fd: RawFd, to: *mut u64 },
    /// Opens a file, relative to a directory.
    OpenAt { dir: RawFd, path: *const libc::c_char, flags: i32, mode: u32 },
    /// Renames a file, relative to a directory.
    RenameAt { dir: RawFd, from: *const libc::c_char, to: *const libc::c_char },
    /// Creates a hard link, relative to a directory.
    LinkAt { dir: RawFd, from: *const libc::c_char, to: *const libc::c_char },
    /// Removes a file, or with `AT_REMOVEDIR` an empty directory, relative to a directory.
    UnlinkAt { dir: RawFd, path: *const libc::c_char, flags: i32 },
    /// Creates a directory, relative to another.
    MkDirAt { dir: RawFd, path: *const libc::c_char, mode: u32 },
    /// Reads the metadata of the file at a path, or of an open file if the path is empty.
    Statx { fd: RawFd, path: *const libc::c_char, mask: u32, to: *mut libc::statx },
    /// Closes a descriptor that the operation owns.
    Close { fd: RawFd },
    /// Ends when this much time has passed.
    Timeout { after: *const [i64; 2] },
    /// Cancels one operation.
    Cancel { user_data: u64 },
    /// Cancels all operations.
    CancelAll,
}

impl Opcode {
    /// Whether it changes the bytes or the length of an open file.
    pub(crate) const fn changes_contents(&self) -> bool {
        matches!(
            self,
            Self::Write { .. } | Self::Fallocate { .. } | Self::Deallocate { .. } | Self::Truncate { .. }
        )
    }

    /// The part of a read or write that starts at byte `start` and is `len` bytes long. `None` for other operations, or
    /// if the part does not fit.
    pub(crate) fn part(self, start: u32, len: u32) -> Option<Self> {
        let (skip, at) = (start as usize, u64::from(start));
        match self {
            Self::Read { fd, to, len: whole, offset }
                if u64::from(start) + u64::from(len) <= u64::from(whole) =>
            {
                Some(Self::Read { fd, to: to.wrapping_add(skip), len, offset: offset + at })
            }
            Self::Write { fd, from, len: whole, offset }
                if u64::from(start) + u64::from(len) <= u64::from(whole) =>
            {
                Some(Self::Write { fd, from: from.wrapping_add(skip), len, offset: offset + at })
            }
            _ => None,
        }
    }

    /// The number of bytes that a read or write is to transfer. `None` for other operations.
    pub(crate) fn transfer_bytes(&self) -> Option<u32> {
        match *self {
            Self::Read { len, .. } | Self::Write { len, .. } => Some(len),
            _ => None,
        }
    }

    /// The memory that the operation reads or writes, if the operation can use registered memory.
    pub(crate) fn memory(&self) -> Option<(*const u8, u32)> {
        match *self {
            Self::Read { to, len, .. } => Some((to.cast_const(), len)),
            Self::Write { from, len, .. } | Self::SendZeroCopy { from, len, .. } => Some((from, len)),
            _ => None,
        }
    }

    /// The operation's name for reports.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Read { .. } => "read",
            Self::Write { .. } => "write",
            Self::Fsync { data_only: true, .. } => "fdatasync",
            Self::Fsync { .. } => "fsync",
            Self::Fallocate { .. } => "fallocate",
            Self::Deallocate { .. } => "deallocate",
            Self::Truncate { .. } => "truncate",
            Self::Recv { .. } | Self::RecvMulti { .. } => "recv",
            Self::Send { .. } => "send",
            Self::SendZeroCopy { .. } => "zero-copy send",
            Self::RecvMsg { .. } => "recvmsg",
            Self::SendMsg { .. } => "sendmsg",
            Self::Accept { .. } => "accept",
            Self::Connect { .. } => "connect",
            Self::Poll { .. } => "poll",
            Self::ReadEvent { .. } => "wake-up",
            Self::OpenAt { .. } => "open",
            Self::RenameAt { .. } => "rename",
            Self::LinkAt { .. } => "link",
            Self::UnlinkAt { .. } => "unlink",
            Self::MkDirAt { .. } => "mkdir",
            Self::Statx { .. } => "statx",
            Self::Close { .. } => "close",
            Self::Timeout { .. } => "timeout",
            Self::Cancel { .. } | Self::CancelAll => "cancel",
        }
    }

    /// The descriptor that the operation works on, if any.
    pub(crate) fn fd(&self) -> Option<RawFd> {
        match *self {
            Self::Read { fd, .. }
            | Self::Write { fd, .. }
            | Self::Fsync { fd, .. }
            | Self::Fallocate { fd, .. }
            | Self::Deallocate { fd, .. }
            | Self::Truncate { fd, .. }
            | Self::Recv { fd, .. }
            | Self::RecvMulti { fd, .. }
            | Self::Send { fd, .. }
            | Self::SendZeroCopy { fd, .. }
            | Self::RecvMsg { fd, .. }
            | Self::SendMsg { fd, .. }
            | Self::Accept { fd }
            | Self::Connect { fd, .. }
            | Self::Poll { fd, .. }
            | Self::ReadEvent { fd, .. }
            | Self::Statx { fd, .. }
            | Self::Close { fd } => Some(fd),
            _ => None,
        }
    }
}

/// The file system on which an operation may block. Each route has its own workers, so one that hangs stalls no other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Route {
    /// No file system, or one that needs no server.
    #[default]
    Local,
    /// A path that was not examined, because few such operations are in flight.
    Unknown,
    /// The mount with this id.
    Mount(u32),
    /// The target of a symbolic link, by the low bits of the link's inode number.
    Link(u32),
    /// The changes of file contents on the remote mount with this id. They run on threads, see
    /// [`RingId::RemoteWrites`](crate::sys::RingId::RemoteWrites).
    RemoteWrites(u32),
}

#[expect(clippy::cast_possible_truncation, reason = "routes with equal low bits only share their workers")]
impl Route {
    pub(crate) fn of_mount(id: u64) -> Self {
        Self::Mount(id as u32)
    }

    pub(crate) fn of_link(inode: u64) -> Self {
        Self::Link(inode as u32)
    }
}

/// An operation, and all memory that it may touch.
pub(crate) struct Submission {
    pub(crate) op: Opcode,
    /// `None` if the operation has no descriptor, or closes it.
    pub(in crate::sys) fd: Option<KeptOpen>,
    /// `None` if the operation touches no memory of its own.
    pub(crate) owned: Option<Erased>,
    /// The maximum number of bytes that it writes to its buffer, if it fills one.
    pub(crate) fills: Option<u32>,
    /// The charge for the device's time, if the device is scheduled.
    pub(crate) charge: Option<Charge>,
    /// The kernel's first attempt, in the submitting thread, could wait for a server. So a worker does the operation.
    pub(crate) may_block: bool,
    pub(crate) route: Route,
}

impl Submission {
    fn new(fd: &Descriptor, op: Opcode, owned: Erased) -> Self {
        Self {
            op,
            fd: Some(fd.keep_open()),
            owned: Some(owned),
            fills: None,
            charge: None,
            may_block: false,
            route: Route::Local,
        }
    }

    fn without_memory(fd: &Descriptor, op: Opcode) -> Self {
        Self {
            op,
            fd: Some(fd.keep_open()),
            owned: None,
            fills: None,
            charge: None,
            may_block: false,
            route: Route::Local,
        }
    }

    /// The number of bytes that a read or write is to transfer. `None` for other operations.
    pub(crate) fn transfer_bytes(&self) -> Option<u32> {
        self.op.transfer_bytes()
    }

    /// The size and direction of a read or write. `None` for other operations.
    pub(crate) fn transfer(&self) -> Option<Transfer> {
        let direction = match self.op {
            Opcode::Read { .. } => Direction::Read,
            _ => Direction::Write,
        };
        self.transfer_bytes().map(|bytes| Transfer { direction, bytes })
    }

    pub(crate) fn is_zero_copy(&self) -> bool {
        matches!(self.op, Opcode::SendZeroCopy { .. })
    }

    /// Adds the charge for the device's time, which is kept until the operation has ended.
    pub(crate) fn charged(self, charge: Charge) -> Self {
        Self { charge: Some(charge), ..self }
    }

    #[inline]
    pub(crate) fn may_block(self, may_block: bool) -> Self {
        Self { may_block, ..self }
    }

    #[inline]
    pub(crate) fn on(self, route: Route) -> Self {
        Self { route, ..self }
    }

    /// The range of the file that a write covers. `None` for other operations.
    pub(crate) fn written_range(&self) -> Option<std::ops::Range<u64>> {
        match self.op {
            Opcode::Write { len, offset, .. } => Some(offset..offset.saturating_add(u64::from(len))),
            _ => None,
        }
    }

    /// Reads into `buf`, which the submission owns, like all operations with a buffer.
    pub(crate) fn read<B: IoBufMut>(fd: &Descriptor, mut buf: B, offset: u64) -> Self {
        let (to, len) = (buf.stable_mut_ptr(), clip(buf.bytes_total()));
        let op = Opcode::Read { fd: fd.as_raw_fd(), to, len, offset };
        Self {
            op,
            fd: Some(fd.keep_open()),
            owned: Some(Erased::new(buf)),
            fills: Some(len),
            charge: None,
            may_block: false,
            route: Route::Local,
        }
    }

    pub(crate) fn write<B: IoBuf>(fd: &Descriptor, buf: B, offset: u64) -> Self {
        let (from, len) = (buf.stable_ptr(), clip(buf.bytes_init()));
        Self::new(fd, Opcode::Write { fd: fd.as_raw_fd(), from, len, offset }, Erased::new(buf))
    }

    pub(crate) fn recv<B: IoBufMut>(fd: &Descriptor, mut buf: B) -> Self {
        let (to, len) = (buf.stable_mut_ptr(), clip(buf.bytes_total()));
        Self {
            op: Opcode::Recv { fd: fd.as_raw_fd(), to, len },
            fd: Some(fd.keep_open()),
            owned: Some(Erased::new(buf)),
            fills: Some(len),
            charge: None,
            may_block: false,
            route: Route::Local,
        }
    }

    /// Receives into the ring's own buffers.
    pub(crate) fn recv_multi(fd: &Descriptor, bytes_max: usize) -> Self {
        Self::without_memory(fd, Opcode::RecvMulti { fd: fd.as_raw_fd(), bytes_max: clip(bytes_max) })
    }

    pub(crate) fn send<B: IoBuf>(fd: &Descriptor, buf: B) -> Self {
        let (from, len) = (buf.stable_ptr(), clip(buf.bytes_init()));
        Self::new(fd, Opcode::Send { fd: fd.as_raw_fd(), from, len }, Erased::new(buf))
    }

    pub(crate) fn send_zero_copy<B: IoBuf>(fd: &Descriptor, buf: B) -> Self {
        let (from, len) = (buf.stable_ptr(), clip(buf.bytes_init()));
        Self::new(fd, Opcode::SendZeroCopy { fd: fd.as_raw_fd(), from, len }, Erased::new(buf))
    }

    pub(crate) fn accept(fd: &Descriptor) -> Self {
        Self::without_memory(fd, Opcode::Accept { fd: fd.as_raw_fd() })
    }

    pub(crate) fn connect(fd: &Descriptor, address: Address) -> Self {
        let address = Box::new(address);
        let (at, len) = address.as_raw();
        Self::new(fd, Opcode::Connect { fd: fd.as_raw_fd(), address: at, len }, Erased::new(address))
    }

    pub(crate) fn fsync(fd: &Descriptor) -> Self {
        Self::without_memory(fd, Opcode::Fsync { fd: fd.as_raw_fd(), data_only: false })
    }

    pub(crate) fn fdatasync(fd: &Descriptor) -> Self {
        Self::without_memory(fd, Opcode::Fsync { fd: fd.as_raw_fd(), data_only: true })
    }

    pub(crate) fn fallocate(fd: &Descriptor, len: u64) -> Self {
        Self::without_memory(fd, Opcode::Fallocate { fd: fd.as_raw_fd(), len })
    }

    pub(crate) fn deallocate(fd: &Descriptor, range: std::ops::Range<u64>) -> Self {
        let (offset, len) = (range.start, range.end - range.start);
        Self::without_memory(fd, Opcode::Deallocate { fd: fd.as_raw_fd(), offset, len })
    }

    pub(crate) fn truncate(fd: &Descriptor, len: u64) -> Self {
        Self::without_memory(fd, Opcode::Truncate { fd: fd.as_raw_fd(), len })
    }

    pub(crate) fn poll(fd: &Descriptor, events: i16) -> Self {
        Self::without_memory(fd, Opcode::Poll { fd: fd.as_raw_fd(), events })
    }

    /// Reads the counter into a box that the operation owns.
    pub(crate) fn read_event(fd: &Descriptor) -> Self {
        let mut value = Box::new(0_u64);
        let to = std::ptr::from_mut(&mut *value);
        Self::new(fd, Opcode::ReadEvent { fd: fd.as_raw_fd(), to }, Erased::new(value))
    }

    pub(crate) fn open_at(dir: &Descriptor, path: CString, flags: i32, mode: u32) -> Self {
        let op = Opcode::OpenAt { dir: dir.as_raw_fd(), path: path.as_ptr(), flags, mode };
        Self::new(dir, op, Erased::new(path))
    }

    pub(crate) fn rename_at(dir: &Descriptor, from: CString, to: CString) -> Self {
        let op = Opcode::RenameAt { dir: dir.as_raw_fd(), from: from.as_ptr(), to: to.as_ptr() };
        Self::new(dir, op, Erased::new((from, to)))
    }

    pub(crate) fn link_at(dir: &Descriptor, from: CString, to: CString) -> Self {
        let op = Opcode::LinkAt { dir: dir.as_raw_fd(), from: from.as_ptr(), to: to.as_ptr() };
        Self::new(dir, op, Erased::new((from, to)))
    }

    pub(crate) fn unlink_at(dir: &Descriptor, path: CString) -> Self {
        Self::remove_at(dir, path, 0)
    }

    pub(crate) fn remove_dir_at(dir: &Descriptor, path: CString) -> Self {
        Self::remove_at(dir, path, libc::AT_REMOVEDIR)
    }

    fn remove_at(dir: &Descriptor, path: CString, flags: i32) -> Self {
        let op = Opcode::UnlinkAt { dir: dir.as_raw_fd(), path: path.as_ptr(), flags };
        Self::new(dir, op, Erased::new(path))
    }

    pub(crate) fn mk_dir_at(dir: &Descriptor, path: CString, mode: u32) -> Self {
        Self::new(dir, Opcode::MkDirAt { dir: dir.as_raw_fd(), path: path.as_ptr(), mode }, Erased::new(path))
    }

    /// Reads the metadata of the file at `path` in the directory `fd`, or of `fd` itself if `path` is empty. The
    /// outcome is a [`Stat`].
    pub(crate) fn statx(fd: &Descriptor, path: CString) -> Self {
        let mut stat = Box::new(Stat::default());
        let to = std::ptr::from_mut(&mut stat.raw);
        let op = Opcode::Statx { fd: fd.as_raw_fd(), path: path.as_ptr(), mask: STATX_WANTED, to };
        Self::new(fd, op, Erased::new((stat, path)))
    }

    /// Closes a descriptor that no other operation can name. The owner of the operation must keep `fd` until its end.
    pub(crate) fn close(fd: &OwnedFd) -> Self {
        Self {
            op: Opcode::Close { fd: fd.as_raw_fd() },
            fd: None,
            owned: None,
            fills: None,
            charge: None,
            may_block: false,
            route: Route::Local,
        }
    }

    pub(crate) fn timeout(after: Duration) -> Self {
        let seconds = i64::try_from(after.as_secs()).unwrap_or(i64::MAX);
        let after = Box::new([seconds, i64::from(after.subsec_nanos())]);
        let op = Opcode::Timeout { after: std::ptr::from_ref(&*after) };
        Self {
            op,
            fd: None,
            owned: Some(Erased::new(after)),
            fills: None,
            charge: None,
            may_block: false,
            route: Route::Local,
        }
    }

    /// Receives a datagram through `message`, which the outcome returns.
    pub(crate) fn recv_msg<B: IoBufMut>(
        fd: &Descriptor,
        mut message: Box<crate::sys::ring::socket_address::Message>,
        mut buf: B,
    ) -> Self {
        let len = clip(buf.bytes_total());
        let header = message.point_at_buffer(buf.stable_mut_ptr(), len);
        let op = Opcode::RecvMsg { fd: fd.as_raw_fd(), header };
        Self {
            op,
            fd: Some(fd.keep_open()),
            owned: Some(Erased::new((buf, message))),
            fills: Some(len),
            charge: None,
            may_block: false,
            route: Route::Local,
        }
    }

    /// Sends a datagram through `message`, which the outcome returns. Without a `target`, it goes to the address that
    /// the socket is connected to.
    pub(crate) fn send_msg<B: IoBuf>(
        fd: &Descriptor,
        mut message: Box<crate::sys::ring::socket_address::Message>,
        buf: B,
        target: Option<Address>,
    ) -> Self {
        let header = message.point_at(buf.stable_ptr().cast_mut(), clip(buf.bytes_init()), target);
        Self::new(fd, Opcode::SendMsg { fd: fd.as_raw_fd(), header }, Erased::new((buf, message)))
    }
}

/// The result of `statx`.
pub(crate) struct Stat {
    raw: libc::statx,
}

impl Default for Stat {
    fn default() -> Self {
        // SAFETY: the type consists of integers, for which zero is a valid value.
        Self { raw: unsafe { std::mem::zeroed() } }
    }
}

impl Stat {
    /// Returns the metadata that the kernel has cached for an open file. On a remote file system, they may be stale.
    ///
    /// If the times are read, Linux updates them at the next write, which slows the next sync by a third.
    pub(crate) fn cached(fd: &impl AsRawFd, has_times: bool) -> Option<Self> {
        let mut stat = Self::default();
        let flags = libc::AT_EMPTY_PATH | libc::AT_STATX_DONT_SYNC;
        let times = if has_times { 0 } else { libc::STATX_MTIME | libc::STATX_ATIME | libc::STATX_BTIME };
        let mask = STATX_WANTED & !times | libc::STATX_MNT_ID;
        // SAFETY: the path is a C string, and the call writes one `statx`.
        let result = unsafe { libc::statx(fd.as_raw_fd(), c"".as_ptr(), flags, mask, &raw mut stat.raw) };
        stat.raw.stx_mask &= !times;
        (result == 0).then_some(stat)
    }

    /// The number of the file's mount in `/proc/self/mountinfo`. Linux reports it since 5.8.
    pub(crate) fn mount(&self) -> Option<u64> {
        (self.raw.stx_mask & libc::STATX_MNT_ID != 0).then_some(self.raw.stx_mnt_id)
    }

    /// The inode number.
    pub(crate) fn number(&self) -> u64 {
        self.raw.stx_ino
    }

    pub(crate) fn len(&self) -> u64 {
        self.raw.stx_size
    }

    /// The space that the file occupies in bytes, if the file system has reported it.
    pub(crate) fn allocated(&self) -> Option<u64> {
        (self.raw.stx_mask & libc::STATX_BLOCKS != 0).then(|| self.raw.stx_blocks.saturating_mul(512))
    }

    /// The bits of `S_IFMT`.
    pub(crate) fn file_type(&self) -> u32 {
        u32::from(self.raw.stx_mode) & libc::S_IFMT
    }

    /// The lower 12 bits of the mode.
    pub(crate) fn permissions(&self) -> u32 {
        u32::from(self.raw.stx_mode) & !libc::S_IFMT
    }

    pub(crate) fn modified(&self) -> Option<SystemTime> {
        self.time(libc::STATX_MTIME, &self.raw.stx_mtime)
    }

    pub(crate) fn accessed(&self) -> Option<SystemTime> {
        self.time(libc::STATX_ATIME, &self.raw.stx_atime)
    }

    pub(crate) fn created(&self) -> Option<SystemTime> {
        self.time(libc::STATX_BTIME, &self.raw.stx_btime)
    }

    /// Converts a timestamp, if the file system has reported it.
    fn time(&self, kind: u32, time: &libc::statx_timestamp) -> Option<SystemTime> {
        let seconds = Duration::from_secs(time.tv_sec.unsigned_abs());
        let time_of_second = if time.tv_sec < 0 {
            SystemTime::UNIX_EPOCH.checked_sub(seconds)
        } else {
            SystemTime::UNIX_EPOCH.checked_add(seconds)
        };
        let is_reported = self.raw.stx_mask & kind != 0;
        time_of_second.filter(|_| is_reported)?.checked_add(Duration::from_nanos(u64::from(time.tv_nsec)))
    }

    /// Alignments of memory and of offsets for direct I/O. `None` if the file system does not report them (before Linux
    /// 6.1) or has no direct I/O.
    pub(crate) fn direct_alignment(&self) -> Option<(u32, u32)> {
        let is_reported = self.raw.stx_mask & libc::STATX_DIOALIGN != 0;
        let alignment = (self.raw.stx_dio_mem_align, self.raw.stx_dio_offset_align);
        (is_reported && alignment.0 > 0 && alignment.1 > 0).then_some(alignment)
    }

    /// The block size of the file system, in bytes.
    pub(crate) fn block_bytes(&self) -> u64 {
        u64::from(self.raw.stx_blksize)
    }

    /// Major and minor number of the device that holds the file.
    pub(crate) fn device(&self) -> (u32, u32) {
        (self.raw.stx_dev_major, self.raw.stx_dev_minor)
    }

    /// Whether the file system reports if it supports direct I/O.
    pub(crate) fn reports_direct_io(&self) -> bool {
        self.raw.stx_mask & libc::STATX_DIOALIGN != 0
    }
}

/// Limits a length to the most that one operation transfers, just under 2 GiB. The result says how much was
/// transferred.
fn clip(bytes: usize) -> u32 {
    u32::try_from(bytes).unwrap_or(u32::MAX).min(BYTES_MAX)
}

/// The largest multiple of a page that one operation transfers.
const BYTES_MAX: u32 = 0x7fff_f000;
const STATX_WANTED: u32 = libc::STATX_TYPE
    | libc::STATX_INO
    | libc::STATX_MODE
    | libc::STATX_SIZE
    | libc::STATX_BLOCKS
    | libc::STATX_MTIME
    | libc::STATX_ATIME
    | libc::STATX_BTIME
    | libc::STATX_DIOALIGN;
