//! The directory that contains a provider's files, held by a descriptor.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::{Duration, SystemTime};

use rustix::fs::{AtFlags, Dir, Mode, OFlags, RawMode, Stat};
use rustix::io::retry_on_intr;
use samestep_provider_traits::{DirEntry, FileKind, Metadata};

/// A directory that is opened at its first use. From then on it stays the same directory, even if its path is renamed
/// or the process changes its working directory.
#[derive(Debug)]
pub(super) struct Root {
    path: PathBuf,
    dir: OnceLock<OwnedFd>,
}

impl Root {
    pub(super) fn new(path: PathBuf) -> Self {
        // A relative path refers to the current working directory, which may change before the first use.
        let path = std::path::absolute(&path).unwrap_or(path);
        Self { path, dir: OnceLock::new() }
    }

    fn dir(&self) -> io::Result<BorrowedFd<'_>> {
        if let Some(dir) = self.dir.get() {
            return Ok(dir.as_fd());
        }
        let flags = SEARCH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let opened = retry_on_intr(|| rustix::fs::open(&self.path, flags, Mode::empty()))?;
        Ok(self.dir.get_or_init(|| opened).as_fd())
    }

    /// Opens the file or directory at `path`.
    pub(super) fn open(&self, path: &Path, flags: OFlags) -> io::Result<File> {
        self.open_with_mode(path, flags, NEW_FILE_MODE)
    }

    /// The same as [`Self::open`]. A created file gets these permissions, minus the umask.
    pub(super) fn open_with_mode(&self, path: &Path, flags: OFlags, mode: Mode) -> io::Result<File> {
        let dir = self.dir()?;
        let open = || rustix::fs::openat(dir, named(path), flags | OFlags::CLOEXEC, mode);
        Ok(retry_on_intr(open)?.into())
    }

    /// Creates a directory and its parents, including the root.
    pub(super) fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        let dir = match self.dir() {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                std::fs::create_dir_all(&self.path)?;
                self.dir()?
            }
            dir => dir?,
        };
        let above = path.ancestors().filter(|path| !path.as_os_str().is_empty());
        for path in above.collect::<Vec<_>>().into_iter().rev() {
            match retry_on_intr(|| rustix::fs::mkdirat(dir, path, NEW_DIR_MODE)) {
                Ok(()) => {}
                Err(_) if self.metadata(path).is_ok_and(|it| it.kind == FileKind::Directory) => {}
                Err(errno) => return Err(errno.into()),
            }
        }
        Ok(())
    }

    /// Creates one directory with the permissions `mode`, minus the umask.
    pub(super) fn create_dir(&self, path: &Path, mode: u32) -> io::Result<()> {
        #[allow(
            clippy::cast_possible_truncation,
            reason = "on macOS the type has 16 bits, and a mode has 12"
        )]
        let mode = Mode::from_raw_mode((mode & 0o7777) as RawMode);
        let dir = self.dir()?;
        Ok(retry_on_intr(|| rustix::fs::mkdirat(dir, named(path), mode))?)
    }

    pub(super) fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let dir = self.dir()?;
        Ok(retry_on_intr(|| rustix::fs::renameat(dir, named(from), dir, named(to)))?)
    }

    /// Removes a file.
    pub(super) fn remove(&self, path: &Path) -> io::Result<()> {
        let dir = self.dir()?;
        Ok(retry_on_intr(|| rustix::fs::unlinkat(dir, named(path), AtFlags::empty()))?)
    }

    /// Removes an empty directory.
    pub(super) fn remove_dir(&self, path: &Path) -> io::Result<()> {
        let dir = self.dir()?;
        Ok(retry_on_intr(|| rustix::fs::unlinkat(dir, named(path), AtFlags::REMOVEDIR))?)
    }

    /// The entries of a directory, in the order of their names' bytes.
    pub(super) fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        let dir = self.open(path, OFlags::RDONLY | OFlags::DIRECTORY)?;
        let mut entries = Vec::new();
        for entry in Dir::read_from(&dir)? {
            let entry = entry?;
            let name = entry.file_name();
            if [c".", c".."].contains(&name) {
                continue;
            }
            // Some file systems do not report the type here.
            let kind = match entry.file_type() {
                rustix::fs::FileType::Unknown => {
                    metadata_of(&rustix::fs::statat(&dir, name, AtFlags::SYMLINK_NOFOLLOW)?).kind
                }
                kind => kind_of(kind),
            };
            entries.push(DirEntry { name: OsString::from_vec(name.to_bytes().to_vec()), kind });
        }
        // `OsString` does not document that it orders by bytes.
        entries.sort_unstable_by(|one, other| one.name.as_encoded_bytes().cmp(other.name.as_encoded_bytes()));
        Ok(entries)
    }

    pub(super) fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        let dir = self.dir()?;
        let stat = retry_on_intr(|| rustix::fs::statat(dir, named(path), AtFlags::empty()))?;
        Ok(metadata_of(&stat))
    }

    /// The kind, length and id from the kernel's caches, or `None` if that fails. The times are not requested: Linux would
    /// then update them at the next write, which slows the next sync by a third.
    pub(super) fn look_up(&self, path: &Path) -> Option<Metadata> {
        #[cfg(target_os = "linux")]
        {
            use rustix::fs::{FileType, StatxFlags, statx};
            let wanted = StatxFlags::TYPE | StatxFlags::SIZE | StatxFlags::INO;
            if let Ok(stat) = statx(self.dir.get()?, named(path), AtFlags::STATX_DONT_SYNC, wanted) {
                let mut metadata =
                    Metadata::new(kind_of(FileType::from_raw_mode(stat.stx_mode.into())), stat.stx_size);
                metadata.id = Some(stat.stx_ino);
                return Some(metadata);
            }
        }
        #[cfg(not(target_os = "linux"))]
        let _ = (self, path);
        None
    }

    /// Total and free bytes of the file system.
    pub(super) fn space(&self) -> io::Result<(u64, u64)> {
        let dir = self.dir()?;
        let found = retry_on_intr(|| rustix::fs::fstatvfs(dir))?;
        let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
        Ok((bytes(found.f_blocks), bytes(found.f_bavail)))
    }

    /// Opens a file by `open`, which adds direct I/O to the given flags. Creates the file if `flags` say so. If the
    /// file system has no direct I/O, no file is created or truncated.
    pub(super) fn open_direct<T>(
        &self,
        path: &Path,
        flags: OFlags,
        open: impl Fn(OFlags) -> io::Result<T>,
    ) -> io::Result<T> {
        let creates = OFlags::CREATE | OFlags::EXCL;
        let existing = flags - creates - OFlags::TRUNC;
        if !flags.contains(OFlags::CREATE) {
            return open(flags);
        }
        match open(existing | creates) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists && !flags.contains(OFlags::EXCL) => {}
            Err(error) if error.kind() == ErrorKind::Unsupported => {
                // The kernel creates the file before it checks whether direct I/O is possible.
                if self.metadata(path).is_ok_and(|found| found == Metadata::new(FileKind::File, 0)) {
                    self.remove(path)?;
                }
                return Err(error);
            }
            outcome => return outcome,
        }
        let opened = open(existing)?;
        if flags.contains(OFlags::TRUNC) { open(flags) } else { Ok(opened) }
    }
}

/// The root itself is `.`.
fn named(path: &Path) -> &Path {
    if path.as_os_str().is_empty() { Path::new(".") } else { path }
}

pub(super) fn metadata_of(stat: &Stat) -> Metadata {
    let kind = kind_of(rustix::fs::FileType::from_raw_mode(stat.st_mode));
    let mut metadata = Metadata::new(kind, u64::try_from(stat.st_size).unwrap_or(0));
    metadata.modified = time_of(stat.st_mtime, stat.st_mtime_nsec);
    metadata.accessed = time_of(stat.st_atime, stat.st_atime_nsec);
    metadata.mode = Some(permissions_of(stat.st_mode));
    metadata.id = Some(stat.st_ino);
    metadata.allocated = u64::try_from(i128::from(stat.st_blocks) * 512).ok();
    metadata
}

/// The time that is `seconds` and `nanos` after 1970. The type of `nanos` depends on the platform.
fn time_of(seconds: i64, nanos: impl TryInto<u32>) -> Option<SystemTime> {
    let whole = Duration::from_secs(seconds.unsigned_abs());
    let time_of_second = if seconds < 0 {
        SystemTime::UNIX_EPOCH.checked_sub(whole)
    } else {
        SystemTime::UNIX_EPOCH.checked_add(whole)
    };
    let nanos: u32 = nanos.try_into().ok()?;
    time_of_second?.checked_add(Duration::from_nanos(nanos.into()))
}

/// The lower 12 bits of a mode, whose type depends on the platform.
fn permissions_of(mode: impl Into<u32>) -> u32 {
    let mode: u32 = mode.into();
    mode & 0o7777
}

fn kind_of(kind: rustix::fs::FileType) -> FileKind {
    match kind {
        rustix::fs::FileType::RegularFile => FileKind::File,
        rustix::fs::FileType::Directory => FileKind::Directory,
        _ => FileKind::Other,
    }
}

/// Opens a directory that may be searched, even if it may not be listed.
#[cfg(any(target_os = "linux", target_os = "android"))]
const SEARCH: OFlags = OFlags::PATH;
#[cfg(not(any(target_os = "linux", target_os = "android")))]
const SEARCH: OFlags = OFlags::RDONLY;

/// Before the umask.
const NEW_FILE_MODE: Mode = Mode::from_raw_mode(0o666);
const NEW_DIR_MODE: Mode = Mode::from_raw_mode(0o777);

#[cfg(test)]
mod tests {
    use std::fs;
    use std::io;
    use std::path::Path;

    use rustix::fs::OFlags;

    use super::Root;

    /// A file system without direct I/O: it creates the file first and then fails.
    fn refuse(root: &Root, flags: OFlags) -> io::ErrorKind {
        let path = Path::new("f");
        let open = |flags| root.open(path, flags).and_then(|_| Err(io::ErrorKind::Unsupported.into()));
        root.open_direct::<()>(path, flags, open).unwrap_err().kind()
    }

    #[test]
    fn refused_direct_open_neither_creates_nor_truncates() {
        let dir = tempfile::tempdir().unwrap();
        let root = Root::new(dir.path().to_owned());
        let (create, new) = (OFlags::CREATE, OFlags::CREATE | OFlags::EXCL);
        for access in [OFlags::RDWR, OFlags::RDONLY] {
            for flags in [create, new, create | OFlags::TRUNC] {
                assert_eq!(refuse(&root, access | flags), io::ErrorKind::Unsupported);
                assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0, "{flags:?}");
            }
            fs::write(dir.path().join("f"), b"kept").unwrap();
            for flags in [OFlags::empty(), create, create | OFlags::TRUNC] {
                assert_eq!(refuse(&root, access | flags), io::ErrorKind::Unsupported);
                assert_eq!(fs::read(dir.path().join("f")).unwrap(), b"kept", "{flags:?}");
            }
            assert_eq!(refuse(&root, access | new), io::ErrorKind::AlreadyExists);
            fs::remove_file(dir.path().join("f")).unwrap();
        }
    }
}
