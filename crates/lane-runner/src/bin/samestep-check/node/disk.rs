//! The files of this machine as the disk of a node. Each operation completes at once, so their order is the node's.

use std::fs;
use std::future::ready;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::SystemTime;

use rustix::fs::{AtFlags, CWD, FileType, Mode, RenameFlags, Timestamps, mknodat, renameat_with, utimensat};
use samestep_provider_traits::{
    Access, Attributes, Creation, DirEntry, Metadata, NewEntry, OpenOptions, Space, StorageProvider,
};

use crate::node::file::HostFile;
use crate::node::inodes::{Inodes, kind};
use crate::node::mounts::{HostPath, Mounts};

#[derive(Clone)]
pub(super) struct HostDisk {
    mounts: Rc<Mounts>,
    inodes: Rc<Inodes>,
}

impl HostDisk {
    pub(super) fn new(mounts: Mounts, inodes: Inodes) -> Self {
        Self { mounts: Rc::new(mounts), inodes: Rc::new(inodes) }
    }

    fn open_file(&self, path: &Path, options: OpenOptions) -> io::Result<HostFile> {
        let HostPath { path: real, is_writable } = self.mounts.resolve(path)?;
        let (writes, creation) = (options.access() == Access::ReadWrite, options.creation());
        match real.symlink_metadata() {
            Ok(_) if creation == Creation::New => return Err(ErrorKind::AlreadyExists.into()),
            Ok(found) if !found.is_file() => return Err(ErrorKind::InvalidInput.into()),
            Ok(_) if !is_writable && (writes || creation == Creation::Empty) => {
                self.mounts.writable(path, &self.inodes)?;
                return self.open_file(path, options);
            }
            Ok(found) if creation == Creation::Empty => {
                fs::File::create(&real)?;
                self.inodes.handle_change(&found, None);
            }
            Err(error) if error.kind() == ErrorKind::NotFound && creation != Creation::Never => {
                // The mode applies only to later opens.
                let mut new = fs::File::options();
                new.read(true).write(true).create_new(true).mode(options.mode_bits());
                let file = Rc::new(self.create(path, |real| new.open(real))?);
                return Ok(HostFile { file, inodes: Rc::clone(&self.inodes), is_writable: true });
            }
            _ => {}
        }
        let file = Rc::new(fs::File::options().read(true).write(writes).open(real)?);
        Ok(HostFile { file, inodes: Rc::clone(&self.inodes), is_writable })
    }

    /// Adds, removes or replaces the directory entry at `path`.
    fn change_entry<T>(&self, path: &Path, change: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
        let real = self.mounts.writable_entry(path, &self.inodes)?;
        let result = change(&real)?;
        self.inodes.handle_change(&real.parent().unwrap_or(&real).metadata()?, None);
        Ok(result)
    }

    fn change_both(&self, paths: [&Path; 2], flags: RenameFlags) -> io::Result<()> {
        self.change_entry(paths[0], |from| {
            self.change_entry(paths[1], |to| {
                // A placeholder must not leave the overlay.
                if self.mounts.is_in_overlay(from) != self.mounts.is_in_overlay(to) {
                    let (inner, real) =
                        if self.mounts.is_in_overlay(from) { (paths[0], from) } else { (paths[1], to) };
                    if real.is_dir() {
                        return Err(rustix::io::Errno::XDEV.into());
                    }
                    self.mounts.writable(inner, &self.inodes)?;
                }
                Ok(renameat_with(CWD, from, CWD, to, flags)?)
            })
        })
    }

    fn create<T>(&self, path: &Path, create: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
        self.change_entry(path, |real| {
            let result = create(real)?;
            self.inodes.handle_creation(&real.symlink_metadata()?);
            Ok(result)
        })
    }

    fn create_other(&self, path: &Path, entry: NewEntry) -> io::Result<()> {
        let special =
            |kind, mode| self.create(path, |real| Ok(mknodat(CWD, real, kind, Mode::from(mode), 0)?));
        match entry {
            NewEntry::Directory { mode } => {
                self.create(path, |real| fs::DirBuilder::new().mode(mode).create(real))
            }
            NewEntry::Symlink { target } => self.create(path, |real| symlink(target, real)),
            NewEntry::Fifo { mode } => special(FileType::Fifo, mode),
            NewEntry::Socket { mode } => special(FileType::Socket, mode),
            NewEntry::HardLink { original } => {
                let original = self.mounts.writable(&original, &self.inodes)?;
                self.change_entry(path, |real| fs::hard_link(original, real))
            }
            _ => Err(ErrorKind::Unsupported.into()),
        }
    }

    fn entries(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        let real = self.mounts.resolve(path)?.path;
        if !real.symlink_metadata()?.is_dir() {
            return Err(ErrorKind::NotADirectory.into());
        }
        let entry = |entry: fs::DirEntry| {
            let original = Some(self.mounts.behind(entry.path())).filter(|it| *it != entry.path());
            let found = original.and_then(|it| it.symlink_metadata().ok());
            Ok(DirEntry {
                kind: kind(found.map_or(entry.file_type()?, |it| it.file_type())),
                name: entry.file_name(),
            })
        };
        let mut entries = real.read_dir()?.map(|found| entry(found?)).collect::<io::Result<Vec<_>>>()?;
        entries.sort();
        Ok(entries)
    }

    fn apply(&self, path: &Path, attributes: Attributes) -> io::Result<()> {
        let real = self.mounts.writable(path, &self.inodes)?;
        let found = real.symlink_metadata()?;
        if let Some(mode) = attributes.mode {
            // chmod(2) would follow the link.
            if found.is_symlink() {
                return Err(ErrorKind::Unsupported.into());
            }
            fs::set_permissions(&real, fs::Permissions::from_mode(mode))?;
        }
        if let Some(time) = attributes.modified {
            let since_1970 = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
            let spec = since_1970.try_into().map_err(|_| ErrorKind::InvalidInput)?;
            let times = Timestamps { last_access: spec, last_modification: spec };
            utimensat(CWD, &real, &times, AtFlags::SYMLINK_NOFOLLOW)?;
            self.inodes.handle_change(&found, Some(time));
        }
        Ok(())
    }
}

impl StorageProvider for HostDisk {
    type File = HostFile;
    type Lock = ();

    fn open(&self, path: &Path, options: OpenOptions) -> impl Future<Output = io::Result<HostFile>> + use<> {
        ready(self.open_file(path, options))
    }

    fn create_dir_all(&self, path: &Path) -> impl Future<Output = io::Result<()>> + use<> {
        ready(self.mounts.writable(path, &self.inodes).and_then(fs::create_dir_all))
    }

    fn create_entry(&self, path: &Path, entry: NewEntry) -> impl Future<Output = io::Result<()>> + use<> {
        ready(self.create_other(path, entry))
    }

    fn rename(&self, from: &Path, to: &Path) -> impl Future<Output = io::Result<()>> + use<> {
        ready(self.change_both([from, to], RenameFlags::empty()))
    }

    fn exchange(&self, a: &Path, b: &Path) -> impl Future<Output = io::Result<()>> + use<> {
        ready(self.change_both([a, b], RenameFlags::EXCHANGE))
    }

    fn remove(&self, path: &Path) -> impl Future<Output = io::Result<()>> + use<> {
        ready(self.change_entry(path, |real| fs::remove_file(real)))
    }

    fn remove_dir(&self, path: &Path) -> impl Future<Output = io::Result<()>> + use<> {
        ready(self.change_entry(path, |real| fs::remove_dir(real)))
    }

    fn list(&self, path: &Path) -> impl Future<Output = io::Result<Vec<DirEntry>>> + use<> {
        ready(self.entries(path))
    }

    fn metadata(&self, path: &Path) -> impl Future<Output = io::Result<Metadata>> + use<> {
        let describe =
            |real: HostPath| Ok(self.inodes.describe(&real.path.symlink_metadata()?, real.is_writable));
        ready(self.mounts.resolve(path).and_then(describe))
    }

    fn read_link(&self, path: &Path) -> impl Future<Output = io::Result<PathBuf>> + use<> {
        ready(self.mounts.resolve(path).and_then(|real| real.path.read_link()))
    }

    fn set_attributes(
        &self,
        path: &Path,
        attributes: Attributes,
    ) -> impl Future<Output = io::Result<()>> + use<> {
        ready(self.apply(path, attributes))
    }

    fn sync_dir(&self, _: &Path) -> impl Future<Output = io::Result<()>> + use<> {
        ready(Ok(()))
    }

    /// The node's kernel has the locks of its programs.
    fn lock(&self, _: &Path) -> impl Future<Output = io::Result<()>> + use<> {
        ready(Err(ErrorKind::Unsupported.into()))
    }

    /// The real figures change during a check.
    fn space(&self) -> impl Future<Output = io::Result<Space>> + use<> {
        ready(Ok(Space::new(1 << 40, 1 << 39)))
    }
}
