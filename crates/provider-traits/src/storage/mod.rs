//! Files and directories.

mod entry;
pub(crate) mod inodes;

use std::future::Future;
use std::io;
use std::path::{Component, Path, PathBuf};
use std::rc::Rc;
use std::task::{Context, Poll};

use crate::BufResult;
use crate::budget::spend_budget;
use crate::io_buf::{IoBuf, IoBufMut};

pub use entry::{Attributes, DirEntry, FileKind, Metadata, NewEntry};

/// The files of one node.
///
/// Paths are relative to the provider's root, so nodes do not see each other's files. `""` is the root itself. An
/// absolute path, or one that contains `..`, fails with [`InvalidInput`](io::ErrorKind::InvalidInput).
/// Implementations check this with [`relative_path`].
///
/// # Durability after a power cut
///
/// - The bytes of a file are durable after [`File::sync_data`].
/// - The directory entry of a new file or directory is durable after [`Self::sync_dir`] of the directory that contains
///   it.
/// - A rename or removal is durable after `sync_dir` of each directory that it changed. Until then, a renamed file has
///   either the old or the new name, never neither and never part of a name.
/// - Everything else may survive, in full or in part, or be lost.
///
/// # Links and permissions on simulated disks
///
/// sim and memory-providers never follow a symbolic link. One in the middle of a path fails with
/// [`NotADirectory`](io::ErrorKind::NotADirectory), and opening a link, FIFO or socket fails with `InvalidInput`. They
/// have no umask, and enforce the owner's permission bits as Linux does for a user who is not root.
pub trait StorageProvider: Clone + 'static {
    /// An open file.
    type File: File;
    /// A lock that is held, see [`Self::lock`].
    type Lock: 'static;

    /// Opens the file at `path`.
    ///
    /// # Errors
    ///
    /// [`NotFound`](io::ErrorKind::NotFound) and [`AlreadyExists`](io::ErrorKind::AlreadyExists) as [`Creation`] says.
    /// [`Unsupported`](io::ErrorKind::Unsupported) if direct I/O is not available here, or if direct I/O is combined
    /// with [`OpenOptions::append`].
    fn open(
        &self,
        path: &Path,
        options: OpenOptions,
    ) -> impl Future<Output = io::Result<Self::File>> + use<Self>;

    /// Creates the directory at `path` and its parents. Succeeds if the directory exists. The entry of a new directory
    /// is durable after [`Self::sync_dir`] of the directory that contains it.
    fn create_dir_all(&self, path: &Path) -> impl Future<Output = io::Result<()>> + use<Self>;

    /// Renames the file or directory at `from` to `to`, atomically. A file replaces an existing file, and a directory
    /// replaces an empty directory. The rename is durable after [`Self::sync_dir`] of each directory that it changed.
    fn rename(&self, from: &Path, to: &Path) -> impl Future<Output = io::Result<()>> + use<Self>;

    /// Removes the file at `path`. Open handles can still read and write its bytes. The removal is durable after
    /// [`Self::sync_dir`] of the directory that contained the file.
    fn remove(&self, path: &Path) -> impl Future<Output = io::Result<()>> + use<Self>;

    /// Removes the empty directory at `path`. The removal is durable after [`Self::sync_dir`] of its parent.
    ///
    /// # Errors
    ///
    /// [`DirectoryNotEmpty`](io::ErrorKind::DirectoryNotEmpty) if it has entries,
    /// [`NotADirectory`](io::ErrorKind::NotADirectory) if it is a file, and
    /// [`Unsupported`](io::ErrorKind::Unsupported) if the implementation lacks this method.
    fn remove_dir(&self, path: &Path) -> impl Future<Output = io::Result<()>> + use<Self> {
        unsupported(self, "remove_dir", path)
    }

    /// The entries of the directory at `path`, sorted by the bytes of their names.
    fn list(&self, path: &Path) -> impl Future<Output = io::Result<Vec<DirEntry>>> + use<Self>;

    /// The metadata of the file or directory at `path`.
    fn metadata(&self, path: &Path) -> impl Future<Output = io::Result<Metadata>> + use<Self>;

    /// Like [`Self::metadata`], but cheap enough to follow each sync. Only the kind, the length and the id must be set,
    /// and they may come from a cache. The default calls [`Self::metadata`].
    fn look_up(&self, path: &Path) -> impl Future<Output = io::Result<Metadata>> + use<Self> {
        self.metadata(path)
    }

    /// Makes the entries of the directory at `path` durable: all creations, renames and removals so far.
    fn sync_dir(&self, path: &Path) -> impl Future<Output = io::Result<()>> + use<Self>;

    /// Locks the file at `path`, which is created if it is missing. There is one holder at a time across all handles,
    /// providers and processes. The lock is released when it is dropped or its process ends. The file is not removed.
    ///
    /// # No change outlives its lock
    ///
    /// An operation can continue after its future, its file or its runtime was dropped. On io_uring, a direct write can
    /// even continue after its process was killed or has exited. So this call returns only when each change has ended
    /// that the former holder had in flight when the lock was released. On real files, that includes each change that
    /// another shard or provider of its process began under the lock. Take the lock before you read what a former holder may have written, and begin
    /// no change after you have dropped it. [`Self::unlock`] spares the next holder the wait.
    ///
    /// # Errors
    ///
    /// [`WouldBlock`](io::ErrorKind::WouldBlock) immediately if the lock is held. On real files,
    /// [`TimedOut`](io::ErrorKind::TimedOut) if the former holder's changes have not ended within 10 s.
    fn lock(&self, path: &Path) -> impl Future<Output = io::Result<Self::Lock>> + use<Self>;

    /// Like [`Self::lock`], but for an existing directory. An operator can remove a lock file by mistake, but hardly that.
    /// Returns `None` if the provider cannot lock directories, which is the default.
    fn lock_directory(
        &self,
        _path: &Path,
    ) -> impl Future<Output = io::Result<Option<Self::Lock>>> + use<Self> {
        async { Ok(None) }
    }

    /// Releases a lock whose holder has awaited each change that the lock protects. Unlike after a drop, the next holder
    /// then does not wait for other changes, such as writes to unrelated files. The default drops the lock.
    fn unlock(&self, lock: Self::Lock) {
        drop(lock);
    }

    /// The total and available space on the device that holds the root directory.
    fn space(&self) -> impl Future<Output = io::Result<Space>> + use<Self>;

    /// Creates `entry` at `path`. It is durable after [`Self::sync_dir`] of the directory that contains it.
    ///
    /// # Errors
    ///
    /// [`AlreadyExists`](io::ErrorKind::AlreadyExists) if `path` exists, and
    /// [`PermissionDenied`](io::ErrorKind::PermissionDenied) for a hard link to a directory. By default a directory is
    /// created with [`Self::create_dir_all`], and other entries are [`Unsupported`](io::ErrorKind::Unsupported).
    fn create_entry(&self, path: &Path, entry: NewEntry) -> impl Future<Output = io::Result<()>> + use<Self> {
        let (storage, path) = (self.clone(), path.to_owned());
        async move {
            if !matches!(entry, NewEntry::Directory { .. }) {
                return unsupported(&storage, "create_entry", &path).await;
            }
            if exists(&storage, &path).await? {
                return Err(io::ErrorKind::AlreadyExists.into());
            }
            storage.metadata(path.parent().unwrap_or(&path)).await?;
            storage.create_dir_all(&path).await
        }
    }

    /// The target of the symbolic link at `path`.
    ///
    /// # Errors
    ///
    /// [`InvalidInput`](io::ErrorKind::InvalidInput) if the entry is not a symbolic link. By default,
    /// [`Unsupported`](io::ErrorKind::Unsupported).
    fn read_link(&self, path: &Path) -> impl Future<Output = io::Result<PathBuf>> + use<Self> {
        unsupported(self, "read_link", path)
    }

    /// Swaps the entries at `a` and `b`, like `RENAME_EXCHANGE`. A power cut keeps the whole swap or none of it. The
    /// swap is durable after [`Self::sync_dir`] of each directory that it changed.
    ///
    /// # Errors
    ///
    /// [`InvalidInput`](io::ErrorKind::InvalidInput) if one entry contains the other. By default,
    /// [`Unsupported`](io::ErrorKind::Unsupported).
    fn exchange(&self, a: &Path, b: &Path) -> impl Future<Output = io::Result<()>> + use<Self> {
        let _ = b;
        unsupported(self, "exchange", a)
    }

    /// Changes the permissions or times of the entry at `path`.
    ///
    /// # Errors
    ///
    /// By default, [`Unsupported`](io::ErrorKind::Unsupported).
    fn set_attributes(
        &self,
        path: &Path,
        attributes: Attributes,
    ) -> impl Future<Output = io::Result<()>> + use<Self> {
        let _ = attributes;
        unsupported(self, "set_attributes", path)
    }

    /// Puts a durable file with `contents` and the permissions `mode` at `path`, and creates missing parents. With
    /// `None`, the entry is a directory. If `path` exists, the call does nothing.
    ///
    /// A simulated disk behaves as if the entry had been there before the first boot. The call takes no time, meets no
    /// fault, and makes nothing else durable. A path is preloaded once per disk, so a file that the program removed
    /// stays removed. By default the entry is created and synced with the other methods.
    fn preload(
        &self,
        path: &Path,
        contents: Option<Vec<u8>>,
        mode: u32,
    ) -> impl Future<Output = io::Result<()>> + use<Self> {
        let (storage, path) = (self.clone(), path.to_owned());
        async move {
            if exists(&storage, &path).await? {
                return Ok(());
            }
            storage.create_dir_all(path.parent().unwrap_or(&path)).await?;
            if let Some(contents) = contents {
                let file = storage.open(&path, OpenOptions::read_write().create_new().mode(mode)).await?;
                file.write_all_and_sync(contents, 0).await.0?;
                file.close().await?;
            } else {
                storage.create_entry(&path, NewEntry::Directory { mode }).await?;
            }
            for directory in path.ancestors().skip(1) {
                storage.sync_dir(directory).await?;
            }
            Ok(())
        }
    }

    /// Direct access to a simulated disk, for samestep-guest. It is not part of the public interface.
    #[doc(hidden)]
    fn inodes(&self) -> Option<Rc<dyn inodes::Inodes>> {
        None
    }

    /// A handle whose operations `user` performs. It has an effect only if there are [`Self::inodes`].
    #[doc(hidden)]
    fn as_user(&self, _user: &inodes::User) -> Self {
        self.clone()
    }

    /// Creates a simulated file without a name, for `O_TMPFILE` in samestep-guest. `label` is a path in its directory, for reports.
    #[doc(hidden)]
    fn simulated_open_unnamed(&self, _label: &Path, _options: OpenOptions) -> Option<Simulated<Self::File>> {
        None
    }

    /// Spends the budget of one call, like [`TcpStream::poll_budget`](crate::TcpStream::poll_budget).
    fn poll_budget(&self, cx: &mut Context<'_>) -> Poll<()> {
        let _ = cx;
        Poll::Ready(())
    }
}

/// An open file, read and written at byte offsets. Clones are handles to the same open file.
///
/// Any number of operations may be in flight, and they complete in any order. Operations on the same bytes are not
/// ordered: a read may see part of a write, and after two writes each byte is from either of them. To order them,
/// await the first.
pub trait File: Clone + 'static {
    /// Reads from `offset` into the front of `buf`, at most its [`bytes_total`](IoBufMut::bytes_total). Returns the
    /// number of bytes, which may be less than asked for. 0 means the end of the file, or a buffer without capacity.
    ///
    /// # Errors
    ///
    /// [`InvalidInput`](io::ErrorKind::InvalidInput) if the file was opened with [`OpenOptions::direct`], and the
    /// buffer, offset or length violates [`Self::alignment`].
    fn read_at<B: IoBufMut>(
        &self,
        buf: B,
        offset: u64,
    ) -> impl Future<Output = BufResult<usize, B>> + use<Self, B>;

    /// Writes `buf` at `offset`. Returns the number of bytes written: all of `buf` or fewer, but at least one unless
    /// `buf` is empty. A write past the end extends the file, and a gap reads as zeros. The bytes are durable only
    /// after a sync.
    ///
    /// If the future is dropped, any part of `buf` may be written, now or later. [`Self::sync_data`] waits until this
    /// write has ended.
    ///
    /// # Errors
    ///
    /// [`StorageFull`](io::ErrorKind::StorageFull) if there is no space. A prefix may have been written, and the call
    /// can be retried. [`InvalidInput`](io::ErrorKind::InvalidInput) as for [`Self::read_at`].
    fn write_at<B: IoBuf>(
        &self,
        buf: B,
        offset: u64,
    ) -> impl Future<Output = BufResult<usize, B>> + use<Self, B>;

    /// Makes durable the bytes of all writes that began before this call, and the file length needed to read them.
    /// Also waits for writes whose futures were dropped.
    ///
    /// # Errors
    ///
    /// - The error of a write whose future was dropped. It is reported once, and the next sync can succeed.
    /// - The device's error. It is then unknown which bytes are durable, and a retry cannot find out. So every later
    ///   sync of this open file also fails.
    fn sync_data(&self) -> impl Future<Output = io::Result<()>> + use<Self>;

    /// Does the same as [`Self::sync_data`], and also makes all metadata durable.
    fn sync_all(&self) -> impl Future<Output = io::Result<()>> + use<Self>;

    /// Extends the file to at least `length` bytes and reserves space on the device for all of them. New bytes read
    /// as zeros. Existing bytes stay.
    ///
    /// # Errors
    ///
    /// [`StorageFull`](io::ErrorKind::StorageFull) if there is no space. The file may already have grown, to
    /// at most `length` bytes, and no existing byte is lost.
    fn allocate(&self, length: u64) -> impl Future<Output = io::Result<()>> + use<Self>;

    /// Truncates or extends the file to `length` bytes. New bytes read as zeros and may take no space yet.
    fn set_len(&self, length: u64) -> impl Future<Output = io::Result<()>> + use<Self>;

    /// The current metadata of the file.
    fn metadata(&self) -> impl Future<Output = io::Result<Metadata>> + use<Self>;

    /// Changes the permissions or times of the file.
    ///
    /// # Errors
    ///
    /// By default, [`Unsupported`](io::ErrorKind::Unsupported).
    fn set_attributes(&self, attributes: Attributes) -> impl Future<Output = io::Result<()>> + use<Self> {
        let _ = attributes;
        let file = self.clone();
        async move {
            spend_budget(|cx| file.poll_budget(cx)).await;
            Err(not_implemented("set_attributes", Path::new("an open file")))
        }
    }

    /// Waits for all operations in flight, and closes the file for all handles. Fails with the error of a write whose
    /// future was dropped, if no sync has reported it. Does not sync: call [`Self::sync_data`] first.
    fn close(self) -> impl Future<Output = io::Result<()>> + use<Self>;

    /// The alignment that buffers, offsets and lengths must have.
    fn alignment(&self) -> Alignment;

    /// Whether reads and writes bypass the page cache.
    fn is_direct(&self) -> bool;

    /// The number of hard links, as in `st_nlink`. It drops to 0 when the file is removed or replaced, although writes and
    /// syncs still succeed. Unlike [`Self::metadata`], this does not wait, and is cheap enough to follow each sync.
    ///
    /// Returns `None` if the number is unknown, which is the default. Some file systems always report 0.
    fn link_count(&self) -> Option<u64> {
        None
    }

    /// Whether this is the only open file for these bytes: no other `open` and no mapping, of any process, has them. Ask
    /// before you overwrite a file that another program may be copying.
    ///
    /// Returns `false` if that is unknown, which is the default. On real files, it is known only to the file's owner, on
    /// Linux with ext4, XFS, btrfs, F2FS, ZFS or tmpfs.
    fn is_exclusive(&self) -> bool {
        false
    }

    /// The layout of a simulated file, for samestep-guest. It is not part of the public interface.
    #[doc(hidden)]
    fn simulated_layout(&self, _window_bytes: u64) -> Option<inodes::Layout> {
        None
    }

    /// The first bytes from `offset` on that are not in a hole, for samestep-guest. They may exceed the file.
    #[doc(hidden)]
    fn simulated_extent(&self, offset: u64) -> Option<std::ops::Range<u64>> {
        Some(offset..u64::MAX)
    }

    /// Turns the pages of a simulated file in this range into holes, if they have only zeros. For samestep-guest.
    #[doc(hidden)]
    fn note_hole(&self, _range: std::ops::Range<u64>) {}

    /// Notes that samestep-guest begins or ends the writes with the changed pages of mappings. No kill comes between them.
    #[doc(hidden)]
    fn note_mapped_writes(&self, _are_in_flight: bool) {}

    /// Undoes [`OpenOptions::append`] for a simulated file, and returns whether it could. For samestep-guest.
    #[doc(hidden)]
    fn stop_appending(&self) -> bool {
        false
    }

    /// Syncs only the pages of a simulated file that overlap a range, for samestep-guest. `None` if the file cannot.
    #[doc(hidden)]
    fn simulated_range_sync(&self, _range: std::ops::Range<u64>) -> Option<Simulated<()>> {
        None
    }

    /// Like [`Self::allocate`], but the length of the simulated file stays. For samestep-guest.
    #[doc(hidden)]
    fn simulated_reserve(&self, _length: u64) -> Option<Simulated<()>> {
        None
    }

    /// Writes all of `buf` at `offset`, with as many writes as needed.
    ///
    /// # Errors
    ///
    /// The same as for [`Self::write_at`].
    fn write_all_at<B: IoBuf>(
        &self,
        buf: B,
        offset: u64,
    ) -> impl Future<Output = BufResult<(), B>> + use<Self, B> {
        let file = self.clone();
        async move {
            let total = buf.bytes_init();
            if total == 0 {
                spend_budget(|cx| file.poll_budget(cx)).await;
            }
            let mut rest = buf.slice(0..total);
            let mut at = offset;
            while rest.bytes_init() > 0 {
                let outcome;
                (outcome, rest) = file.write_at(rest, at).await;
                match outcome {
                    Ok(0) => return (Err(io::ErrorKind::WriteZero.into()), rest.into_inner()),
                    Ok(written) => {
                        rest = rest.advance(written);
                        at += written as u64;
                    }
                    Err(error) => return (Err(error), rest.into_inner()),
                }
            }
            (Ok(()), rest.into_inner())
        }
    }

    /// Fills all of `buf` from `offset`, with as many reads as needed. A `Vec` is filled up to its capacity, whatever
    /// its length. To read less, pass [`slice_mut`](IoBufMut::slice_mut).
    ///
    /// # Errors
    ///
    /// The same as for [`Self::read_at`], and [`UnexpectedEof`](io::ErrorKind::UnexpectedEof) if the file ends first.
    fn read_exact_at<B: IoBufMut>(
        &self,
        buf: B,
        offset: u64,
    ) -> impl Future<Output = BufResult<(), B>> + use<Self, B> {
        let file = self.clone();
        async move {
            let total = buf.bytes_total();
            if total == 0 {
                spend_budget(|cx| file.poll_budget(cx)).await;
            }
            let mut rest = buf.slice_mut(0..total);
            let mut at = offset;
            while rest.bytes_total() > 0 {
                let outcome;
                (outcome, rest) = file.read_at(rest, at).await;
                match outcome {
                    Ok(0) => return (Err(io::ErrorKind::UnexpectedEof.into()), rest.into_inner()),
                    Ok(read) => {
                        rest = rest.advance(read);
                        at += read as u64;
                    }
                    Err(error) => return (Err(error), rest.into_inner()),
                }
            }
            (Ok(()), rest.into_inner())
        }
    }

    /// Writes all of `buf` like [`Self::write_all_at`], and then syncs like [`Self::sync_data`]. If this call succeeds,
    /// the bytes are durable. On io_uring, the write and the sync of a lone writer take one submission.
    ///
    /// # Errors
    ///
    /// The errors of [`Self::write_all_at`] and [`Self::sync_data`].
    fn write_all_and_sync<B: IoBuf>(
        &self,
        buf: B,
        offset: u64,
    ) -> impl Future<Output = BufResult<(), B>> + use<Self, B> {
        let file = self.clone();
        async move {
            match file.write_all_at(buf, offset).await {
                (Ok(()), buf) => (file.sync_data().await, buf),
                failed => failed,
            }
        }
    }

    /// Spends the budget of one call, like [`TcpStream::poll_budget`](crate::TcpStream::poll_budget).
    fn poll_budget(&self, cx: &mut Context<'_>) -> Poll<()> {
        let _ = cx;
        Poll::Ready(())
    }
}

/// How to open a file: access, creation, direct I/O, append mode and permissions.
///
/// ```
/// # use samestep_provider_traits::{Access, Creation, OpenOptions};
/// let options = OpenOptions::read_write().create();
/// assert_eq!((options.access(), options.creation()), (Access::ReadWrite, Creation::IfMissing));
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct OpenOptions {
    access: Access,
    creation: Creation,
    direct: bool,
    append: bool,
    synchronous: bool,
    mode: u32,
}

impl OpenOptions {
    const fn new(access: Access) -> Self {
        Self {
            access,
            creation: Creation::Never,
            direct: false,
            append: false,
            synchronous: false,
            mode: 0o666,
        }
    }

    /// Opens for reading. The file must exist.
    pub const fn read_only() -> Self {
        Self::new(Access::Read)
    }

    /// Opens for reading and writing. The file must exist, unless you add [`Self::create`], [`Self::create_new`] or
    /// [`Self::create_empty`].
    pub const fn read_write() -> Self {
        Self::new(Access::ReadWrite)
    }

    /// Creates the file if it is missing.
    pub const fn create(self) -> Self {
        Self { creation: Creation::IfMissing, ..self }
    }

    /// Creates the file. If it already exists, opening fails with [`AlreadyExists`](io::ErrorKind::AlreadyExists).
    pub const fn create_new(self) -> Self {
        Self { creation: Creation::New, ..self }
    }

    /// Creates the file, or truncates an existing one to zero length.
    pub const fn create_empty(self) -> Self {
        Self { creation: Creation::Empty, ..self }
    }

    /// Bypasses the page cache. Buffers, offsets and lengths must then satisfy [`File::alignment`].
    pub const fn direct(self) -> Self {
        Self { direct: true, ..self }
    }

    /// Declares that the file is written only with [`File::write_all_and_sync`], and that each such call needs to make
    /// only its own bytes durable. uring-rt then opens it with `O_DSYNC`, so that the call is one operation on file
    /// systems that are known to honour that flag. Other providers may ignore this.
    pub const fn synchronous(self) -> Self {
        Self { synchronous: true, ..self }
    }

    /// Appends each write to the end of the file, and ignores the write's offset. Several processes can append to one
    /// file, such as a log of lines, without overwriting each other. Reads still use their offsets. To keep the order
    /// of two writes, await the first before you start the second.
    ///
    /// Cannot be combined with [`Self::direct`].
    pub const fn append(self) -> Self {
        Self { append: true, ..self }
    }

    /// Sets the Unix permissions of a file that is created. Default: `0o666`. The process's umask is subtracted. An
    /// existing file keeps its permissions. Implementations without permissions ignore this.
    ///
    /// ```
    /// # use samestep_provider_traits::OpenOptions;
    /// let for_the_owner_only = OpenOptions::read_write().create_new().mode(0o600);
    /// assert_eq!(for_the_owner_only.mode_bits(), 0o600);
    /// ```
    pub const fn mode(self, mode: u32) -> Self {
        Self { mode: mode & 0o7777, ..self }
    }

    /// The access mode.
    pub const fn access(self) -> Access {
        self.access
    }

    /// Whether the file may or must be created.
    pub const fn creation(self) -> Creation {
        self.creation
    }

    /// Whether I/O bypasses the page cache.
    pub const fn is_direct(self) -> bool {
        self.direct
    }

    /// Whether [`Self::synchronous`] is set.
    pub const fn is_synchronous(self) -> bool {
        self.synchronous
    }

    /// Whether each write is appended to the end.
    pub const fn is_append(self) -> bool {
        self.append
    }

    /// The permissions of a created file, before the umask.
    pub const fn mode_bits(self) -> u32 {
        self.mode
    }
}

/// The access mode of an open file. This enum is exhaustive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Access {
    /// Reads only. Writes fail with [`PermissionDenied`](io::ErrorKind::PermissionDenied).
    Read,
    /// Reads and writes.
    ReadWrite,
}

/// Whether opening a file may create it. This enum is exhaustive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Creation {
    /// The file is not created. If it is missing, opening fails with [`NotFound`](io::ErrorKind::NotFound).
    Never,
    /// The file is created if it is missing.
    IfMissing,
    /// The file is created. If it exists, opening fails with [`AlreadyExists`](io::ErrorKind::AlreadyExists).
    New,
    /// The file is created if it is missing, otherwise truncated to zero length.
    Empty,
}

/// The alignment of a file's I/O. Each value is a power of two and at least 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Alignment {
    /// Alignment of a buffer's address in memory.
    pub memory_bytes: usize,
    /// Alignment of an operation's offset and length.
    pub offset_bytes: u64,
}

impl Alignment {
    /// No constraint, as for I/O through the page cache.
    pub const NONE: Self = Self { memory_bytes: 1, offset_bytes: 1 };
}

/// Space on a device, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Space {
    /// The size of the device.
    pub total: u64,
    /// The bytes that this process may still use.
    pub available: u64,
}

impl Space {
    /// `available` out of `total` bytes.
    pub const fn new(total: u64, available: u64) -> Self {
        Self { total, available }
    }
}

/// Checks that `path` does not leave the root to which it is relative, and returns it without its `.` components.
///
/// # Errors
///
/// [`InvalidInput`](io::ErrorKind::InvalidInput) if `path` is absolute or contains `..`.
pub fn relative_path(path: &Path) -> io::Result<PathBuf> {
    let mut relative = PathBuf::new();
    for component in path.components() {
        match component {
            Component::Normal(name) => relative.push(name),
            Component::CurDir => {}
            Component::ParentDir | Component::RootDir | Component::Prefix(_) => {
                let message = format!(
                    "path {} must be relative and without \"..\", to stay in the provider's root",
                    path.display()
                );
                return Err(io::Error::new(io::ErrorKind::InvalidInput, message));
            }
        }
    }
    Ok(relative)
}

async fn exists(storage: &impl StorageProvider, path: &Path) -> io::Result<bool> {
    match storage.metadata(path).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        found => found.map(|_| true),
    }
}

fn unsupported<S: StorageProvider, T>(
    storage: &S,
    method: &str,
    path: &Path,
) -> impl Future<Output = io::Result<T>> + use<S, T> {
    let storage = storage.clone();
    let error = not_implemented(method, path);
    async move {
        spend_budget(|cx| storage.poll_budget(cx)).await;
        Err(error)
    }
}

fn not_implemented(method: &str, path: &Path) -> io::Error {
    let message = format!("{}: this storage provider does not implement {method}", path.display());
    io::Error::new(io::ErrorKind::Unsupported, message)
}

/// An operation that only a simulated disk has.
type Simulated<T> = std::pin::Pin<Box<dyn Future<Output = io::Result<T>>>>;
