//! Reads the lower layer of a service's files outside of a run, for an export.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

use crate::linux::root;
use crate::linux::wire::{FileType, RootDirectory};
use crate::service::{Bind, RootEntry, RootKind};

/// The files with which a service starts.
#[derive(Debug)]
pub struct RootFiles(RootDirectory);

impl RootFiles {
    /// The arguments are those of [`Program::root`](crate::Program::root) and of
    /// [`Service::binds`](crate::service::Service::binds).
    pub fn open(directory: Option<&Path>, binds: &[(PathBuf, Bind)]) -> io::Result<Self> {
        root::describe(directory, binds, &[]).map(Self)
    }

    /// The entries of a directory, without the files that each boot makes up, such as `/etc/hosts`.
    pub fn list(&self, directory: &Path) -> io::Result<BTreeMap<OsString, RootEntry>> {
        let directory = root::disk_path(directory);
        let mut entries = BTreeMap::new();
        for name in root::names(&self.0, &directory)? {
            let path = root::join(&directory, &name);
            let found = root::look_up(&self.0, &path)?.filter(|_| !root::is_node_file(&self.0, &path));
            let Some(stat) = found else { continue };
            let source = root::on_machine(&self.0, &path);
            let kind = match stat.file_type {
                FileType::Directory => RootKind::Directory,
                FileType::Symlink => RootKind::Symlink(source.read_link()?),
                _ => RootKind::File { source, length: stat.length },
            };
            let owner = stat.owner.map(|owner| (owner.user, owner.group));
            entries.insert(OsString::from_vec(name), RootEntry { kind, mode: stat.mode, owner });
        }
        Ok(entries)
    }
}
