//! The driver for any [`StorageProvider`]: io_uring, tokio, or a simulated disk.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::task::Poll;

use samestep_provider_traits::{File, IoBufMut, Metadata, NewEntry, OpenOptions, StorageProvider};

use crate::disk::blocks::{Direct, check_unused};
use crate::disk::directory::{PRIVATE_MODE, is_contended};
use crate::disk::huge_page::BounceBuffer;
use crate::disk::links::NameCheck;
use crate::disk::owner::OwnerProcess;
use crate::disk::recent_files::{lacks_descriptor, outdated_by};
use crate::disk::shared_files::{SharedFile, SharedFiles};
use crate::error::Failure;
use crate::op::{DiskError, FileName, Op};

mod blocks;

/// One directory of a provider's storage.
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent of each other")]
pub(crate) struct ProviderDisk<S: StorageProvider> {
    storage: S,
    dir: PathBuf,
    files: BTreeMap<FileName, Handle<S::File>>,
    shared: Rc<SharedFiles<S::File>>,
    /// [`Self::reader`] has created this handle.
    is_reader: bool,
    /// The locks on the file `LOCK` and on the directory.
    locks: Vec<S::Lock>,
    /// Number of operations that have begun, and have not been awaited to their end.
    unfinished: usize,
    owner: OwnerProcess,
    is_read_only: bool,
    /// The log may be created, so the directory may be empty.
    may_create: bool,
    /// The provider has no direct I/O here.
    refuses_direct: bool,
    bounce: BounceBuffer,
}

struct Handle<F> {
    file: F,
    role: Role<F>,
    direct: Direct<F>,
}

enum Role<F> {
    /// The log may sync the file at this path.
    Checked(PathBuf, NameCheck),
    /// Other readers may use the file too.
    Shared(Rc<SharedFile<F>>),
}

impl<S: StorageProvider> ProviderDisk<S> {
    pub(crate) fn new(storage: S, dir: PathBuf) -> Self {
        Self::of(storage, dir, OwnerProcess::current(), Rc::new(SharedFiles::new()))
    }

    fn of(storage: S, dir: PathBuf, owner: OwnerProcess, shared: Rc<SharedFiles<S::File>>) -> Self {
        Self {
            storage,
            dir,
            files: BTreeMap::new(),
            shared,
            is_reader: false,
            locks: Vec::new(),
            unfinished: 0,
            owner,
            is_read_only: false,
            may_create: false,
            refuses_direct: false,
            bounce: BounceBuffer::default(),
        }
    }

    /// Makes the directory read-only: syncs and the lock then succeed without any effect.
    pub(crate) fn read_only(mut self) -> Self {
        self.is_read_only = true;
        self
    }

    /// Another handle to the same directory, without open files and without the lock.
    pub(crate) fn reader(&self) -> Self {
        let mut disk = Self::of(self.storage.clone(), self.dir.clone(), self.owner, Rc::clone(&self.shared));
        disk.is_reader = true;
        disk.read_only()
    }

    /// The size of the device in bytes, if it is known.
    pub(crate) async fn total_bytes(&self) -> Option<u64> {
        self.storage.space().await.ok().map(|space| space.total)
    }

    /// The first step of each public call, which may end without any I/O. Yields once if the task's budget is spent.
    /// Fails in a forked child.
    #[inline]
    pub(crate) fn enter(&self) -> impl Future<Output = Result<(), Failure>> {
        let mut is_charged = false;
        poll_fn(move |cx| {
            if !std::mem::replace(&mut is_charged, true) && self.storage.poll_budget(cx).is_pending() {
                return Poll::Pending;
            }
            Poll::Ready(self.owner.check())
        })
    }

    /// Fails in a forked child.
    #[inline]
    pub(crate) fn check_owner(&self) -> Result<(), Failure> {
        self.owner.check()
    }

    /// Closes `files`, which releases the lock. Returns the first failure.
    pub(crate) async fn close_log(&mut self, files: [FileName; 3]) -> Result<(), Failure> {
        let mut result = Ok(());
        for file in files {
            let (op, outcome) = self.perform(Op::Close { file }).await;
            let closed = outcome.map(drop).map_err(|error| Failure::Poisoned(DiskError::new(&op, error)));
            result = result.and(closed);
        }
        result
    }

    /// Performs `op` and returns it with its outcome.
    pub(crate) async fn perform(&mut self, op: Op) -> (Op, io::Result<u64>) {
        // The process may have forked while the call waited.
        if let Err(inherited) = self.owner.check() {
            return (op, Err(io::Error::other(inherited)));
        }
        // If this future is dropped, the count stays, because the operation may continue.
        self.unfinished += 1;
        let performed = match op {
            Op::ReadAt { file, offset, buf } => {
                let (buf, outcome) = self.read_at(file, offset, buf).await;
                (Op::ReadAt { file, offset, buf }, outcome)
            }
            Op::WriteAt { file, offset, buf } => {
                let (outcome, buf) = match self.file(file) {
                    Ok(handle) => handle.write_all_at(buf, offset).await,
                    Err(error) => (Err(error), buf),
                };
                let outcome = outcome.map(|()| buf.len() as u64);
                (Op::WriteAt { file, offset, buf }, outcome)
            }
            Op::WriteBlocks { file, offset, buf, start } => {
                let (outcome, buf) = self.write_blocks(file, offset, buf, start).await;
                (Op::WriteBlocks { file, offset, buf, start }, outcome.map(|()| 0))
            }
            Op::List { .. } => match self.storage.list(&self.dir).await {
                Ok(found) => {
                    let names = found.iter().map(|entry| entry.name.to_string_lossy().into_owned()).collect();
                    (Op::List { names }, Ok(0))
                }
                Err(error) => (Op::List { names: Vec::new() }, Err(error)),
            },
            op => {
                let mut outcome = self.perform_without_buffer(&op).await;
                if lacks_descriptor(&op, &outcome) && !self.shared.recent.borrow_mut().clear().is_empty() {
                    outcome = self.perform_without_buffer(&op).await;
                }
                if let Some(file) = outdated_by(&op, self.is_reader) {
                    self.shared.evict(file);
                }
                (op, outcome)
            }
        };
        self.unfinished -= 1;
        if matches!(performed.0, Op::Close { file: FileName::Lock }) {
            self.unlock();
        }
        performed
    }

    async fn perform_without_buffer(&mut self, op: &Op) -> io::Result<u64> {
        match op {
            Op::Lock | Op::SyncParent | Op::SyncDir | Op::SyncData { .. } if self.is_read_only => Ok(0),
            Op::CreateDir => {
                self.may_create = true;
                self.create_dir().await.map(|()| 0)
            }
            Op::SyncParent => {
                // Any parent directory may have been created together with this one.
                for above in self.dir.ancestors().skip(1) {
                    let synced = self.sync_dir(above).await;
                    let is_refused =
                        synced.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied);
                    // The directory may be searchable but not readable. Then the call that created the log has synced
                    // it.
                    let is_known =
                        is_refused && self.storage.metadata(&self.path(FileName::Meta)).await.is_ok();
                    if !is_known {
                        synced?;
                    }
                }
                Ok(0)
            }
            Op::SyncDir => self.sync_dir(&self.dir).await.map(|()| 0),
            Op::Lock => self.lock().await.map(|()| 0),
            Op::Open { file } if self.is_reader => self.open_shared(*file).await,
            Op::Open { file } if self.is_read_only => self.open(*file, OpenOptions::read_only()).await,
            Op::Open { file } => match self.open(*file, OpenOptions::read_write()).await {
                // Mapped segments have read-only files.
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                    self.open(*file, OpenOptions::read_only()).await
                }
                outcome => outcome,
            },
            Op::Create { file } => self.open(*file, OpenOptions::read_write().create_empty()).await,
            Op::SetLen { file, len } => {
                // A failed call may still have shortened the file.
                self.expect_len(*file, 0);
                self.file(*file)?.set_len(*len).await?;
                self.expect_len(*file, *len);
                Ok(0)
            }
            Op::WriteZeros { file, len, may_be_hole: false } => {
                self.fill_zeros(*file, 0..*len).await.map(|()| *len)
            }
            Op::FillZeros { file, offset, len } => {
                self.fill_zeros(*file, *offset..offset + len).await.map(|()| 0)
            }
            Op::Allocate { file, len } | Op::WriteZeros { file, len, may_be_hole: true } => {
                self.allocate(*file, *len).await.map(|()| 0)
            }
            Op::Recycle { id, kept } => self.recycle(*id, *kept).await,
            Op::Rename { from, to } => self.rename(*from, *to).await.map(|()| 0),
            Op::SyncData { file } => {
                self.file(*file)?.sync_data().await?;
                self.verify_name(*file).await.map(|()| 0)
            }
            Op::Remove { file } => {
                self.files.remove(file);
                self.storage.remove(&self.path(*file)).await.map(|()| 0)
            }
            Op::Close { file } => match self.files.remove(file) {
                Some(Handle { role: Role::Shared(shared), .. }) if Rc::strong_count(&shared) > 1 => Ok(0),
                Some(Handle { file, role, direct }) => {
                    // No further reader may join a file that is being closed.
                    drop(role);
                    let closed =
                        if let Direct::Open(direct) = direct { direct.close().await } else { Ok(()) };
                    file.close().await.and(closed).map(|()| 0)
                }
                None => Ok(0),
            },
            Op::ReadAt { .. } | Op::WriteAt { .. } | Op::WriteBlocks { .. } | Op::List { .. } => {
                panic!("`perform` must handle operations with a buffer")
            }
        }
    }

    /// Creates the directory for its owner only, and missing parents with the default mode.
    async fn create_dir(&self) -> io::Result<()> {
        let create = || self.storage.create_entry(&self.dir, NewEntry::Directory { mode: PRIVATE_MODE });
        let mut created = create().await;
        if created.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::NotFound) {
            self.storage.create_dir_all(self.dir.parent().unwrap_or(&self.dir)).await?;
            created = create().await;
        }
        match created {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
            created => created,
        }
    }

    async fn lock(&mut self) -> io::Result<()> {
        // Without this check, a wrong path would leave a lock file in a directory that has no log.
        if !self.may_create {
            let found = self.storage.list(&self.dir).await?;
            if !found.iter().any(|entry| FileName::parse(&entry.name.to_string_lossy()).is_some()) {
                return Err(io::ErrorKind::NotFound.into());
            }
        }
        let of_file = self.storage.lock(&self.path(FileName::Lock)).await?;
        self.locks.push(of_file);
        match self.storage.lock_directory(&self.dir).await {
            Err(error) if is_contended(&error) => return Err(error),
            // Some network file systems cannot lock directories. There, only `LOCK` protects the log.
            outcome => self.locks.extend(outcome.ok().flatten()),
        }
        self.shared.recent.borrow_mut().set_enabled(true);
        Ok(())
    }

    /// Releases the locks. The next open waits for changes in flight only if one of them may belong to this log.
    fn unlock(&mut self) {
        if !self.is_reader {
            let _closed = self.shared.recent.borrow_mut().set_enabled(false);
        }
        for lock in self.locks.drain(..) {
            if self.unfinished == 0 {
                self.storage.unlock(lock);
            }
        }
    }

    /// Makes the names in a directory durable, if the file system supports that.
    async fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        super::ignore_unsupported_fsync(self.storage.sync_dir(dir).await)
    }

    async fn read_at(&self, file: FileName, offset: u64, buf: Vec<u8>) -> (Vec<u8>, io::Result<u64>) {
        let Ok(handle) = self.file(file) else { return (buf, Err(not_open(file))) };
        let wanted = buf.len();
        let mut read = 0;
        let mut rest = buf.slice_mut(0..wanted);
        let outcome = loop {
            if read == wanted {
                break Ok(read as u64);
            }
            let outcome;
            (outcome, rest) = handle.read_at(rest, offset + read as u64).await;
            match outcome {
                Ok(0) => break Ok(read as u64),
                Ok(bytes) => {
                    read += bytes;
                    rest = rest.advance(bytes);
                }
                Err(error) => break Err(error),
            }
        };
        let mut buf = rest.into_inner();
        // The provider leaves the vector as long as the bytes that were read. The core needs its full length, and
        // recognizes a short read by the outcome.
        buf.resize(wanted, 0);
        (buf, outcome)
    }

    /// Opens `file` for a reader, unless it is open already, and returns its length.
    async fn open_shared(&mut self, file: FileName) -> io::Result<u64> {
        let generation = self.shared.recent.borrow().generation();
        let recent = self.shared.recent.borrow_mut().get(file);
        let is_recent = recent.is_some();
        let shared = recent.unwrap_or_else(|| {
            self.shared.join(file, || {
                let opened = open_file(self.storage.clone(), self.path(file), OpenOptions::read_only());
                async { opened.await.map(|(handle, found)| (handle, found.len)) }
            })
        });
        let (handle, len) = shared.opened().await?;
        if !is_recent {
            let _evicted = self.shared.recent.borrow_mut().insert(file, Rc::clone(&shared), generation);
        }
        self.files.insert(file, Handle { file: handle, role: Role::Shared(shared), direct: Direct::Refused });
        Ok(len)
    }

    /// Opens `file` for the log itself, and returns its length.
    async fn open(&mut self, file: FileName, options: OpenOptions) -> io::Result<u64> {
        let path = self.path(file);
        let (handle, found) = open_file(self.storage.clone(), path.clone(), options).await?;
        if matches!(file, FileName::Free(_)) {
            check_unused(&found, handle.is_exclusive())?;
        }
        let check = NameCheck::new(&found, &self.storage.look_up(&path).await);
        self.files
            .insert(file, Handle { file: handle, role: Role::Checked(path, check), direct: Direct::Untried });
        Ok(found.len)
    }

    /// Makes later syncs of the file fail if it is shorter than `len`.
    fn expect_len(&mut self, file: FileName, len: u64) {
        if let Some(Handle { role: Role::Checked(_, check), .. }) = self.files.get_mut(&file) {
            check.len_min = len;
        }
    }

    /// Fails if the file was removed, moved away, replaced or truncated.
    async fn verify_name(&self, file: FileName) -> io::Result<()> {
        let Some(Handle { file, role: Role::Checked(path, check), .. }) = self.files.get(&file) else {
            return Ok(());
        };
        let found = self.storage.look_up(path).await;
        if check.is_intact(&found) && !(check.needs_links() && check.has_lost(file.link_count())) {
            return Ok(());
        }
        check.verify(&found, &metadata_of(file).await?)
    }

    fn file(&self, file: FileName) -> io::Result<&S::File> {
        self.files.get(&file).map(|handle| &handle.file).ok_or_else(|| not_open(file))
    }

    fn path(&self, file: FileName) -> PathBuf {
        self.dir.join(file.to_string())
    }
}

impl<S: StorageProvider> Drop for ProviderDisk<S> {
    fn drop(&mut self) {
        self.unlock();
    }
}

async fn open_file<S: StorageProvider>(
    storage: S,
    path: PathBuf,
    options: OpenOptions,
) -> io::Result<(S::File, Metadata)> {
    let file = storage.open(&path, options).await?;
    let found = metadata_of(&file).await?;
    Ok((file, found))
}

/// The metadata of an open file, with its link count.
async fn metadata_of(file: &impl File) -> io::Result<Metadata> {
    let mut found = file.metadata().await?;
    found.links = file.link_count().or(found.links);
    Ok(found)
}

fn not_open(file: FileName) -> io::Error {
    io::Error::other(format!("{file} is not open"))
}
