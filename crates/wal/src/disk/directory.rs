//! A directory that is held by its descriptor. It stays the same directory even if its path is renamed or the process
//! changes its working directory.

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustix::fs::{Access, AtFlags, Dir, Mode, OFlags};
use rustix::io::Errno;
use rustix::process::{getegid, geteuid, getgid, getuid};
use samestep_provider_traits::Space;

use crate::disk::fcntl;
use crate::disk::owner::OwnerProcess;

/// An open directory. Clones share the descriptor.
#[derive(Clone, Debug)]
pub(crate) struct Directory(Arc<File>);

impl Directory {
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let path = if path.as_os_str().is_empty() { Path::new(".") } else { path };
        Ok(Self(Arc::new(File::from(retry(|| rustix::fs::open(path, flags, Mode::empty()))?))))
    }

    /// Opens an existing file for reading, and for writing if `writes` is set.
    ///
    /// The target of a dangling link may be on a disk that is not mounted, so its error is not `NotFound`.
    pub(crate) fn open_file(&self, name: &str, writes: bool) -> io::Result<File> {
        self.open_with(name, if writes { OFlags::RDWR } else { OFlags::RDONLY }).map_err(|error| {
            match rustix::fs::readlinkat(&*self.0, name, Vec::new()) {
                Ok(target) if error.kind() == io::ErrorKind::NotFound => io::Error::other(format!(
                    "the link {name} to {} cannot be followed: mount its disk, or correct the link",
                    target.to_string_lossy()
                )),
                _ => error,
            }
        })
    }

    /// Opens an existing file for writes that bypass the page cache. If `syncs`, they return only when they are durable.
    pub(crate) fn open_direct(&self, name: &str, syncs: bool) -> io::Result<File> {
        // `OFlags::DSYNC` has the bits of `O_SYNC` in some backends of rustix, which would also sync the file's times.
        #[cfg(all(target_os = "linux", any(target_arch = "x86_64", target_arch = "aarch64")))]
        return self.open_with(
            name,
            OFlags::RDWR | OFlags::DIRECT | OFlags::from_bits_retain(u32::from(syncs) << 12),
        );
        #[cfg(not(all(target_os = "linux", any(target_arch = "x86_64", target_arch = "aarch64"))))]
        {
            let _ = (self, name, syncs);
            Err(io::ErrorKind::Unsupported.into())
        }
    }

    pub(crate) fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        Ok(retry(|| rustix::fs::renameat(&*self.0, from, &*self.0, to))?)
    }

    /// Fails with `NotFound` if the directory has no entry `name`.
    pub(crate) fn check_exists(&self, name: &str) -> io::Result<()> {
        match rustix::fs::accessat(&*self.0, name, Access::EXISTS, AtFlags::empty()) {
            Err(Errno::NOENT) => Err(io::ErrorKind::NotFound.into()),
            _ => Ok(()),
        }
    }

    /// Opens a file, or creates it.
    pub(crate) fn open_or_create(&self, name: &str) -> io::Result<File> {
        self.open_with(name, OFlags::RDWR | OFlags::CREATE)
    }

    /// Creates a file. Fails if it exists.
    pub(crate) fn create_new(&self, name: &str) -> io::Result<File> {
        self.open_with(name, OFlags::RDWR | OFlags::CREATE | OFlags::EXCL)
    }

    fn open_with(&self, name: &str, flags: OFlags) -> io::Result<File> {
        let mode = Mode::from_raw_mode(0o666);
        Ok(File::from(retry(|| rustix::fs::openat(&*self.0, name, flags | OFlags::CLOEXEC, mode))?))
    }

    pub(crate) fn remove(&self, name: &str) -> io::Result<()> {
        Ok(retry(|| rustix::fs::unlinkat(&*self.0, name, AtFlags::empty()))?)
    }

    /// The names in the directory, in any order.
    pub(crate) fn names(&self) -> io::Result<Vec<String>> {
        let entries = Dir::read_from(&*self.0)?;
        let names = entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
        names.filter(|name| !matches!(name.as_deref(), Ok("." | ".."))).collect()
    }

    /// Makes the names in the directory durable, if the file system supports that.
    pub(crate) fn sync(&self) -> io::Result<()> {
        super::ignore_unsupported_fsync(self.0.sync_all())
    }

    /// The space on the directory's file system.
    pub(crate) fn space(&self) -> io::Result<Space> {
        let found = rustix::fs::fstatvfs(&*self.0)?;
        let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
        Ok(Space::new(bytes(found.f_blocks), bytes(found.f_bavail)))
    }

    /// The parent directory.
    pub(crate) fn parent(&self) -> io::Result<Self> {
        self.reopen("..")
    }

    fn reopen(&self, path: &str) -> io::Result<Self> {
        Ok(Self(Arc::new(self.open_with(path, OFlags::RDONLY | OFlags::DIRECTORY)?)))
    }

    /// Fails if this process may not create files here.
    pub(crate) fn check_writable(&self) -> io::Result<()> {
        let access = |flags| rustix::fs::accessat(&*self.0, ".", Access::WRITE_OK, flags);
        let answer = match access(AtFlags::EACCESS) {
            // A seccomp filter may deny `faccessat2`. The older call answers only for the real user.
            Err(Errno::PERM | Errno::NOSYS) if (getuid(), getgid()) == (geteuid(), getegid()) => {
                access(AtFlags::empty())
            }
            answer => answer,
        };
        match answer {
            Err(Errno::ACCESS) => Err(io::Error::new(
                io::ErrorKind::PermissionDenied,
                "this user may not create files in the log's directory: change the owner or the mode of the directory",
            )),
            Err(Errno::ROFS) => Err(io::ErrorKind::ReadOnlyFilesystem.into()),
            // Without an answer, the first write reports the problem.
            _ => Ok(()),
        }
    }
}

impl AsFd for Directory {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// An exclusive lock on a log. It locks the file `LOCK`, and also the directory, which is not removed by mistake.
///
/// Dropping it unlocks explicitly, instead of only closing the descriptors. If this program starts another process at
/// the same time, that process holds copies of them until its `exec`.
#[derive(Debug)]
pub(crate) struct DirectoryLock {
    file: File,
    directory: Option<File>,
    owner: OwnerProcess,
}

impl DirectoryLock {
    /// Locks the directory. If it is locked, fails at once with [`io::ErrorKind::WouldBlock`]. Otherwise, waits for the
    /// writes that a log on a storage provider has left in flight. The writes of this driver end before its lock does.
    pub(crate) fn take(directory: &Directory, name: &str) -> io::Result<Self> {
        let file = directory.open_or_create(name)?;
        take(&file)?;
        let mut lock = Self { file, directory: None, owner: OwnerProcess::current() };
        // Use a separate descriptor, because readers share the other one.
        let own = directory.open_with(".", OFlags::RDONLY | OFlags::DIRECTORY)?;
        match take(&own) {
            Ok(()) => lock.directory = Some(own),
            Err(error) if is_contended(&error) => return Err(error),
            // Some network file systems cannot lock directories. There, only `LOCK` protects the log.
            Err(_) => {}
        }
        Ok(lock)
    }
}

impl Drop for DirectoryLock {
    fn drop(&mut self) {
        if !self.owner.is_current() {
            return;
        }
        for file in [Some(&self.file), self.directory.as_ref()].into_iter().flatten() {
            // Closing the last descriptor also unlocks, so a failure here has little effect.
            let _unlocked = file.unlock();
        }
    }
}

/// Creates a directory that only its owner may use. Fails if it exists.
pub(crate) fn create_private(path: &Path) -> io::Result<()> {
    DirBuilder::new().mode(PRIVATE_MODE).create(path)
}

/// Like [`create_private`], but creates missing parents with the default mode. An existing directory keeps its mode.
pub(crate) fn create_private_with_parents(path: &Path) -> io::Result<()> {
    // `mkdir` refuses a path that ends with "/.".
    let path: PathBuf = path.components().collect();
    if let Some(parent) = path.parent() {
        fs::create_dir_all(parent)?;
    }
    match create_private(&path) {
        Err(_) if path.as_os_str().is_empty() || path.is_dir() => Ok(()),
        outcome => outcome,
    }
}

/// Whether a process has the log in `dir` open.
///
/// Returns `false` if `dir` does not exist. Nothing on the disk changes.
///
/// To find out, this takes the log's lock for a moment, if it is free. If another process opens the log at exactly that
/// moment, that open fails with [`OpenError::Locked`](crate::OpenError::Locked).
pub fn is_in_use(dir: &Path) -> io::Result<bool> {
    let name = crate::op::FileName::Lock.to_string();
    let directory = match File::open(dir) {
        Ok(directory) => Some(directory),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        // The directory may be searchable but not readable.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => None,
        Err(error) => return Err(error),
    };
    let file = match File::open(dir.join(name)) {
        Ok(file) => Some(file),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => return Err(error),
    };
    for (file, must_lock) in [(file.as_ref(), true), (directory.as_ref(), false)] {
        let Some(file) = file else { continue };
        match file.try_lock_shared() {
            Ok(()) => file.unlock()?,
            Err(TryLockError::WouldBlock) => return Ok(true),
            Err(TryLockError::Error(error)) if must_lock => return Err(error),
            Err(TryLockError::Error(_)) => {}
        }
    }
    Ok(false)
}

fn take(file: &File) -> io::Result<()> {
    match file.try_lock() {
        Ok(()) => wait_while(|| fcntl::is_fenced(file), FENCE_TIMEOUT),
        Err(TryLockError::WouldBlock) => Err(io::ErrorKind::WouldBlock.into()),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

/// Fails with [`io::ErrorKind::TimedOut`] if `is_waiting` is still true after `timeout`.
#[expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "a wait in the kernel would have no time limit"
)]
fn wait_while(is_waiting: impl Fn() -> bool, timeout: Duration) -> io::Result<()> {
    let began = std::time::Instant::now();
    while is_waiting() {
        if began.elapsed() >= timeout {
            return Err(io::ErrorKind::TimedOut.into());
        }
        std::thread::sleep(Duration::from_millis(2));
    }
    Ok(())
}

/// Whether a lock was refused because of its present or former holder.
pub(super) fn is_contended(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut)
}

/// Repeats a call that a signal interrupted.
fn retry<T>(mut call: impl FnMut() -> rustix::io::Result<T>) -> rustix::io::Result<T> {
    loop {
        match call() {
            Err(Errno::INTR) => {}
            outcome => return outcome,
        }
    }
}

/// A directory that is opened at its first use, and stays open.
#[derive(Clone, Debug)]
pub(crate) struct LazyDirectory {
    path: PathBuf,
    directory: Option<Directory>,
}

impl LazyDirectory {
    pub(crate) fn new(path: PathBuf) -> Self {
        Self { path, directory: None }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn get(&mut self) -> io::Result<&Directory> {
        if self.directory.is_none() {
            self.directory = Some(Directory::open(&self.path)?);
        }
        self.directory.as_ref().ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

/// The mode of a new directory for records.
pub(super) const PRIVATE_MODE: u32 = 0o700;
/// How long an open waits for the writes of a former log.
const FENCE_TIMEOUT: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a test may panic")]

    use super::{Directory, DirectoryLock, is_in_use};

    /// `/proc` does not support a sync for directories, like some network file systems.
    #[test]
    #[cfg(target_os = "linux")]
    fn unsupported_directory_fsync_is_ignored() {
        let directory = Directory::open("/proc".as_ref()).unwrap();
        assert!(directory.0.sync_all().is_err());
        directory.sync().unwrap();
    }

    #[test]
    fn a_fence_that_stays_is_a_timeout() {
        let error = super::wait_while(|| true, std::time::Duration::from_millis(3)).unwrap_err();
        assert_eq!(error.kind(), std::io::ErrorKind::TimedOut);
    }

    /// A process that is being started holds copies of all descriptors. They must not keep a log locked.
    #[test]
    fn copies_of_descriptors_do_not_keep_the_lock() {
        let dir = tempfile::tempdir().unwrap();
        let directory = Directory::open(dir.path()).unwrap();
        let lock = DirectoryLock::take(&directory, "LOCK").unwrap();
        let _copies = (lock.file.try_clone().unwrap(), lock.directory.as_ref().unwrap().try_clone().unwrap());
        assert!(is_in_use(dir.path()).unwrap());
        drop(lock);
        assert!(!is_in_use(dir.path()).unwrap());
        DirectoryLock::take(&directory, "LOCK").unwrap();
    }
}
