//! A directory tree as data, and its creation on disk.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, File, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fs::{AtFlags, CWD, Timespec, Timestamps, utimensat};

use crate::command::project::ProjectError;
use crate::plan::variation::FileOrder;

/// A directory entry to create.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Node {
    pub(crate) kind: Kind,
    mode: u32,
    modified: Timespec,
}

/// The contents of a [`Node`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Directory(BTreeMap<OsString, Node>),
    /// A copy of this file.
    File(PathBuf),
    /// A file with these bytes.
    Bytes(Vec<u8>),
    /// A symbolic link with this target.
    Link(PathBuf),
}

impl Node {
    /// An entry with the permissions and the modification time in `metadata`.
    pub(crate) fn new(kind: Kind, metadata: &Metadata) -> Self {
        Self { kind, mode: metadata.mode() & 0o777, modified: modified(metadata) }
    }

    /// Creates the entry at `path`, older than the original by `age`.
    pub(crate) fn create(&self, path: &Path, order: FileOrder, age: Duration) -> Result<(), ProjectError> {
        match &self.kind {
            Kind::Directory(children) => {
                fs::create_dir(path).map_err(ProjectError::copying(path))?;
                let mut children: Vec<_> = children.iter().collect();
                let half = children.len() / 2;
                match order {
                    FileOrder::Ascending => {}
                    FileOrder::Descending => children.reverse(),
                    FileOrder::Rotated => children.rotate_left(half),
                }
                children.iter().try_for_each(|(name, child)| child.create(&path.join(name), order, age))?;
            }
            Kind::File(source) => {
                let copy = || io::copy(&mut File::open(source)?, &mut File::create_new(path)?);
                copy().map_err(ProjectError::copying(source))?;
            }
            Kind::Bytes(bytes) => fs::write(path, bytes).map_err(ProjectError::copying(path))?,
            Kind::Link(target) => symlink(target, path).map_err(ProjectError::copying(path))?,
        }
        // A directory gets its permissions last, because they may forbid new entries.
        if !matches!(self.kind, Kind::Link(_)) {
            fs::set_permissions(path, Permissions::from_mode(self.mode))
                .map_err(ProjectError::copying(path))?;
        }
        // Many tools reject times before 1970.
        let tv_sec =
            self.modified.tv_sec.saturating_sub_unsigned(age.as_secs()).max(self.modified.tv_sec.min(0));
        set_modified(path, Timespec { tv_sec, ..self.modified }).map_err(ProjectError::copying(path))
    }

    /// The path of a file that differs between two scans of one tree. Git's own files do not count.
    pub(crate) fn first_change(&self, other: &Self) -> Option<PathBuf> {
        let (Kind::Directory(left), Kind::Directory(right)) = (&self.kind, &other.kind) else {
            return (self != other).then(PathBuf::new);
        };
        left.keys()
            .chain(right.keys().filter(|name| !left.contains_key(*name)))
            .filter(|name| *name != ".git")
            .find_map(|name| {
                let below = left
                    .get(name)
                    .zip(right.get(name))
                    .map_or(Some(PathBuf::new()), |(left, right)| left.first_change(right))?;
                Some(Path::new(name).iter().chain(&below).collect())
            })
    }
}

/// The modification time of an entry.
pub(crate) fn modified(metadata: &Metadata) -> Timespec {
    Timespec { tv_sec: metadata.mtime(), tv_nsec: metadata.mtime_nsec() as _ }
}

/// Sets the modification and access time of an entry. Does not follow a link.
pub(crate) fn set_modified(path: &Path, time: Timespec) -> io::Result<()> {
    Ok(utimensat(
        CWD,
        path,
        &Timestamps { last_access: time, last_modification: time },
        AtFlags::SYMLINK_NOFOLLOW,
    )?)
}
