//! Disk operations that a core requests, as owned values.
//!
//! A core never touches a file. It returns an [`Op`]; a driver performs it and gives it back with its outcome. The
//! blocking driver, the asynchronous driver, the crash enumerator and the fuzzer differ only in how they perform
//! operations.

use std::fmt;
use std::io;
use std::sync::Arc;

use crate::id::SegmentId;

/// One disk operation on the directory of a log. The log passes it to its [`Disk`](crate::Disk), which performs it
/// and returns the outcome. An operation owns its buffer.
///
/// The outcome is an [`io::Result`] of a number. The number matters only if the variant documents it. All offsets and
/// lengths are in bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Op {
    /// Create the log's directory with mode 700, and its missing parents with the default mode. If the directory exists,
    /// succeed and keep its mode.
    CreateDir,
    /// Make the directory entry of the log's directory durable, by syncing its parent.
    SyncParent,
    /// Sync the log's directory, so that created and removed directory entries are durable.
    SyncDir,
    /// Create `LOCK` if it is missing, and lock it. If another handle holds the lock, do not wait, but fail with
    /// [`io::ErrorKind::WouldBlock`]. Otherwise, wait until no operation of a former holder can take effect any more.
    /// If that takes too long, fail with [`io::ErrorKind::TimedOut`].
    Lock,
    /// Fill `names` with the names in the log's directory, in any order.
    List {
        /// Receives the names. Empty when the driver gets the operation.
        names: Vec<String>,
    },
    /// Open an existing file. The outcome is its length.
    Open {
        /// The file to open.
        file: FileName,
    },
    /// Create and open a file. If it exists, replace it with an empty one.
    Create {
        /// The file to create.
        file: FileName,
    },
    /// Fill `buf` with bytes from `offset` on. The outcome is the number of bytes read, which is less than the
    /// buffer's length only at the end of the file.
    ReadAt {
        /// The file to read. It was opened or created earlier.
        file: FileName,
        /// The offset of the first byte to read.
        offset: u64,
        /// Receives the bytes. The buffer's length is the number of bytes to read.
        buf: Vec<u8>,
    },
    /// Write all of `buf` at `offset`. The bytes are durable only after the next [`Op::SyncData`]. If the write fails,
    /// any part of `buf` may be in the file.
    WriteAt {
        /// The file to write to. It was opened or created earlier.
        file: FileName,
        /// The offset at which the first byte is written.
        offset: u64,
        /// The bytes to write.
        buf: Vec<u8>,
    },
    /// Write `len` zeros from offset 0 on.
    WriteZeros {
        /// The file to fill with zeros. It was created just before.
        file: FileName,
        /// Number of zeros.
        len: u64,
        /// Whether it is enough to extend the file, and to reserve its space if the disk can. If not, write real zeros:
        /// later writes then change no metadata of the file, so each sync is faster.
        may_be_hole: bool,
    },
    /// Make all completed writes to the file, and its length, durable.
    SyncData {
        /// The file to sync.
        file: FileName,
    },
    /// Truncate the file to `len`.
    SetLen {
        /// The file to truncate.
        file: FileName,
        /// The new length, at most the current one.
        len: u64,
    },
    /// Remove the file. The removal is durable after the next [`Op::SyncDir`].
    Remove {
        /// The file to remove.
        file: FileName,
    },
    /// Close the file, and unlock it if it is `LOCK`. If the file is not open, do nothing and succeed.
    Close {
        /// The file to close.
        file: FileName,
    },
    // Only a disk with `Disk::has_block_ops` gets the further operations.
    /// Write `buf[start..]` at `offset`, and make these bytes durable. Their address, offset and length are multiples of
    /// 4096. All earlier writes to the file are durable already.
    #[doc(hidden)]
    WriteBlocks { file: FileName, offset: u64, buf: Vec<u8>, start: usize },
    /// Write `len` zeros from `offset` on.
    #[doc(hidden)]
    FillZeros { file: FileName, offset: u64, len: u64 },
    /// Extend the file to `len`, and reserve its space. The new bytes read as zeros.
    #[doc(hidden)]
    Allocate { file: FileName, len: u64 },
    /// Rename the pruned segment to [`FileName::Free`]. The outcome is its length. Fail, under either name, if the file
    /// must not be overwritten: it is open elsewhere, or has another link. [`Op::Open`] of a free file checks that again.
    /// Fail with `StorageFull` if space is too scarce to keep this file beside `kept` others.
    #[doc(hidden)]
    Recycle { id: SegmentId, kept: u64 },
    /// Rename an open file, which stays open. That is durable after the next [`Op::SyncDir`].
    #[doc(hidden)]
    Rename { from: FileName, to: FileName },
}

impl Op {
    /// The file that the operation uses, if any.
    pub fn file(&self) -> Option<FileName> {
        match self {
            Self::CreateDir | Self::SyncParent | Self::SyncDir | Self::List { .. } => None,
            Self::Lock => Some(FileName::Lock),
            Self::Recycle { id, .. } => Some(FileName::Segment(*id)),
            Self::Open { file }
            | Self::WriteBlocks { file, .. }
            | Self::FillZeros { file, .. }
            | Self::Allocate { file, .. }
            | Self::Rename { from: file, .. }
            | Self::Create { file }
            | Self::ReadAt { file, .. }
            | Self::WriteAt { file, .. }
            | Self::WriteZeros { file, .. }
            | Self::SyncData { file }
            | Self::SetLen { file, .. }
            | Self::Remove { file }
            | Self::Close { file } => Some(*file),
        }
    }

    /// The operation's name in error messages.
    pub fn name(&self) -> &'static str {
        match self {
            Self::CreateDir => "create directory",
            Self::SyncParent => "sync parent directory",
            Self::SyncDir => "sync directory",
            Self::Lock => "lock",
            Self::List { .. } => "list directory",
            Self::Open { .. } => "open",
            Self::Create { .. } => "create",
            Self::ReadAt { .. } => "read",
            Self::WriteAt { .. } | Self::WriteBlocks { .. } => "write",
            Self::WriteZeros { .. } | Self::FillZeros { .. } => "zero-fill",
            Self::Allocate { .. } => "allocate",
            Self::Recycle { .. } | Self::Rename { .. } => "rename",
            Self::SyncData { .. } => "sync",
            Self::SetLen { .. } => "trim",
            Self::Remove { .. } => "remove",
            Self::Close { .. } => "close",
        }
    }
}

/// A file in the directory of a log. `Display` prints the file's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum FileName {
    /// `LOCK`: an empty file, which is locked while the log is open.
    Lock,
    /// `wal.meta`: which segments exist, and up to which position the log is durable. Opening uses it to detect lost
    /// files and records.
    Meta,
    /// `seg-<20 digits>.wal`: a segment, which holds the records.
    Segment(SegmentId),
    /// `seg-<20 digits>.wal.idx`: the sidecar of a segment, a cache of its entries' offsets. If it is missing or wrong,
    /// readers scan the segment instead.
    Sidecar(SegmentId),
    /// `free-<20 digits>`: the file of this pruned segment, which a later segment will overwrite. A close and an open
    /// remove it.
    Free(SegmentId),
    /// `wal.reserve`: reserved space that the log releases if an open or a prune finds the disk full. Its
    /// content is never read.
    Reserve,
}

impl FileName {
    /// Parses a file name. Returns `None` if no log uses such a name.
    ///
    /// A segment number must have exactly 20 digits, so that no two names mean the same segment.
    pub fn parse(name: &str) -> Option<Self> {
        match name {
            "LOCK" => return Some(Self::Lock),
            "wal.meta" => return Some(Self::Meta),
            "wal.reserve" => return Some(Self::Reserve),
            _ => {}
        }
        let (prefix, rest) = name.split_once('-')?;
        let (digits, suffix) = rest.split_at_checked(20)?;
        if !digits.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let id = SegmentId::new(digits.parse().ok()?);
        match (prefix, suffix) {
            ("seg", ".wal") => Some(Self::Segment(id)),
            ("seg", ".wal.idx") => Some(Self::Sidecar(id)),
            ("free", "") => Some(Self::Free(id)),
            _ => None,
        }
    }
}

impl fmt::Display for FileName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lock => f.write_str("LOCK"),
            Self::Meta => f.write_str("wal.meta"),
            Self::Reserve => f.write_str("wal.reserve"),
            Self::Segment(id) => write!(f, "seg-{:020}.wal", id.get()),
            Self::Sidecar(id) => write!(f, "seg-{:020}.wal.idx", id.get()),
            Self::Free(id) => write!(f, "free-{:020}", id.get()),
        }
    }
}

/// The source of a [`DiskError`] that another program has caused.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum Interference {
    #[error("the file was removed or replaced while the log was open, so its new records are lost")]
    Removed,
    #[error("the file was truncated while the log was open, as by logrotate, so its records are lost")]
    Truncated,
}

/// A failed disk operation, with the operating system's error as its source. Cheap to clone. If the failure makes the
/// log unusable, each later call returns a clone of the same error.
#[derive(Clone, Debug, thiserror::Error)]
#[error("cannot {op}{}", self.file.map_or_default(|file| format!(" {file}")))]
pub struct DiskError {
    /// The operation that failed: see [`Op::name`].
    pub op: &'static str,
    /// The file of the failed operation. `None` if the operation was on a directory.
    pub file: Option<FileName>,
    /// The operating system's error.
    pub source: Arc<io::Error>,
}

impl DiskError {
    /// The operation of the error that a forked child gets for each call on its parent's log.
    pub(crate) const INHERITED_OP: &str = "use an inherited log";
    pub(crate) const INHERITED: &str =
        "a forked child cannot use its parent's log: fork before opening the log";
    /// The operation of the error that follows a dropped call.
    pub(crate) const ABANDONED_OP: &str = "finish an operation";
    /// The operation of the error that follows the end of the log's own task.
    pub(crate) const TASK_OP: &str = "run the log's task";

    /// The message of an error that this one has poisoned.
    pub(crate) fn poison_message(&self) -> &'static str {
        match self.op {
            Self::INHERITED_OP => Self::INHERITED,
            Self::ABANDONED_OP => {
                "an earlier call was dropped during a disk operation, for example by a timeout: open the log \
                 again, or use `LocalWal`, whose calls may be dropped"
            }
            Self::TASK_OP => "the log's task has ended, for example with its runtime: open the log again",
            _ if matches!(self.source.get_ref(), Some(cause) if cause.is::<Interference>()) => {
                "another program has removed, replaced or truncated a file of the open log, so records are lost: \
                 keep other programs out of the log's directory, and open the log again"
            }
            _ => "the disk failed, and the log must be opened again",
        }
    }

    /// Creates the error for `op`, which failed with `source`.
    pub fn new(op: &Op, source: io::Error) -> Self {
        Self { op: op.name(), file: op.file(), source: Arc::new(source) }
    }

    /// Whether the device or the quota is full. After space is freed, the same call may succeed.
    pub fn is_no_space(&self) -> bool {
        matches!(self.source.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
    }

    /// Whether the process or the system had no free file descriptor, so that nothing was attempted. Reads, writes
    /// and syncs of open files never fail this way.
    pub(crate) fn is_out_of_descriptors(&self) -> bool {
        is_out_of_descriptors(&self.source)
    }

    /// Whether the system refused the operation before it had any effect, for a transient reason.
    pub(crate) fn is_refusal(&self) -> bool {
        let kinds = [io::ErrorKind::PermissionDenied, io::ErrorKind::OutOfMemory, io::ErrorKind::Interrupted];
        self.is_out_of_descriptors() || kinds.contains(&self.source.kind())
    }
}

pub(crate) fn is_out_of_descriptors(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(ENFILE | EMFILE))
}

/// Size of one write that fills a segment with zeros. Linux sizes the folios of the page cache by the write that
/// creates them, and a small write and its sync later walk the whole folio. With 1 MiB, that costs 6 % of a commit.
pub(crate) const ZERO_WRITE_BYTES: u64 = 16 << 10;

/// The system has too many open files. The same number on every Unix.
const ENFILE: i32 = 23;
/// This process has too many open files. The same number on every Unix.
const EMFILE: i32 = 24;

#[cfg(test)]
mod tests {
    use super::FileName;
    use crate::id::SegmentId;

    #[test]
    fn each_file_has_one_name() {
        for file in [
            FileName::Lock,
            FileName::Meta,
            FileName::Reserve,
            FileName::Segment(SegmentId::new(12)),
            FileName::Free(SegmentId::new(3)),
        ] {
            assert_eq!(FileName::parse(&file.to_string()), Some(file));
        }
        let sidecar = FileName::Sidecar(SegmentId::new(u64::MAX));
        assert_eq!(FileName::parse(&sidecar.to_string()), Some(sidecar));
        for name in ["seg-12.wal", "seg-+0000000000000000012.wal", "seg-00000000000000000012.wal.tmp", "lock"]
        {
            assert_eq!(FileName::parse(name), None, "{name}");
        }
    }

    /// Names sort in the order of their numbers, also above nine.
    #[test]
    fn names_are_ordered_by_number() {
        let name = |number| FileName::Segment(SegmentId::new(number)).to_string();
        assert!(name(9) < name(10) && name(99) < name(101));
        assert!(FileName::Segment(SegmentId::new(9)) < FileName::Segment(SegmentId::new(10)));
    }
}
