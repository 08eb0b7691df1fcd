//! Storage provider for the in-memory disk.

mod delayed;
mod disk;
mod file;
mod tree;

use std::fmt;
use std::future::Future;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::task::{Context, Poll};

use samestep_provider_traits::simulator::{Contents, Inodes, User};
use samestep_provider_traits::{
    Attributes, DirEntry, Metadata, NewEntry, OpenOptions, Space, StorageProvider, relative_path,
};

pub use disk::MemoryDisk;
pub use file::MemoryFile;

/// The files of a [`MemoryWorld`](crate::MemoryWorld), on its [`MemoryDisk`].
///
/// Operations complete at their first poll, unless the task exhausted its
/// [budget](samestep_provider_traits#calls-that-never-wait). Direct I/O is not supported.
#[derive(Clone, Debug)]
pub struct MemoryStorageProvider {
    disk: MemoryDisk,
}

impl MemoryStorageProvider {
    pub(crate) fn new(disk: MemoryDisk) -> Self {
        Self { disk }
    }

    pub(crate) fn disk(&self) -> &MemoryDisk {
        &self.disk
    }

    /// Returns a future that checks `path`, and runs `operate` on the disk at its first poll.
    fn at<T, F: FnOnce(&MemoryDisk, &Path) -> io::Result<T>>(
        &self,
        path: &Path,
        operate: F,
    ) -> impl Future<Output = io::Result<T>> + use<T, F> {
        let (disk, path) = (self.disk.clone(), relative_path(path));
        async move {
            disk.spend_budget().await;
            operate(&disk, &path?)
        }
    }
}

impl StorageProvider for MemoryStorageProvider {
    type File = MemoryFile;
    type Lock = MemoryLock;

    fn open(
        &self,
        path: &Path,
        options: OpenOptions,
    ) -> impl Future<Output = io::Result<MemoryFile>> + use<> {
        self.at(path, move |disk, path| MemoryFile::open(disk, path, options))
    }

    fn create_dir_all(&self, path: &Path) -> impl Future<Output = io::Result<()>> + use<> {
        self.at(path, |disk, path| disk.change(|tree| tree.create_dir_all(path)))
    }

    fn rename(&self, from: &Path, to: &Path) -> impl Future<Output = io::Result<()>> + use<> {
        let to = relative_path(to);
        self.at(from, move |disk, from| {
            let to = to?;
            disk.change(|tree| tree.rename(from, &to))
        })
    }

    fn remove(&self, path: &Path) -> impl Future<Output = io::Result<()>> + use<> {
        self.at(path, |disk, path| disk.change(|tree| tree.remove(path)))
    }

    fn remove_dir(&self, path: &Path) -> impl Future<Output = io::Result<()>> + use<> {
        self.at(path, |disk, path| disk.change(|tree| tree.remove_dir(path)))
    }

    fn list(&self, path: &Path) -> impl Future<Output = io::Result<Vec<DirEntry>>> + use<> {
        self.at(path, |disk, path| disk.inspect(|tree| tree.list(path)))
    }

    fn metadata(&self, path: &Path) -> impl Future<Output = io::Result<Metadata>> + use<> {
        self.at(path, |disk, path| disk.inspect(|tree| Ok(tree.metadata(tree.find(path)?))))
    }

    fn sync_dir(&self, path: &Path) -> impl Future<Output = io::Result<()>> + use<> {
        self.at(path, |disk, path| disk.change(|tree| tree.sync_dir(path)))
    }

    fn lock(&self, path: &Path) -> impl Future<Output = io::Result<MemoryLock>> + use<> {
        self.at(path, |disk, path| {
            let node = disk.change(|tree| tree.find_or_create(path))?;
            disk.inspect(|tree| tree.lock(node))?;
            disk.finish_fenced_writes(node);
            Ok(MemoryLock { disk: disk.clone(), node, path: path.to_owned() })
        })
    }

    fn space(&self) -> impl Future<Output = io::Result<Space>> + use<> {
        self.at(Path::new(""), |disk, _| Ok(disk.space()))
    }

    fn create_entry(&self, path: &Path, mut entry: NewEntry) -> impl Future<Output = io::Result<()>> + use<> {
        self.at(path, move |disk, path| {
            if let NewEntry::HardLink { original } = &mut entry {
                *original = relative_path(original)?;
            }
            disk.change(|tree| tree.create_entry(path, &entry))
        })
    }

    fn read_link(&self, path: &Path) -> impl Future<Output = io::Result<PathBuf>> + use<> {
        self.at(path, |disk, path| disk.inspect(|tree| tree.read_link(path)))
    }

    fn exchange(&self, a: &Path, b: &Path) -> impl Future<Output = io::Result<()>> + use<> {
        let b = relative_path(b);
        self.at(a, move |disk, a| {
            let b = b?;
            disk.change(|tree| tree.exchange(a, &b))
        })
    }

    fn set_attributes(
        &self,
        path: &Path,
        attributes: Attributes,
    ) -> impl Future<Output = io::Result<()>> + use<> {
        self.at(path, move |disk, path| {
            disk.change(|tree| tree.find(path).map(|node| tree.set_attributes(node, attributes)))
        })
    }

    fn preload(
        &self,
        path: &Path,
        contents: Option<Vec<u8>>,
        mode: u32,
    ) -> impl Future<Output = io::Result<()>> + use<> {
        let mut attributes = Attributes::default();
        attributes.mode = Some(mode);
        self.at(path, move |disk, path| {
            let contents = contents.as_deref().map_or(Contents::Directory, Contents::File);
            disk.inspect(|tree| tree.preload(path, contents, attributes))
        })
    }

    fn inodes(&self) -> Option<Rc<dyn Inodes>> {
        Some(Rc::new(disk::DirectDisk(self.disk.with_user(User::root()))))
    }

    fn as_user(&self, user: &User) -> Self {
        Self::new(self.disk.with_user(user.clone()))
    }

    fn poll_budget(&self, cx: &mut Context<'_>) -> Poll<()> {
        self.disk.poll_budget(cx)
    }
}

/// A held file lock, released when dropped.
pub struct MemoryLock {
    disk: MemoryDisk,
    node: tree::NodeId,
    path: PathBuf,
}

impl Drop for MemoryLock {
    fn drop(&mut self) {
        self.disk.fence_writes(self.node);
        self.disk.unlock(self.node);
    }
}

impl fmt::Debug for MemoryLock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryLock").field("path", &self.path).finish_non_exhaustive()
    }
}
