//! Files and directories. Operations run on the ring if the oldest supported kernel has them there, and on threads
//! otherwise.

pub(crate) mod close;
pub(crate) mod copy_range;
mod file;
pub(crate) mod immutable_file;
mod lock;
mod mounts;
pub(crate) mod pending_writes;
mod range_read;
pub(crate) mod read_many;
mod routes;
mod shared_read_index;
pub(crate) mod shared_reads;
pub(crate) mod stream;

use std::ffi::{CString, OsString};
use std::fmt;
use std::future::Future;
use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};

use rustix::fs::{AtFlags, Dir, Mode, OFlags};
use samestep_provider_traits::{
    Access, Creation, DirEntry, FileKind, Metadata, NewEntry, OpenOptions, Space, StorageProvider,
    relative_path,
};

pub use file::UringFile;
pub use immutable_file::{ImmutableFile, ImmutableWriter};
pub use lock::UringLock;
pub use range_read::ReadView;
pub use read_many::{Merging, ReadMany};
pub use stream::{StreamReader, StreamWriter, Streaming};

use self::mounts::RootMount;
use crate::base::budget::{self, charge_error};
use crate::operations::OpFuture;
use crate::shard::ShardCore;
use crate::sys::{
    Completion, CompletionHandler, Descriptor, DmaBuffer, OnDrop, RingId, Route, Stat, Submission,
    TAG_IGNORED, own,
};

/// The storage provider of one shard: files and directories below a root directory. All paths are relative to the root.
///
/// # Example
///
/// Replace a file so that a crash leaves either the old or the new contents, and read it back:
///
/// ```
/// use std::path::Path;
///
/// use samestep_provider_traits::{File, OpenOptions, Providers, StorageProvider};
/// use samestep_uring_rt::Runtime;
///
/// let runtime = Runtime::new()?;
/// let dir = tempfile::tempdir()?;
/// let world = runtime.providers(dir.path(), 7)?;
/// let (storage, draft, settings) = (world.storage(), Path::new("settings.new"), Path::new("settings"));
/// runtime.block_on(async {
///     let file = storage.open(draft, OpenOptions::read_write().create_new()).await?;
///     // An operation takes its buffer, and returns it beside the result.
///     let (written, _buf) = file.write_all_and_sync("shards = 4", 0).await;
///     written?;
///     file.close().await?;
///     storage.rename(draft, settings).await?;
///     storage.sync_dir(Path::new(".")).await?;
///
///     let file = storage.open(settings, OpenOptions::read_only()).await?;
///     let (read, buf) = file.read_exact_at(vec![0; 6], 0).await;
///     read?;
///     assert_eq!(buf, b"shards");
///     assert_eq!(file.metadata().await?.len, 10);
///     file.close().await
/// })?;
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct UringStorage {
    core: Rc<ShardCore>,
    root: Rc<Descriptor>,
    mount: Rc<RootMount>,
}

impl UringStorage {
    pub(crate) fn open_root(core: Rc<ShardCore>, root: &Path) -> io::Result<Self> {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let fd = rustix::fs::open(root, flags, Mode::empty()).map_err(|error| {
            let root = root.to_string_lossy();
            io::Error::new(error.kind(), format!("cannot open the storage root {root:?}: {error}"))
        })?;
        Ok(Self {
            core,
            mount: Rc::new(RootMount::new(&fd)),
            root: Rc::new(Descriptor::shared(Arc::new(fd))),
        })
    }

    /// Creates a hard link: the file at `from` also gets the path `to`. The new directory entry is durable
    /// after [`sync_dir`](StorageProvider::sync_dir) of the directory that contains it.
    ///
    /// # Errors
    ///
    /// [`AlreadyExists`](ErrorKind::AlreadyExists) if there is something at `to`, and the errors of `linkat`.
    pub fn hard_link(&self, from: &Path, to: &Path) -> impl Future<Output = io::Result<()>> + use<> {
        let (storage, from, to) = (self.clone(), c_path(from), c_path(to));
        async move {
            let (from, to) = (charge_error(from).await?, charge_error(to).await?);
            let route = storage.route(&[&from, &to]).await;
            storage.operate(Submission::link_at(&storage.root, from, to).on(route)).await
        }
    }

    /// Creates a temporary file without a name, for reading and writing. Its bytes are stored in the file system of
    /// `dir`. The file is deleted when it is closed, or when the process ends. Of all `options`, only
    /// [`OpenOptions::direct`] has an effect.
    ///
    /// # Errors
    ///
    /// [`Unsupported`](ErrorKind::Unsupported) if the file system lacks unnamed files or direct I/O.
    pub fn create_unnamed(
        &self,
        dir: &Path,
        options: OpenOptions,
    ) -> impl Future<Output = io::Result<UringFile>> + use<> {
        let (storage, dir) = (self.clone(), c_path(dir));
        let named = OpenOptions::read_write();
        let options = if options.is_direct() { named.direct() } else { named };
        async move {
            // With `EXCL` the file cannot be given a name later.
            let flags = open_flags(options) | OFlags::TMPFILE | OFlags::EXCL;
            storage.open_file(charge_error(dir).await?, flags, options).await
        }
    }

    /// Takes ownership of a file that was opened elsewhere, such as a [`std::fs::File`] or a descriptor
    /// inherited from a parent process. The file need not be below the root of this storage.
    ///
    /// # Errors
    ///
    /// [`InvalidInput`](ErrorKind::InvalidInput) if the file was opened for appending, as the kernel then ignores
    /// offsets. [`IsADirectory`](ErrorKind::IsADirectory) if `file` is a directory.
    pub fn file_from<F: Into<OwnedFd>>(
        &self,
        file: F,
    ) -> impl Future<Output = io::Result<UringFile>> + use<F> {
        let (storage, fd) = (self.clone(), file.into());
        let flags = rustix::fs::fcntl_getfl(&fd);
        async move {
            budget::charge().await;
            let flags = flags?;
            if flags.contains(OFlags::APPEND) {
                let message =
                    "the file was opened for appending, so it ignores offsets: open it without `O_APPEND`";
                return Err(io::Error::new(ErrorKind::InvalidInput, message));
            }
            let is_read_only = flags & OFlags::RWMODE == OFlags::RDONLY;
            let options = if is_read_only { OpenOptions::read_only() } else { OpenOptions::read_write() };
            let options = if flags.contains(OFlags::DIRECT) { options.direct() } else { options };
            // The file has all needed flags already.
            _ = mounts::set_flags(&fd, flags);
            UringFile::new(storage.core, Arc::new(fd), options, &storage.mount).await
        }
    }

    /// Removes an empty directory. The removal is durable after [`sync_dir`](StorageProvider::sync_dir) of the parent
    /// directory.
    ///
    /// # Errors
    ///
    /// [`DirectoryNotEmpty`](ErrorKind::DirectoryNotEmpty), and the errors of `unlinkat`.
    pub fn remove_dir(&self, path: &Path) -> impl Future<Output = io::Result<()>> + use<> {
        let (storage, path) = (self.clone(), c_path(path));
        async move { storage.operate_at(charge_error(path).await?, Submission::remove_dir_at).await }
    }

    pub(crate) fn core(&self) -> &ShardCore {
        &self.core
    }

    /// Performs an operation that has no owner.
    async fn operate(&self, prepared: Submission) -> io::Result<()> {
        let op = OpFuture::start(&self.core, RingId::Main, prepared, None, TAG_IGNORED, OnDrop::Leave);
        op.await.result().map(drop)
    }

    /// Like [`Self::operate`], for an operation on one path.
    async fn operate_at(
        &self,
        path: CString,
        prepare: impl FnOnce(&Descriptor, CString) -> Submission,
    ) -> io::Result<()> {
        let route = self.route(&[&path]).await;
        self.operate(prepare(&self.root, path).on(route)).await
    }

    /// Like [`Self::operate_at`], for operations that return a descriptor.
    async fn open_at(&self, path: CString, flags: OFlags, mode: u32) -> io::Result<OwnedFd> {
        if self.mount.may_open(flags)
            && self.core.may_access_cache().await
            && let Some(opened) = self.core.slow_calls.time(|| mounts::open_cached(&self.root, &path, flags))
        {
            self.core.count_direct_call(0);
            return opened;
        }
        let route = self.route(&[&path]).await;
        let bits = i32::try_from(flags.bits()).expect("the open flags must fit an i32");
        let prepared = Submission::open_at(&self.root, path, bits, mode).may_block(true).on(route);
        let owner = Rc::new(PendingOpen(Rc::clone(&self.core), route)) as Rc<dyn CompletionHandler>;
        let op = OpFuture::start(&self.core, RingId::Main, prepared, Some(owner), TAG_IGNORED, OnDrop::Leave);
        // The file has all needed flags already.
        op.await.result().map(own).inspect(|fd| _ = mounts::set_flags(fd, flags))
    }

    async fn open_file(self, path: CString, flags: OFlags, options: OpenOptions) -> io::Result<UringFile> {
        let fd = match self.open_at(path, flags, options.mode_bits()).await {
            // The error of a file system without direct I/O.
            Err(error) if options.is_direct() && error.kind() == ErrorKind::InvalidInput => {
                return Err(no_direct_io());
            }
            fd => Arc::new(fd?),
        };
        UringFile::new(self.core, fd, options, &self.mount).await
    }

    /// Creates a file for direct I/O, or opens the existing one. The kernel creates a file before it checks for direct
    /// I/O. If the check fails, the new file is removed, and an existing file is not truncated.
    async fn create_direct(self, path: CString, options: OpenOptions) -> io::Result<UringFile> {
        let (flags, create_new) = (open_flags(options), OFlags::CREATE | OFlags::EXCL);
        let existing = flags - create_new - OFlags::TRUNC;
        match self.clone().open_file(path.clone(), existing | create_new, options).await {
            Err(error) if error.kind() == ErrorKind::AlreadyExists && options.creation() != Creation::New => {
            }
            Err(error) if error.kind() == ErrorKind::Unsupported => {
                let route = self.find_route(&path).await;
                let change = self.core.driver.borrow().changes().begin();
                let removal = self.on_thread(route, move |root| {
                    let _change = change;
                    remove_if_empty(root, &path)
                });
                removal.await?;
                return Err(error);
            }
            outcome => return outcome,
        }
        let file = self.clone().open_file(path.clone(), existing, options).await?;
        if options.creation() == Creation::Empty {
            return self.open_file(path, flags, options).await;
        }
        Ok(file)
    }

    async fn stat(&self, path: CString) -> io::Result<Stat> {
        if self.mount.is_local()
            && self.core.may_access_cache().await
            && let Some(stat) = self.core.slow_calls.time(|| mounts::stat_cached(&self.root, &path))
        {
            self.core.count_direct_call(0);
            return stat;
        }
        let route = self.route(&[&path]).await;
        let prepared = Submission::statx(&self.root, path).on(route);
        let op = OpFuture::start(&self.core, RingId::Main, prepared, None, TAG_IGNORED, OnDrop::Leave);
        let (result, (stat, _)) = op.await.take::<(Box<Stat>, CString)>();
        result.map(|_| *stat)
    }

    /// Runs `job` on a thread that may block, with the root directory.
    async fn on_thread<T: Send + 'static>(
        &self,
        route: Route,
        job: impl FnOnce(&OwnedFd) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let root = self.root.for_thread();
        self.core.file_pools.run(route, move || job(&root)).await?
    }
}

impl StorageProvider for UringStorage {
    type File = UringFile;
    type Lock = UringLock;

    fn open(&self, path: &Path, options: OpenOptions) -> impl Future<Output = io::Result<UringFile>> + use<> {
        let (storage, path) = (self.clone(), c_path(path));
        async move {
            if options.is_direct() && options.is_append() {
                let message = "appending and direct I/O cannot be combined: choose one in the `OpenOptions`";
                budget::charge().await;
                return Err(io::Error::new(ErrorKind::Unsupported, message));
            }
            if options.is_direct() && options.creation() != Creation::Never {
                return storage.create_direct(charge_error(path).await?, options).await;
            }
            storage.open_file(charge_error(path).await?, open_flags(options), options).await
        }
    }

    fn create_dir_all(&self, path: &Path) -> impl Future<Output = io::Result<()>> + use<> {
        let (storage, path) = (self.clone(), relative_path(path));
        async move {
            budget::charge().await;
            let path = path?;
            let dirs: Vec<&Path> = path.ancestors().filter(|dir| !dir.as_os_str().is_empty()).collect();
            for dir in dirs.into_iter().rev() {
                let made = storage
                    .operate_at(c_path(dir)?, |root, dir| Submission::mk_dir_at(root, dir, NEW_DIR_MODE))
                    .await;
                match made {
                    Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                        let stat = storage.stat(c_path(dir)?).await?;
                        if kind_of(stat.file_type()) != FileKind::Directory {
                            return Err(error);
                        }
                    }
                    made => made?,
                }
            }
            Ok(())
        }
    }

    /// Creates a directory with its mode, minus the umask. Other entries are unsupported.
    fn create_entry(&self, path: &Path, entry: NewEntry) -> impl Future<Output = io::Result<()>> + use<> {
        let (storage, path) = (self.clone(), c_path(path));
        async move {
            let NewEntry::Directory { mode } = entry else {
                let message = "create_entry: this storage provider creates only directories";
                return charge_error(Err(io::Error::new(ErrorKind::Unsupported, message))).await;
            };
            let path = charge_error(path).await?;
            storage.operate_at(path, |root, path| Submission::mk_dir_at(root, path, mode & 0o7777)).await
        }
    }

    fn rename(&self, from: &Path, to: &Path) -> impl Future<Output = io::Result<()>> + use<> {
        let (storage, from, to) = (self.clone(), c_path(from), c_path(to));
        async move {
            let (from, to) = (charge_error(from).await?, charge_error(to).await?);
            let route = storage.route(&[&from, &to]).await;
            storage.operate(Submission::rename_at(&storage.root, from, to).on(route)).await
        }
    }

    fn remove(&self, path: &Path) -> impl Future<Output = io::Result<()>> + use<> {
        let (storage, path) = (self.clone(), c_path(path));
        async move { storage.operate_at(charge_error(path).await?, Submission::unlink_at).await }
    }

    fn remove_dir(&self, path: &Path) -> impl Future<Output = io::Result<()>> + use<> {
        // Calls the inherent method, which is older than the trait's.
        Self::remove_dir(self, path)
    }

    fn list(&self, path: &Path) -> impl Future<Output = io::Result<Vec<DirEntry>>> + use<> {
        let (storage, path) = (self.clone(), c_path(path));
        async move {
            let path = charge_error(path).await?;
            let route = storage.find_route(&path).await;
            storage.on_thread(route, move |root| list(root, &path)).await
        }
    }

    fn metadata(&self, path: &Path) -> impl Future<Output = io::Result<Metadata>> + use<> {
        let (storage, path) = (self.clone(), c_path(path));
        async move { storage.stat(charge_error(path).await?).await.map(|stat| metadata_of(&stat)) }
    }

    /// Answers from the kernel's cache on any file system, if the path is there. It does not ask for the file's times: Linux
    /// would then update them at the next write, which slows the next sync by a third.
    fn look_up(&self, path: &Path) -> impl Future<Output = io::Result<Metadata>> + use<> {
        let (storage, path) = (self.clone(), c_path(path));
        async move {
            let path = charge_error(path).await?;
            budget::charge().await;
            let calls = &storage.core.slow_calls;
            let cached = || calls.time(|| storage.mount.look_up(&storage.root, &path));
            let stat = match if calls.is_paused() { None } else { cached() } {
                Some(stat) => stat,
                None => storage.stat(path).await,
            };
            stat.map(|stat| metadata_of(&stat))
        }
    }

    fn sync_dir(&self, path: &Path) -> impl Future<Output = io::Result<()>> + use<> {
        let (storage, path) = (self.clone(), c_path(path));
        async move {
            let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
            let path = charge_error(path).await?;
            let dir = Descriptor::new(storage.open_at(path.clone(), flags, 0).await?);
            match storage.operate_at(path, |_, _| Submission::fsync(&dir)).await {
                // Some network and shared file systems cannot sync directories.
                Err(error) if error.kind() == ErrorKind::InvalidInput => Ok(()),
                outcome => outcome,
            }
        }
    }

    fn lock(&self, path: &Path) -> impl Future<Output = io::Result<UringLock>> + use<> {
        self.open_and_lock(path, OFlags::RDWR | OFlags::CREATE)
    }

    fn lock_directory(&self, path: &Path) -> impl Future<Output = io::Result<Option<UringLock>>> + use<> {
        let lock = self.open_and_lock(path, OFlags::RDONLY | OFlags::DIRECTORY);
        async move { lock.await.map(Some) }
    }

    fn unlock(&self, lock: UringLock) {
        lock.release();
    }

    fn space(&self) -> impl Future<Output = io::Result<Space>> + use<> {
        let storage = self.clone();
        async move {
            let space =
                storage.on_thread(storage.mount.route(), |root| Ok(rustix::fs::fstatvfs(root)?)).await?;
            let bytes = |blocks: u64| blocks.saturating_mul(space.f_frsize);
            Ok(Space::new(bytes(space.f_blocks), bytes(space.f_bavail)))
        }
    }

    fn poll_budget(&self, cx: &mut Context<'_>) -> Poll<()> {
        budget::poll_spend(cx)
    }
}

impl UringStorage {
    /// Allocates a buffer for file I/O, like [`Runtime::alloc_dma`](crate::Runtime::alloc_dma).
    pub fn alloc_dma(&self, len: usize) -> DmaBuffer {
        self.core().alloc_dma(len)
    }
}

impl fmt::Debug for UringStorage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UringStorage").finish_non_exhaustive()
    }
}

/// An open operation in flight.
struct PendingOpen(Rc<ShardCore>, Route);

impl CompletionHandler for PendingOpen {
    /// Closes the new descriptor if the future of the open was dropped.
    fn on_completion(self: Rc<Self>, completion: Completion) {
        if completion.owned.is_some()
            && let Ok(opened) = u32::try_from(completion.result)
        {
            drop(close::PendingClose::start(&self.0, own(opened), self.1));
        }
    }
}

fn open_flags(options: OpenOptions) -> OFlags {
    let access = match options.access() {
        Access::Read => OFlags::RDONLY,
        Access::ReadWrite => OFlags::RDWR,
    };
    let creation = match options.creation() {
        Creation::Never => OFlags::empty(),
        Creation::IfMissing => OFlags::CREATE,
        Creation::New => OFlags::CREATE | OFlags::EXCL,
        Creation::Empty => OFlags::CREATE | OFlags::TRUNC,
    };
    let direct = if options.is_direct() { OFlags::DIRECT } else { OFlags::empty() };
    let append = if options.is_append() { OFlags::APPEND } else { OFlags::empty() };
    // `OFlags::DSYNC` has the bits of `O_SYNC` in some backends of rustix, which would also sync the file's times.
    let dsync =
        OFlags::from_bits_retain(if options.is_synchronous() { libc::O_DSYNC.cast_unsigned() } else { 0 });
    access | creation | direct | append | dsync | OFlags::CLOEXEC
}

fn remove_if_empty(root: &OwnedFd, path: &CString) -> io::Result<()> {
    match rustix::fs::statat(root, path, AtFlags::SYMLINK_NOFOLLOW) {
        Ok(stat) if stat.st_size == 0 => Ok(rustix::fs::unlinkat(root, path, AtFlags::empty())?),
        _ => Ok(()),
    }
}

/// Lists a directory, sorted by the bytes of the names.
fn list(root: &OwnedFd, path: &CString) -> io::Result<Vec<DirEntry>> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let dir = rustix::fs::openat(root, path, flags, Mode::empty())?;
    let mut entries = Vec::new();
    for entry in Dir::read_from(&dir)? {
        let entry = entry?;
        let name = entry.file_name();
        if [c".", c".."].contains(&name) {
            continue;
        }
        // Some file systems do not report the kind here.
        let kind = match entry.file_type() {
            rustix::fs::FileType::Unknown => {
                kind_of(rustix::fs::statat(&dir, name, AtFlags::SYMLINK_NOFOLLOW)?.st_mode & libc::S_IFMT)
            }
            known => kind_of(known.as_raw_mode()),
        };
        entries.push(DirEntry { name: OsString::from_vec(name.to_bytes().to_vec()), kind });
    }
    entries.sort();
    Ok(entries)
}

fn metadata_of(stat: &Stat) -> Metadata {
    let mut metadata = Metadata::new(kind_of(stat.file_type()), stat.len());
    metadata.modified = stat.modified();
    metadata.accessed = stat.accessed();
    metadata.created = stat.created();
    metadata.mode = Some(stat.permissions());
    metadata.id = Some(stat.number());
    metadata.allocated = stat.allocated();
    metadata
}

fn kind_of(file_type: u32) -> FileKind {
    match file_type & libc::S_IFMT {
        libc::S_IFREG => FileKind::File,
        libc::S_IFDIR => FileKind::Directory,
        _ => FileKind::Other,
    }
}

/// Checks a path and converts it for the kernel. It is relative to the root, which itself is `.`.
fn c_path(path: &Path) -> io::Result<CString> {
    let path = relative_path(path)?;
    let bytes = path.as_os_str().as_bytes();
    let bytes = if bytes.is_empty() { b"." } else { bytes };
    CString::new(bytes).map_err(|error| io::Error::new(ErrorKind::InvalidInput, error))
}

fn no_direct_io() -> io::Error {
    let message = "the file system has no direct I/O: open the file without `OpenOptions::direct`";
    io::Error::new(ErrorKind::Unsupported, message)
}

/// Permissions of new files and directories, before the umask.
const NEW_FILE_MODE: u32 = 0o666;
const NEW_DIR_MODE: u32 = 0o777;

#[cfg(test)]
mod tests;
