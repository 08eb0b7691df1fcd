//! Directory entries, and the metadata of the files that they name.

use std::ffi::OsString;
use std::hash::{Hash, Hasher};
use std::path::PathBuf;
use std::time::SystemTime;

use super::inodes::Owner;

/// One entry of a directory.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DirEntry {
    /// The entry's name in the directory.
    pub name: OsString,
    /// The entry's kind.
    pub kind: FileKind,
}

/// The kind of a directory entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum FileKind {
    /// A file.
    File,
    /// A directory.
    Directory,
    /// Anything else. The providers of real disks also report links, FIFOs and sockets as this kind.
    Other,
    /// A symbolic link.
    Symlink,
    /// A named pipe.
    Fifo,
    /// The file of a Unix socket.
    Socket,
}

/// Metadata of a file or directory.
///
/// `==` compares only kind and length, because some implementations have no times, permissions or ids. On others, even
/// a read can change the times.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Metadata {
    /// Whether this is a file, a directory or something else.
    pub kind: FileKind,
    /// Length in bytes. For a symbolic link, the length of its target's text. For a directory,
    /// the value depends on the platform.
    pub len: u64,
    /// When the file's bytes were last changed, by the wall clock. `None` if the implementation has no times.
    pub modified: Option<SystemTime>,
    /// When the file's bytes were last read. Many file systems update this rarely, such as once a day. `None` if the
    /// implementation has no times.
    pub accessed: Option<SystemTime>,
    /// When the file or directory was created. `None` if the file system or the implementation does not store this.
    pub created: Option<SystemTime>,
    /// Unix permissions: the lower 12 bits of the mode. `None` if the implementation has no permissions.
    pub mode: Option<u32>,
    /// A number that identifies the file or directory within the provider, such as an inode number. It stays the same
    /// after a rename, and all hard links share it. `None` if the implementation has no such numbers.
    pub id: Option<u64>,
    /// The number of hard links, as in `st_nlink`. `None` if the implementation does not count them.
    pub links: Option<u64>,
    /// The space that the file occupies on the device, in bytes. Holes occupy none. `None` if the implementation does not
    /// report this.
    pub allocated: Option<u64>,
    /// Only for samestep-guest.
    #[doc(hidden)]
    pub owner: Option<Owner>,
    /// Only for samestep-guest: when the bytes or the metadata were last changed, as in `st_ctime`.
    #[doc(hidden)]
    pub changed: Option<SystemTime>,
}

impl Metadata {
    /// Metadata with this kind and length in bytes, without times and permissions.
    pub const fn new(kind: FileKind, len: u64) -> Self {
        Self {
            kind,
            len,
            modified: None,
            accessed: None,
            created: None,
            mode: None,
            id: None,
            links: None,
            owner: None,
            changed: None,
            allocated: None,
        }
    }
}

impl PartialEq for Metadata {
    fn eq(&self, other: &Self) -> bool {
        (self.kind, self.len) == (other.kind, other.len)
    }
}

impl Eq for Metadata {}

impl Hash for Metadata {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.kind, self.len).hash(state);
    }
}

/// The metadata to change with [`set_attributes`](super::StorageProvider::set_attributes). `None` keeps the value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Attributes {
    /// Unix permissions. Only the lower 12 bits are used.
    pub mode: Option<u32>,
    /// The value for [`Metadata::modified`].
    pub modified: Option<SystemTime>,
    /// The value for [`Metadata::accessed`].
    pub accessed: Option<SystemTime>,
    /// Only for samestep-guest.
    #[doc(hidden)]
    pub owner: Option<Owner>,
    /// Only for samestep-guest: the change time of a preloaded entry.
    #[doc(hidden)]
    pub changed: Option<SystemTime>,
    /// Only for samestep-guest: the birth time of a preloaded entry.
    #[doc(hidden)]
    pub created: Option<SystemTime>,
}

/// An entry for [`create_entry`](super::StorageProvider::create_entry).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum NewEntry {
    /// An empty directory.
    Directory {
        /// Unix permissions.
        mode: u32,
    },
    /// Another name for the file at `original`. Both names have the same contents and metadata.
    HardLink {
        /// Path of the existing file.
        original: PathBuf,
    },
    /// A symbolic link.
    Symlink {
        /// Stored as text. It need not exist.
        target: PathBuf,
    },
    /// A named pipe.
    Fifo {
        /// Unix permissions.
        mode: u32,
    },
    /// The file of a Unix socket.
    Socket {
        /// Unix permissions.
        mode: u32,
    },
    /// A name for the open file with this [`Metadata::id`]. Only for samestep-guest.
    #[doc(hidden)]
    OpenFile { id: u64 },
}
