//! Requests of a process to its node's disk, and their replies.
//!
//! Paths begin at the root of the disk, without a slash, and have neither `.` nor `..`. The disk follows no symbolic
//! link: one inside a path is `ENOTDIR`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::{Handle, Owner};

/// A request with a path. Unless it names a reply, that is [`DiskReply::Done`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DiskRequest {
    /// The reply is [`DiskReply::Stat`]. A regular file is then open, with the handle of this request.
    Open {
        path: Vec<u8>,
        flags: OpenFlags,
    },
    /// The reply is [`DiskReply::Stat`].
    Stat {
        path: Vec<u8>,
    },
    /// The reply is [`DiskReply::Entries`].
    List {
        path: Vec<u8>,
    },
    /// The reply is [`DiskReply::Bytes`].
    ReadLink {
        path: Vec<u8>,
    },
    /// Add a durable file, as if the disk had always had it. An entry at the path stays.
    Preload {
        path: Vec<u8>,
        bytes: Vec<u8>,
    },
    /// Copy up an entry of the root directory, whose parent is on the disk. `bytes` replaces the contents of a file.
    CopyUp {
        path: Vec<u8>,
        stat: Stat,
        bytes: Option<Vec<u8>>,
    },
    Create {
        path: Vec<u8>,
        entry: NewEntry,
    },
    SetAttributes {
        path: Vec<u8>,
        attributes: Attributes,
    },
    /// The reply is [`DiskReply::Unchanged`] if both paths are links of one file. So it is for an exchange.
    Rename {
        from: Vec<u8>,
        to: Vec<u8>,
        replaces: bool,
    },
    Exchange {
        one: Vec<u8>,
        other: Vec<u8>,
    },
    Unlink {
        path: Vec<u8>,
    },
    RemoveDirectory {
        path: Vec<u8>,
    },
    SyncDirectory {
        path: Vec<u8>,
    },
    /// Make all files and directories durable.
    SyncAll,
    /// The reply is [`DiskReply::Space`].
    Space,
}

/// A request to an open file. Without an offset it is at the file's position, which moves on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FileRequest {
    /// The reply is [`DiskReply::Bytes`], which are fewer only at the end of the file or before an error.
    Read {
        offset: Option<u64>,
        length: usize,
        /// The transfer fails with `EINVAL` unless it begins at a multiple of this, or at the end of the file.
        alignment: u64,
    },
    /// A read for a page cache. The reply is [`DiskReply::Bytes`], which are fewer only at the end of the file.
    ReadWindow {
        offset: u64,
        length: usize,
        /// Whether the reply is [`DiskReply::Layout`] instead, if the file has several windows and its holes are known.
        accepts_layout: bool,
    },
    /// The reply is [`DiskReply::Written`]. No other append comes between the bytes of an append.
    Write {
        offset: Option<u64>,
        appends: bool,
        syncs: bool,
        /// The transfer fails with `EINVAL` unless it begins at a multiple of this.
        alignment: u64,
        bytes: ByteBuf,
    },
    /// The reply is [`DiskReply::Position`].
    Seek {
        from: SeekFrom,
        distance: i64,
    },
    Sync {
        is_data_only: bool,
    },
    /// Sync the data of the pages that overlap this range.
    SyncRange {
        start: u64,
        end: u64,
    },
    SetLength {
        length: u64,
    },
    /// Allocate space up to this length. The length of the file stays.
    Reserve {
        length: u64,
    },
    /// Make the file at least this long.
    Allocate {
        length: u64,
    },
    /// From now on, only the writes that ask for it append. `EOPNOTSUPP` if the storage cannot do that.
    StopAppending,
    /// `EAGAIN` if another open file has the same inode.
    CheckExclusive,
    /// Count the pages of zeros in this range as holes.
    NoteHole {
        start: u64,
        end: u64,
    },
    /// The reply is [`DiskReply::Stat`].
    Stat,
    SetAttributes(Attributes),
    /// Open the file again with the same access, and with the handle of this request.
    Reopen {
        truncates: bool,
    },
}

/// Bytes that a program changed in a shared mapping.
#[derive(Debug, Serialize, Deserialize)]
pub struct WriteBack {
    /// An open file that can be written.
    pub file: Handle,
    pub offset: u64,
    pub bytes: ByteBuf,
}

/// The flags of open(2) that concern the disk, and the mode of a new file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "each field is a flag of open(2)")]
pub struct OpenFlags {
    pub writes: bool,
    pub creates: bool,
    pub is_exclusive: bool,
    pub truncates: bool,
    pub appends: bool,
    /// `O_TMPFILE`. The last component of the path is only a label.
    pub is_unnamed: bool,
    pub mode: u32,
}

/// A directory entry that is not a new regular file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NewEntry {
    Directory { mode: u32 },
    HardLink { original: Vec<u8> },
    OpenFile { file: Handle },
    Symlink { target: Vec<u8> },
    Fifo { mode: u32 },
    Socket { mode: u32 },
}

/// The attributes to change. Times count from 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attributes {
    pub mode: Option<u32>,
    pub owner: Option<Owner>,
    pub accessed: Option<Duration>,
    pub modified: Option<Duration>,
}

/// The offset from which a position is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SeekFrom {
    Start,
    Position,
    End,
    /// `SEEK_DATA`.
    Data,
    /// `SEEK_HOLE`.
    Hole,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum DiskReply {
    Done,
    Unchanged,
    Stat(Stat),
    Entries(Vec<DirectoryEntry>),
    Bytes(ByteBuf),
    Written { offset: u64, count: usize },
    Position(u64),
    Layout { length: u64, windows: BTreeSet<u64> },
    Space { total: u64, available: u64 },
}

/// The fields of stat(2) that differ between files. Times count from 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stat {
    pub mount: Mount,
    pub file_type: FileType,
    pub inode: u64,
    pub length: u64,
    /// The number of bytes that are not in holes. `None` is the length.
    pub allocated: Option<u64>,
    /// The number of a device.
    pub device: u64,
    pub mode: u32,
    pub links: u64,
    pub accessed: Duration,
    pub modified: Duration,
    pub changed: Duration,
    pub created: Duration,
    /// `None` is [`Identity::owner`](super::Identity::owner).
    pub owner: Option<Owner>,
}

/// The file system of a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mount {
    /// With the root directory, and the files of the machine.
    #[default]
    Disk,
    /// `/dev`, `/proc` and `/sys`.
    Kernel,
    /// `/dev/shm`. Programs compare devices to find out whether a file needs a sync.
    Memory,
}

/// A name, with the type and the inode number of its file.
pub type DirectoryEntry = (Vec<u8>, (FileType, u64));

/// A directory of the machine that is the lower layer of the disk.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RootDirectory {
    /// Empty if the root has nothing but its binds.
    pub path: Vec<u8>,
    /// Its owner on the machine. The node maps these ids to root.
    pub owner: Owner,
    /// The owners and modes of the entries that have others on the machine.
    pub permissions: BTreeMap<Vec<u8>, (Owner, u32)>,
    /// The entries that are replaced, with all below them.
    pub binds: BTreeMap<Vec<u8>, Bind>,
    /// The paths of each file that has several names.
    pub hard_links: Vec<Vec<Vec<u8>>>,
    /// For each of those paths, the index of its file.
    pub hard_link_indices: BTreeMap<Vec<u8>, usize>,
}

/// A replacement for an entry of a root directory.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Bind {
    /// A path of the machine. Its entries belong to root, and keep their times.
    System(Vec<u8>),
    /// A path of the machine. Its entries belong to the node's user, and have a constant time.
    Project(Vec<u8>),
    /// A path of the machine. Its entries belong to the node's user, and have their exact times.
    Own(Vec<u8>),
    /// An empty directory of the node's user, with this mode.
    Empty(u32),
    /// No entry.
    Absent,
}

/// A lock, as the other kernels of the node see it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldLock {
    pub inode: u64,
    /// `None` for a lock of flock(2).
    pub range: Option<Range<u64>>,
    pub is_exclusive: bool,
}

/// The type of a file, as the bits of `S_IFMT`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[repr(u32)]
pub enum FileType {
    /// An eventfd, an epoll instance or the like.
    #[default]
    Anonymous = 0,
    Fifo = libc::S_IFIFO,
    Device = libc::S_IFCHR,
    Directory = libc::S_IFDIR,
    Regular = libc::S_IFREG,
    Symlink = libc::S_IFLNK,
    Socket = libc::S_IFSOCK,
}

/// An inode number for a file that is known by its name alone: the hash by FNV-1a.
pub fn inode_by_name(name: &[u8]) -> u64 {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01B3);
    name.iter().fold(0xCBF2_9CE4_8422_2325, step).max(1)
}
