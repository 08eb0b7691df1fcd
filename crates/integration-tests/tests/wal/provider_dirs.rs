//! Directories that a storage provider cannot sync, because they belong to other users or the file system does not
//! support it, files that it cannot remove, and its locks.

use std::io::{self, ErrorKind};
use std::path::Path;

use samestep_memory_providers::MemoryWorld;
use samestep_provider_traits::{DirEntry, Metadata, OpenOptions, Providers, Space, StorageProvider};
use samestep_wal::{AsyncWal, CommitPolicy, Index, OpenError, PruneError};

use crate::support::small;

/// Refuses to sync directories, either those above `a/log` or all, and to remove files.
#[derive(Clone)]
struct Refusing<S> {
    inner: S,
    kind: Option<ErrorKind>,
    refuses_all: bool,
    refuses_removals: bool,
}

impl<S: StorageProvider> StorageProvider for Refusing<S> {
    type File = S::File;
    type Lock = S::Lock;

    fn open(&self, path: &Path, options: OpenOptions) -> impl Future<Output = io::Result<S::File>> + use<S> {
        self.inner.open(path, options)
    }

    fn create_dir_all(&self, path: &Path) -> impl Future<Output = io::Result<()>> + use<S> {
        self.inner.create_dir_all(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> impl Future<Output = io::Result<()>> + use<S> {
        self.inner.rename(from, to)
    }

    fn remove(&self, path: &Path) -> impl Future<Output = io::Result<()>> + use<S> {
        let removed = (!self.refuses_removals).then(|| self.inner.remove(path));
        async move {
            match removed {
                Some(removed) => removed.await,
                None => Err(ErrorKind::PermissionDenied.into()),
            }
        }
    }

    fn list(&self, path: &Path) -> impl Future<Output = io::Result<Vec<DirEntry>>> + use<S> {
        self.inner.list(path)
    }

    fn metadata(&self, path: &Path) -> impl Future<Output = io::Result<Metadata>> + use<S> {
        self.inner.metadata(path)
    }

    fn sync_dir(&self, path: &Path) -> impl Future<Output = io::Result<()>> + use<S> {
        let refused = self.kind.filter(|_| self.refuses_all || path != Path::new("a/log"));
        let synced = self.inner.sync_dir(path);
        async move {
            match refused {
                Some(kind) => Err(kind.into()),
                None => synced.await,
            }
        }
    }

    fn lock(&self, path: &Path) -> impl Future<Output = io::Result<S::Lock>> + use<S> {
        self.inner.lock(path)
    }

    /// The lock of a directory is that of a file beside it.
    fn lock_directory(&self, path: &Path) -> impl Future<Output = io::Result<Option<S::Lock>>> + use<S> {
        let locked = self.inner.lock(&path.with_extension("lock"));
        async move { locked.await.map(Some) }
    }

    fn space(&self) -> impl Future<Output = io::Result<Space>> + use<S> {
        self.inner.space()
    }
}

/// Opens a log twice and appends a record each time. The storage refuses from open number `from` on.
fn open_twice(kind: ErrorKind, refuses_all: bool, from: u64) -> Result<(), OpenError> {
    MemoryWorld::new(1).block_on(|providers| async move {
        for number in 1..=2 {
            let kind = (number >= from).then_some(kind);
            let inner = providers.storage().clone();
            let storage = Refusing { inner, kind, refuses_all, refuses_removals: false };
            let (mut wal, _) = AsyncWal::open(storage, "a/log", small()).await?;
            assert_eq!(wal.append(b"entry").await.unwrap(), Index::new(number));
            wal.close().await.unwrap();
        }
        Ok(())
    })
}

#[test]
fn a_log_opens_below_a_dir_that_cannot_be_read() {
    open_twice(ErrorKind::PermissionDenied, false, 2).unwrap();
    // The name of a new log would not be durable.
    assert!(matches!(open_twice(ErrorKind::PermissionDenied, false, 1), Err(OpenError::Disk(_))));
}

#[test]
fn log_opens_without_directory_fsync() {
    open_twice(ErrorKind::InvalidInput, true, 1).unwrap();
    assert!(matches!(open_twice(ErrorKind::Other, true, 2), Err(OpenError::Disk(_))));
}

/// Entries can still be appended and read, also in new segments.
#[test]
fn a_pruned_file_that_cannot_be_removed_fails_no_append_and_no_read() {
    for commit in [CommitPolicy::StrictSync, CommitPolicy::NoSync] {
        MemoryWorld::new(1).block_on(|providers| async move {
            let inner = providers.storage().clone();
            let storage = Refusing { inner, kind: None, refuses_all: false, refuses_removals: true };
            let options = small().commit(commit).force_rotate_every(2);
            let (mut wal, _) = AsyncWal::open(storage, "log", options).await.unwrap();
            wal.append(b"pruned").await.unwrap();
            wal.rotate().await.unwrap();
            assert!(matches!(wal.prune_through(Index::new(1)).await, Err(PruneError::Refused(_))));
            for _ in 0..5 {
                let index = wal.append(b"entry").await.unwrap();
                assert_eq!(wal.read(index).await.unwrap().payload, b"entry".as_slice());
            }
            assert_eq!(wal.segment_count(), 3);
        });
    }
}

#[test]
fn each_lock_is_held_and_excludes_a_writer() {
    MemoryWorld::new(1).block_on(|providers| async move {
        let inner = providers.storage().clone();
        let storage = Refusing { inner, kind: None, refuses_all: false, refuses_removals: false };
        for path in ["log/LOCK", "log.lock"].map(Path::new) {
            let (wal, _) = AsyncWal::open(storage.clone(), "log", small()).await.unwrap();
            assert!(storage.lock(path).await.is_err(), "{path:?} is not locked");
            wal.close().await.unwrap();
            let _held = storage.lock(path).await.unwrap();
            let opened = AsyncWal::open(storage.clone(), "log", small()).await;
            assert!(matches!(opened, Err(OpenError::Locked)), "{path:?}");
        }
    });
}
