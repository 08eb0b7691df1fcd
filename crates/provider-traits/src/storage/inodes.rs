//! The parts of a simulated disk that a container needs: users, and access without an operation.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use super::{Attributes, DirEntry, FileKind, Metadata};

/// Direct access to a disk. A call takes no time, meets no fault, checks no permission and is no event.
pub trait Inodes {
    /// Identifies the disk and its boot, among those of one type of provider that exist.
    fn disk_id(&self) -> u128;
    /// The metadata of the entry at `path`, if there is one.
    fn metadata(&self, path: &Path) -> Option<Metadata>;
    /// The entries of the directory at `path`, if there is one.
    fn list(&self, path: &Path) -> Vec<DirEntry>;
    /// Whether `path` is a regular file with these bytes.
    fn has_bytes(&self, path: &Path, bytes: &[u8]) -> bool;
    /// Whether `path` was preloaded since the disk was new or wiped.
    fn was_preloaded(&self, path: &Path) -> bool;
    /// Has the contract of [`preload`](crate::StorageProvider::preload).
    fn preload(&self, path: &Path, contents: Contents<'_>, attributes: Attributes) -> io::Result<()>;
}

/// The kind and the contents of a preloaded entry.
#[derive(Clone, Copy, Debug)]
pub enum Contents<'a> {
    /// An empty directory.
    Directory,
    /// A regular file with these bytes.
    File(&'a [u8]),
    /// A symbolic link to this path.
    Symlink(&'a Path),
    /// A further name of the file at this path of the disk.
    HardLink(&'a Path),
}

/// The parts of a file that are not holes.
#[derive(Clone, Debug)]
pub struct Layout {
    /// The length of the file.
    pub length: u64,
    /// The offsets of aligned windows. A read of any other window would return zeros.
    pub windows: BTreeSet<u64>,
}

/// The owner of a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Owner {
    /// The id of the user.
    pub user: u32,
    /// The id of the group.
    pub group: u32,
}

/// The user of a handle from [`as_user`](crate::StorageProvider::as_user).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct User {
    /// The user and its primary group.
    pub ids: Owner,
    /// Its supplementary groups.
    pub groups: Vec<u32>,
    /// Whether permissions do not apply to the user.
    pub is_privileged: bool,
    /// Whether the user may search each directory, because the caller has checked that itself.
    pub may_search: bool,
    /// The owner of the entries that were created without a user.
    pub default_owner: Owner,
}

impl User {
    /// A user to whom no permission applies.
    pub fn root() -> Self {
        Self { is_privileged: true, ..Self::default() }
    }

    /// The permissions of a file that apply to this user, at the position of the owner's bits.
    pub fn permissions(&self, mode: u32, owner: Option<Owner>) -> u32 {
        let Owner { user, group } = owner.unwrap_or(self.default_owner);
        let granted = if self.is_privileged {
            0o700
        } else if user == self.ids.user {
            mode & 0o700
        } else if group == self.ids.group || self.groups.contains(&group) {
            (mode & 0o070) << 3
        } else {
            (mode & 0o007) << 6
        };
        granted | if self.may_search { 0o100 } else { 0 }
    }

    /// The mode and the owner of a new entry. A parent with the set-group-ID bit passes on its group, and to a
    /// directory that bit too.
    pub fn new_entry(&self, entry: &Metadata, parent: &Metadata) -> Attributes {
        const SET_GROUP_ID: u32 = 0o2000;
        let inherited = parent.mode.unwrap_or(0) & SET_GROUP_ID;
        let group =
            if inherited == 0 { self.ids.group } else { parent.owner.unwrap_or(self.default_owner).group };
        Attributes {
            mode: entry.mode.filter(|_| entry.kind == FileKind::Directory).map(|mode| mode | inherited),
            owner: Some(Owner { group, ..self.ids }),
            ..Attributes::default()
        }
    }
}
