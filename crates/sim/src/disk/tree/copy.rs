//! Copies of whole trees.

use std::collections::BTreeMap;
use std::path::PathBuf;

use xxhash_rust::xxh3::Xxh3;

use super::inode::{Inode, Kind};
use super::{ROOT, Tree};

/// A directory entry with all that it names.
#[derive(Clone, Debug)]
pub struct ImageEntry {
    /// Relative to the root.
    pub path: PathBuf,
    /// The permission bits.
    pub mode: u32,
    /// The user and the group. `None` if it was created without a user.
    pub owner: Option<(u32, u32)>,
    /// The type and the contents.
    pub kind: ImageKind,
}

/// The type of an [`ImageEntry`].
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "these are the types of inode(7)")]
pub enum ImageKind {
    Directory,
    /// `data` has the parts that are not all zeros, each with its offset. Hard links have the same `inode`.
    File {
        inode: u32,
        len: u64,
        data: Vec<(u64, Vec<u8>)>,
    },
    /// A regular file with the contents of this file of the machine. No disk has one.
    Copy(PathBuf),
    Symlink(PathBuf),
    Fifo,
    Socket,
}

impl Tree {
    /// All entries. Each directory comes before its children.
    pub(in crate::disk) fn image_entries(&self) -> impl Iterator<Item = ImageEntry> {
        self.paths().into_iter().map(|(path, id)| {
            let id = self.resolve(id);
            let inode = &self.inodes[&id];
            let kind = match inode {
                Inode::Dir { .. } => ImageKind::Directory,
                Inode::File(file) => match &file.kind {
                    Kind::Regular | Kind::Alias(_) => {
                        let len = file.contents.len();
                        ImageKind::File { inode: id, len, data: file.contents.data(&(0..len)).collect() }
                    }
                    Kind::Symlink(target) => ImageKind::Symlink(target.clone()),
                    Kind::Fifo => ImageKind::Fifo,
                    Kind::Socket => ImageKind::Socket,
                },
            };
            let owner = inode.stat().owner.map(|owner| (owner.user, owner.group));
            ImageEntry { path, mode: inode.stat().mode, owner, kind }
        })
    }

    /// A copy of all that has a name, in which everything is durable. It has the sector size and the time of `like`.
    pub(in crate::disk) fn durable_copy(&self, like: &Self) -> Self {
        let mut inodes = BTreeMap::new();
        let mut to_visit = vec![ROOT];
        while let Some(id) = to_visit.pop() {
            inodes.entry(id).or_insert_with(|| {
                let inode = &self.inodes[&id];
                match inode {
                    Inode::Dir { entries, .. } => to_visit.extend(entries.values()),
                    Inode::File(file) => to_visit.extend(file.original()),
                }
                inode.durable_copy(like.sector_bytes, like.now)
            });
        }
        let next_inode = self.next_inode.max(like.next_inode);
        let numbers = like.numbers.unused();
        let mut copy = Self { inodes, next_inode, numbers, ..Self::new(like.sector_bytes, like.now) };
        copy.index_names();
        copy
    }

    /// A hash of all paths with their inode numbers, modes, owners and contents.
    pub(in crate::disk) fn digest(&self) -> u64 {
        let mut hash = Xxh3::new();
        let mut add = |number: u64, bytes: &[u8]| {
            hash.update(&number.to_le_bytes());
            hash.update(&(bytes.len() as u64).to_le_bytes());
            hash.update(bytes);
        };
        for (path, inode) in self.paths() {
            let inode = self.resolve(inode);
            let metadata = self.metadata(inode);
            add(inode.into(), path.as_os_str().as_encoded_bytes());
            add(metadata.len, &metadata.mode.unwrap_or(0).to_le_bytes());
            if let Some(owner) = metadata.owner {
                add(owner.user.into(), &owner.group.to_le_bytes());
            }
            let Inode::File(file) = &self.inodes[&inode] else { continue };
            if let Kind::Symlink(target) = &file.kind {
                add(0, target.as_os_str().as_encoded_bytes());
            }
            file.contents.data(&(0..metadata.len)).for_each(|(offset, bytes)| add(offset, &bytes));
        }
        hash.digest()
    }
}
