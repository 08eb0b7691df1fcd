//! Inodes: directories, files, and their metadata.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::time::SystemTime;

use samestep_provider_traits::simulator::{Owner, User};
use samestep_provider_traits::{Attributes, FileKind, Metadata};

use super::{InodeId, Name};
use crate::disk::contents::Contents;
use crate::kernel::time::SimTime;

pub(in crate::disk) type Entries = BTreeMap<OsString, InodeId>;

#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "most inodes are files")]
pub(super) enum Inode {
    Dir { entries: Entries, stat: Stat },
    File(FileInode),
}

/// An inode that is not a directory.
#[derive(Clone, Debug)]
pub(in crate::disk) struct FileInode {
    pub(in crate::disk) contents: Contents,
    /// Number of open handles, locks and operations in flight. The file is kept for them even if it has no name.
    pub(super) user_count: u32,
    pub(in crate::disk) is_locked: bool,
    /// Number of writes started so far.
    pub(in crate::disk) write_count: u64,
    /// When all operations in flight on the file are complete.
    pub(in crate::disk) busy_until: SimTime,
    pub(super) kind: Kind,
    stat: Stat,
}

#[derive(Clone, Debug)]
pub(super) enum Kind {
    Regular,
    Symlink(PathBuf),
    Fifo,
    Socket,
    /// A hard link to this inode. Each link has its own inode, so that the crash model has one name per inode.
    Alias(InodeId),
}

/// Permissions, times and names. Only the ext4 model rolls back permissions and modification times in a power cut.
#[derive(Clone, Debug)]
pub(super) struct Stat {
    pub(super) mode: u32,
    /// `None` if it was created without a user.
    pub(super) owner: Option<Owner>,
    created: SystemTime,
    pub(super) modified: SystemTime,
    /// Whether `modified` was given explicitly, and no write has followed.
    pub(super) is_time_set: bool,
    pub(super) changed: SystemTime,
    accessed: SystemTime,
    pub(super) links: u64,
    /// Number of current entries and of aliases that refer to this inode itself.
    pub(super) references: u32,
    pub(super) durable_name: Option<Name>,
}

impl Inode {
    /// An empty directory. Its only link is `.`.
    pub(super) fn directory(mode: u32, now: SystemTime) -> Self {
        let stat = Stat { links: 1, ..Stat::new(mode, now) };
        Self::Dir { entries: Entries::new(), stat }
    }

    pub(super) fn file(kind: Kind, contents: Contents, mode: u32, now: SystemTime) -> Self {
        Self::File(FileInode {
            contents,
            user_count: 0,
            is_locked: false,
            write_count: 0,
            busy_until: SimTime::ZERO,
            kind,
            stat: Stat::new(mode, now),
        })
    }

    /// A copy with durable contents and no names, as if it was created at `now`.
    pub(super) fn durable_copy(&self, sector_bytes: usize, now: SystemTime) -> Self {
        let &Stat { mode, owner, .. } = self.stat();
        let mut copy = match self {
            Self::Dir { entries, .. } => Self::Dir { entries: entries.clone(), stat: Stat::new(mode, now) },
            Self::File(file) => {
                Self::file(file.kind.clone(), file.contents.durable_copy(sector_bytes), mode, now)
            }
        };
        copy.stat_mut().owner = owner;
        copy
    }

    pub(super) const fn is_directory(&self) -> bool {
        matches!(self, Self::Dir { .. })
    }

    pub(super) const fn stat(&self) -> &Stat {
        let (Self::Dir { stat, .. } | Self::File(FileInode { stat, .. })) = self;
        stat
    }

    pub(super) const fn stat_mut(&mut self) -> &mut Stat {
        let (Self::Dir { stat, .. } | Self::File(FileInode { stat, .. })) = self;
        stat
    }

    pub(super) fn clear_names(&mut self) {
        self.stat_mut().links = self.is_directory().into();
        self.stat_mut().references = 0;
        self.stat_mut().durable_name = None;
    }

    /// The metadata, without the id.
    pub(super) fn metadata(&self) -> Metadata {
        let mut metadata = match self {
            Self::Dir { .. } => Metadata::new(FileKind::Directory, 0),
            Self::File(file) => match &file.kind {
                Kind::Regular | Kind::Alias(_) => Metadata::new(FileKind::File, file.contents.len()),
                Kind::Symlink(target) => Metadata::new(FileKind::Symlink, target.as_os_str().len() as u64),
                Kind::Fifo => Metadata::new(FileKind::Fifo, 0),
                Kind::Socket => Metadata::new(FileKind::Socket, 0),
            },
        };
        let &Stat { mode, owner, created, modified, changed, accessed, links, .. } = self.stat();
        (metadata.mode, metadata.links) = (Some(mode), Some(links));
        (metadata.created, metadata.modified) = (Some(created), Some(modified));
        metadata.changed = Some(changed);
        metadata.accessed = Some(accessed);
        metadata.owner = owner;
        if let Self::File(file) = self {
            metadata.allocated = Some(file.contents.extents().iter().map(|it| it.end - it.start).sum());
        }
        metadata
    }
}

impl FileInode {
    /// The inode that this one is a hard link to.
    pub(super) const fn original(&self) -> Option<InodeId> {
        if let Kind::Alias(original) = self.kind { Some(original) } else { None }
    }
}

impl Stat {
    const fn new(mode: u32, now: SystemTime) -> Self {
        Self {
            mode: mode & MODE_BITS,
            owner: None,
            created: now,
            modified: now,
            is_time_set: false,
            changed: now,
            accessed: now,
            links: 0,
            references: 0,
            durable_name: None,
        }
    }

    pub(super) fn set(&mut self, attributes: Attributes) {
        self.mode = attributes.mode.unwrap_or(self.mode) & MODE_BITS;
        self.owner = attributes.owner.or(self.owner);
        self.modified = attributes.modified.unwrap_or(self.modified);
        self.is_time_set |= attributes.modified.is_some();
        self.accessed = attributes.accessed.unwrap_or(self.accessed);
        self.created = attributes.created.unwrap_or(self.created);
    }

    /// Fails unless `user`, or without one the owner, has all of `permissions`.
    pub(super) fn permit(&self, user: Option<&User>, permissions: u32) -> io::Result<()> {
        let granted = user.map_or(self.mode, |user| user.permissions(self.mode, self.owner));
        if granted & permissions == permissions { Ok(()) } else { Err(ErrorKind::PermissionDenied.into()) }
    }
}

pub(super) const READ: u32 = 0o400;
pub(super) const WRITE: u32 = 0o200;
pub(super) const SEARCH: u32 = 0o100;
const MODE_BITS: u32 = 0o7777;
