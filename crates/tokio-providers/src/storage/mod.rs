//! Files and directories.

mod backend;
mod file;
mod in_flight;
mod root;

use std::future::Future;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::task::{Context, Poll};

use rustix::fs::OFlags;
use samestep_os_files::{Changes, Lock};
use samestep_provider_traits::{
    Creation, DirEntry, Metadata, NewEntry, OpenOptions, Space, StorageProvider, relative_path,
};

use backend::Disk;
pub use file::TokioFile;
use root::Root;

use crate::budget;

/// The files below one directory. Operations run on tokio's blocking threads.
///
/// If a future is dropped after its first poll, its operation may still take effect, but never in part.
#[derive(Clone, Debug)]
pub struct TokioStorageProvider {
    root: Arc<Root>,
    changes: Changes,
}

impl TokioStorageProvider {
    /// Creates a provider of the files below the directory `root`, which must exist when a file is first used. The
    /// first operation opens the directory. All later operations stay in that directory, even if it is renamed or the
    /// process changes its working directory.
    ///
    /// Symbolic links are followed, even if they lead out of the directory.
    pub fn new(root: impl Into<PathBuf>) -> Self {
        Self { root: Arc::new(Root::new(root.into())), changes: Changes::default() }
    }

    /// Calls `work` with the root and a path below it, on a blocking thread.
    fn at<T, W>(&self, path: &Path, work: W) -> impl Future<Output = io::Result<T>> + use<T, W>
    where
        T: Send + 'static,
        W: FnOnce(&Root, &Path) -> io::Result<T> + Send + 'static,
    {
        let (root, path) = (Arc::clone(&self.root), relative_path(path));
        async move {
            let path = budget::charge_error(path).await?;
            on_pool(move || work(&root, &path)).await
        }
    }

    /// Like [`Self::at`], for work that may change a name or a file. The next holder of a lock waits for it.
    fn change_at<T, W>(&self, path: &Path, work: W) -> impl Future<Output = io::Result<T>> + use<T, W>
    where
        T: Send + 'static,
        W: FnOnce(&Root, &Path) -> io::Result<T> + Send + 'static,
    {
        let (storage, path) = (self.clone(), path.to_owned());
        async move {
            let change = storage.changes.begin();
            let counted = storage.at(&path, move |root, path| {
                let _change = change;
                work(root, path)
            });
            counted.await
        }
    }

    fn lock_at(&self, path: &Path, flags: OFlags) -> impl Future<Output = io::Result<TokioLock>> + use<> {
        let changes = self.changes.clone();
        let lock = self.at(path, move |root, path| Lock::take(changes, || root.open(path, flags)));
        async move { lock.await.map(TokioLock) }
    }
}

impl StorageProvider for TokioStorageProvider {
    type File = TokioFile;
    type Lock = TokioLock;

    /// Opens a file as the trait describes. Opening a directory fails with
    /// [`IsADirectory`](io::ErrorKind::IsADirectory). If the path's parent is a file, the error is
    /// [`NotADirectory`](io::ErrorKind::NotADirectory).
    fn open(&self, path: &Path, options: OpenOptions) -> impl Future<Output = io::Result<TokioFile>> + use<> {
        let changes = self.changes.clone();
        let open = move |root: &Root, path: &Path| Disk::open(root, path, options);
        let (storage, path) = (self.clone(), path.to_owned());
        async move {
            let (disk, alignment) = if options.creation() == Creation::Never {
                storage.at(&path, open).await?
            } else {
                storage.change_at(&path, open).await?
            };
            Ok(TokioFile::new(Arc::new(disk), options, alignment, changes))
        }
    }

    fn create_dir_all(&self, path: &Path) -> impl Future<Output = io::Result<()>> + use<> {
        self.change_at(path, Root::create_dir_all)
    }

    /// Creates a directory with its mode, minus the umask. Other entries are unsupported.
    fn create_entry(&self, path: &Path, entry: NewEntry) -> impl Future<Output = io::Result<()>> + use<> {
        self.change_at(path, move |root, path| {
            let NewEntry::Directory { mode } = entry else {
                let message = "create_entry: this storage provider creates only directories";
                return Err(io::Error::new(io::ErrorKind::Unsupported, message));
            };
            root.create_dir(path, mode)
        })
    }

    fn rename(&self, from: &Path, to: &Path) -> impl Future<Output = io::Result<()>> + use<> {
        let to = relative_path(to);
        self.change_at(from, move |root, from| root.rename(from, &to?))
    }

    fn remove(&self, path: &Path) -> impl Future<Output = io::Result<()>> + use<> {
        self.change_at(path, Root::remove)
    }

    fn remove_dir(&self, path: &Path) -> impl Future<Output = io::Result<()>> + use<> {
        self.change_at(path, Root::remove_dir)
    }

    fn list(&self, path: &Path) -> impl Future<Output = io::Result<Vec<DirEntry>>> + use<> {
        self.at(path, Root::list)
    }

    fn metadata(&self, path: &Path) -> impl Future<Output = io::Result<Metadata>> + use<> {
        self.at(path, Root::metadata)
    }

    /// Asks the kernel's caches at once, without a blocking thread.
    fn look_up(&self, path: &Path) -> impl Future<Output = io::Result<Metadata>> + use<> {
        let (storage, path) = (self.clone(), relative_path(path));
        async move {
            let path = budget::charge_error(path).await?;
            match storage.root.look_up(&path) {
                Some(found) => {
                    std::future::poll_fn(budget::poll_spend).await;
                    Ok(found)
                }
                None => storage.metadata(&path).await,
            }
        }
    }

    fn sync_dir(&self, path: &Path) -> impl Future<Output = io::Result<()>> + use<> {
        self.at(path, |root, path| {
            match root.open(path, OFlags::RDONLY | OFlags::DIRECTORY)?.sync_all() {
                // Some network and shared file systems cannot sync directories.
                Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(()),
                outcome => outcome,
            }
        })
    }

    /// Locks a file as the trait describes, with `flock` or the platform's equivalent.
    fn lock(&self, path: &Path) -> impl Future<Output = io::Result<TokioLock>> + use<> {
        self.lock_at(path, OFlags::RDWR | OFlags::CREATE)
    }

    fn lock_directory(&self, path: &Path) -> impl Future<Output = io::Result<Option<TokioLock>>> + use<> {
        let lock = self.lock_at(path, OFlags::RDONLY | OFlags::DIRECTORY);
        async move { lock.await.map(Some) }
    }

    fn unlock(&self, lock: TokioLock) {
        lock.0.release();
    }

    fn space(&self) -> impl Future<Output = io::Result<Space>> + use<> {
        self.at(Path::new(""), |root, _| root.space().map(|(total, free)| Space::new(total, free)))
    }

    fn poll_budget(&self, cx: &mut Context<'_>) -> Poll<()> {
        budget::poll_spend(cx)
    }
}

/// A held file lock. Dropping this value releases the lock. The next holder waits for the changes that the process has
/// begun under the lock.
#[derive(Debug)]
pub struct TokioLock(Lock);

/// Runs `work` on a blocking thread.
async fn on_pool<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    match tokio::task::spawn_blocking(work).await {
        Ok(outcome) => outcome,
        Err(error) => match error.try_into_panic() {
            Ok(payload) => std::panic::resume_unwind(payload),
            Err(error) => Err(io::Error::other(error)),
        },
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use samestep_provider_traits::StorageProvider;

    use super::TokioStorageProvider;
    use crate::TokioRuntime;

    /// `/proc` cannot sync directories, like some network file systems.
    #[test]
    #[cfg(target_os = "linux")]
    fn sync_dir_succeeds_without_directory_fsync_support() {
        assert!(std::fs::File::open("/proc").unwrap().sync_all().is_err());
        TokioRuntime::new().unwrap().block_on(async {
            TokioStorageProvider::new("/proc").sync_dir(Path::new("")).await.unwrap();
        });
    }
}
