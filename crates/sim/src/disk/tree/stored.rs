//! The form of a durable tree in the cache of disk images. Only the binary that wrote it reads it.

use std::ffi::OsString;
use std::ops::Range;
use std::path::PathBuf;
use std::time::SystemTime;

use samestep_provider_traits::simulator::Owner;
use serde::{Deserialize, Serialize};

use super::inode::{Inode, Kind};
use super::{InodeId, Tree};
use crate::disk::contents::{Contents, Shape};

/// A tree without the bytes of its files.
#[derive(Serialize, Deserialize)]
pub(crate) struct StoredTree {
    inodes: Vec<(InodeId, StoredInode)>,
    next_inode: InodeId,
    sector_bytes: usize,
}

#[derive(Serialize, Deserialize)]
struct StoredInode {
    kind: StoredKind,
    mode: u32,
    owner: Option<[u32; 2]>,
}

#[derive(Serialize, Deserialize)]
enum StoredKind {
    Directory(Vec<(OsString, InodeId)>),
    /// Each part has its offset in the file, and its range in the bytes of all files.
    Regular {
        shape: Shape,
        parts: Vec<(u64, Range<usize>)>,
    },
    Symlink(OsString),
    Fifo,
    Socket,
    Alias(InodeId),
}

impl Tree {
    /// Appends the contents of all files to `bytes`.
    pub(in crate::disk) fn store(&self, bytes: &mut Vec<u8>) -> StoredTree {
        let inodes = self.inodes.iter().map(|(id, inode)| (*id, StoredInode::new(inode, bytes))).collect();
        StoredTree { inodes, next_inode: self.next_inode, sector_bytes: self.sector_bytes }
    }

    /// The inverse of [`Self::store`].
    pub(in crate::disk) fn load(stored: StoredTree, bytes: &[u8]) -> Self {
        let StoredTree { inodes, next_inode, sector_bytes } = stored;
        let inodes = inodes.into_iter().map(|(id, inode)| (id, inode.load(sector_bytes, bytes))).collect();
        let mut tree = Self { inodes, next_inode, ..Self::new(sector_bytes, SystemTime::UNIX_EPOCH) };
        tree.index_names();
        tree
    }
}

impl StoredInode {
    fn new(inode: &Inode, bytes: &mut Vec<u8>) -> Self {
        let kind = match inode {
            Inode::Dir { entries, .. } => StoredKind::Directory(entries.clone().into_iter().collect()),
            Inode::File(file) => match &file.kind {
                Kind::Regular => {
                    let append = |(offset, part): (u64, Vec<u8>)| {
                        bytes.extend_from_slice(&part);
                        (offset, bytes.len() - part.len()..bytes.len())
                    };
                    let parts = file.contents.data(&(0..file.contents.len())).map(append).collect();
                    StoredKind::Regular { shape: file.contents.shape(), parts }
                }
                Kind::Symlink(target) => StoredKind::Symlink(target.into()),
                Kind::Fifo => StoredKind::Fifo,
                Kind::Socket => StoredKind::Socket,
                Kind::Alias(original) => StoredKind::Alias(*original),
            },
        };
        let stat = inode.stat();
        Self { kind, mode: stat.mode, owner: stat.owner.map(|it| [it.user, it.group]) }
    }

    fn load(self, sector_bytes: usize, bytes: &[u8]) -> Inode {
        let file = |kind, contents| Inode::file(kind, contents, self.mode, SystemTime::UNIX_EPOCH);
        let empty = |kind| file(kind, Contents::new(sector_bytes));
        let mut inode = match self.kind {
            StoredKind::Directory(stored) => {
                let mut directory = Inode::directory(self.mode, SystemTime::UNIX_EPOCH);
                if let Inode::Dir { entries, .. } = &mut directory {
                    entries.extend(stored);
                }
                directory
            }
            StoredKind::Regular { shape, parts } => {
                let parts = parts.into_iter().map(|(offset, range)| (offset, &bytes[range]));
                file(Kind::Regular, Contents::from_parts(sector_bytes, shape, parts))
            }
            StoredKind::Symlink(target) => empty(Kind::Symlink(PathBuf::from(target))),
            StoredKind::Fifo => empty(Kind::Fifo),
            StoredKind::Socket => empty(Kind::Socket),
            StoredKind::Alias(original) => empty(Kind::Alias(original)),
        };
        inode.stat_mut().owner = self.owner.map(|[user, group]| Owner { user, group });
        inode
    }
}
