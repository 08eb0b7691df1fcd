//! Nodes: directories, files, and their metadata.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::time::SystemTime;

use samestep_provider_traits::simulator::{Owner, User};
use samestep_provider_traits::{Attributes, FileKind, Metadata};

use super::NodeId;
use super::holes::Holes;

pub(super) type Entries = BTreeMap<OsString, NodeId>;

pub(super) enum Node {
    Dir { entries: Entries, durable: Entries, stat: Stat },
    File(FileNode),
}

/// A node that is not a directory.
pub(super) struct FileNode {
    pub(super) bytes: Vec<u8>,
    pub(super) durable: Vec<u8>,
    pub(super) holes: Holes,
    pub(super) open_count: usize,
    pub(super) is_locked: bool,
    pub(super) kind: Kind,
    stat: Stat,
}

#[derive(Clone)]
pub(super) enum Kind {
    Regular,
    Symlink(PathBuf),
    Fifo,
    Socket,
    /// A hard link to this node. Each link has its own node, so that the crash model has one name per node.
    Alias(NodeId),
}

/// Permissions, times and link count. A power cut does not roll back permissions and times.
#[derive(Clone)]
pub(super) struct Stat {
    mode: u32,
    /// `None` if it was created without a user.
    owner: Option<Owner>,
    created: SystemTime,
    pub(super) modified: SystemTime,
    pub(super) changed: SystemTime,
    accessed: SystemTime,
    pub(super) links: u64,
}

impl Node {
    /// An empty directory. Its only link is `.`.
    pub(super) fn directory(mode: u32, now: SystemTime) -> Self {
        let stat = Stat { links: 1, ..Stat::new(mode, now) };
        Self::Dir { entries: Entries::new(), durable: Entries::new(), stat }
    }

    /// A file whose `bytes` are durable.
    pub(super) fn file(kind: Kind, bytes: Vec<u8>, mode: u32, now: SystemTime) -> Self {
        let (durable, stat) = (bytes.clone(), Stat::new(mode, now));
        Self::File(FileNode {
            bytes,
            durable,
            holes: Holes::default(),
            open_count: 0,
            is_locked: false,
            kind,
            stat,
        })
    }

    /// The node as a power cut would leave it, before the entries that name it are counted.
    pub(super) fn durable(&self) -> Self {
        match self {
            Self::Dir { durable, stat, .. } => Self::Dir {
                entries: durable.clone(),
                durable: durable.clone(),
                stat: Stat { links: 1, ..*stat },
            },
            Self::File(file) => Self::File(FileNode {
                bytes: file.durable.clone(),
                durable: file.durable.clone(),
                holes: Holes::default(),
                open_count: 0,
                is_locked: false,
                kind: file.kind.clone(),
                stat: Stat { links: 0, ..file.stat },
            }),
        }
    }

    /// The node that this one is a hard link to.
    pub(super) const fn original(&self) -> Option<NodeId> {
        if let Self::File(FileNode { kind: Kind::Alias(original), .. }) = self {
            Some(*original)
        } else {
            None
        }
    }

    pub(super) const fn stored_bytes(&self) -> u64 {
        match self {
            Self::File(file) => file.bytes.len() as u64,
            Self::Dir { .. } => 0,
        }
    }

    pub(super) const fn stat(&self) -> &Stat {
        let (Self::Dir { stat, .. } | Self::File(FileNode { stat, .. })) = self;
        stat
    }

    pub(super) const fn stat_mut(&mut self) -> &mut Stat {
        let (Self::Dir { stat, .. } | Self::File(FileNode { stat, .. })) = self;
        stat
    }

    /// The metadata, without the id.
    pub(super) fn metadata(&self) -> Metadata {
        let mut metadata = match self {
            Self::Dir { .. } => Metadata::new(FileKind::Directory, 0),
            Self::File(file) => match &file.kind {
                Kind::Regular | Kind::Alias(_) => Metadata::new(FileKind::File, self.stored_bytes()),
                Kind::Symlink(target) => Metadata::new(FileKind::Symlink, target.as_os_str().len() as u64),
                Kind::Fifo => Metadata::new(FileKind::Fifo, 0),
                Kind::Socket => Metadata::new(FileKind::Socket, 0),
            },
        };
        let &Stat { mode, owner, created, modified, changed, accessed, links } = self.stat();
        (metadata.mode, metadata.links) = (Some(mode), Some(links));
        (metadata.created, metadata.modified) = (Some(created), Some(modified));
        metadata.changed = Some(changed);
        metadata.accessed = Some(accessed);
        metadata.owner = owner;
        if let Self::File(file) = self {
            metadata.allocated = Some(file.holes.allocated(self.stored_bytes()));
        }
        metadata
    }
}

impl FileNode {
    /// Appends zeros up to `len`. Fails if there is not enough memory.
    pub(super) fn grow(&mut self, len: usize) -> io::Result<()> {
        self.bytes.try_reserve(len - self.bytes.len()).map_err(|_| ErrorKind::StorageFull)?;
        self.holes.extend(self.bytes.len() as u64..len as u64);
        self.bytes.resize(len, 0);
        Ok(())
    }
}

impl Stat {
    const fn new(mode: u32, now: SystemTime) -> Self {
        Self {
            mode: mode & MODE_BITS,
            owner: None,
            created: now,
            modified: now,
            changed: now,
            accessed: now,
            links: 0,
        }
    }

    pub(super) fn set(&mut self, attributes: Attributes) {
        self.mode = attributes.mode.unwrap_or(self.mode) & MODE_BITS;
        self.owner = attributes.owner.or(self.owner);
        self.modified = attributes.modified.unwrap_or(self.modified);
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
