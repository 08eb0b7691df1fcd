//! The files and the descriptors of one sequence.

use std::collections::BTreeMap;
use std::ffi::{CStr, CString};
use std::fmt::Write;
use std::fs::{self, File, Permissions};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use std::{env, io};

use rustix::fs::{FileType, Stat};

use super::step::{At, SLOTS, Slot, Start, Step};
use crate::conformance::is_simulated;
use crate::raw::{call, fd};

pub(super) struct Sandbox {
    pub(super) slots: [Option<OwnedFd>; SLOTS],
    pub(super) work: PathBuf,
    /// `outer` and `inner`, with their identities.
    fences: [(File, Identity); 2],
    home: File,
}

/// The numbers of a device and of an inode.
type Identity = (u64, u64);

/// Creates the initial files, apart from those that a root directory cannot have.
pub(super) fn fill(outer: &Path) {
    let work = outer.join("inner/work");
    for name in ["dir/dir", "empty"] {
        fs::create_dir_all(work.join(name)).unwrap();
    }
    for (name, bytes) in [("file", &b"0123456789"[..]), ("dir/file", &[b'x'; 5000])] {
        fs::write(work.join(name), bytes).unwrap();
    }
    let links =
        [("to-file", "file"), ("to-dir", "dir"), ("to-new", "new"), ("loop", "loop"), ("dir/up", "../file")];
    for (name, target) in links {
        symlink(target, work.join(name)).unwrap();
    }
    for (name, mode) in [
        ("file", 0o644),
        ("dir/file", 0o644),
        ("dir/dir", 0o755),
        ("dir", 0o755),
        ("empty", 0o755),
        ("", 0o755),
    ] {
        let file = File::open(work.join(name)).unwrap();
        file.set_permissions(Permissions::from_mode(mode)).unwrap();
        file.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(50)).unwrap();
    }
}

impl Sandbox {
    pub(super) fn enter(outer: &Path) -> Self {
        if !is_simulated() {
            // Without capabilities, permissions apply to root too.
            call!(SYS_capset, &[0x2008_0522_u32, 0], &[0_u32; 6]).unwrap();
        }
        call!(SYS_umask, 0o022).unwrap();
        let work = outer.join("inner/work");
        env::set_current_dir(&work).unwrap();
        call!(SYS_mknod, c"fifo", libc::S_IFIFO | 0o644).unwrap();
        call!(SYS_mknod, c"socket", libc::S_IFSOCK | 0o644).unwrap();
        fs::hard_link("file", "twin").unwrap();
        let fences = ["../..", ".."].map(|path| File::open(path).unwrap()).map(|fence| {
            let identity = identity(&rustix::fs::fstat(&fence).unwrap());
            (fence, identity)
        });
        let sandbox = Self { slots: Default::default(), work, fences, home: File::open(".").unwrap() };
        sandbox.set_mode_of_fences(0o500);
        sandbox
    }

    pub(super) fn perform(&mut self, step: &Step) -> String {
        let result = self.call(step);
        match step {
            Step::ChangeMode(..) => self.set_mode_of_fences(0o500),
            Step::Open(slot, ..) => {
                self.slots[*slot] =
                    self.slots[*slot].take().filter(|file| self.is_inside(rustix::fs::fstat(file)));
            }
            Step::ChangeDirectory(_) if result.is_ok() && !self.is_inside(rustix::fs::stat(".")) => {
                // The mode of `work` may forbid the return.
                self.home.set_permissions(Permissions::from_mode(0o755)).unwrap();
                rustix::process::fchdir(&self.home).unwrap();
            }
            _ => {}
        }
        result.unwrap_or_else(|error| error_name(&error))
    }

    /// Describes all files, and makes them removable.
    pub(super) fn leave(mut self) -> String {
        self.set_mode_of_fences(0o700);
        self.slots = Default::default();
        let mut text = String::new();
        describe_tree(&self.work, "", &mut BTreeMap::new(), &mut text);
        text
    }

    /// The descriptor in a slot, or an invalid one.
    pub(super) fn fd(&self, slot: Slot) -> i32 {
        self.slots[slot].as_ref().map_or(UNUSED, fd)
    }

    /// The two arguments of a call such as openat(2).
    pub(super) fn at(&self, At(start, text): &At) -> (i32, CString) {
        let join = |start: String| if text.is_empty() { start } else { format!("{start}/{text}") };
        let (directory, text) = match *start {
            Start::WorkingDirectory => (libc::AT_FDCWD, text.clone()),
            Start::Descriptor(slot) => (self.fd(slot), text.clone()),
            // With the slash, no call can remove or rename `work`.
            Start::Absolute => (libc::AT_FDCWD, format!("{}/./{text}", self.work.display())),
            Start::Proc(slot) => (libc::AT_FDCWD, join(format!("/proc/self/fd/{}", self.fd(slot)))),
        };
        (directory, CString::new(text).unwrap())
    }

    /// A path without the part that differs between the two sides.
    pub(super) fn relative(&self, path: &[u8]) -> String {
        let path = String::from_utf8_lossy(path);
        match path.strip_prefix(self.work.to_str().unwrap()) {
            // The name of a file of `O_TMPFILE` has its inode number.
            Some(rest) if rest.contains('#') => "unnamed".to_owned(),
            Some(rest) => format!("work{rest}"),
            None if path.starts_with("pipe:") => "pipe".to_owned(),
            None => path.into_owned(),
        }
    }

    /// The status of a file, and the descriptors that have the same file.
    pub(super) fn describe(&self, stat: &Stat) -> String {
        if self.fences.iter().any(|(_, fence)| *fence == identity(stat)) {
            return "fence".to_owned();
        }
        let is_same = |file: &OwnedFd| identity(&rustix::fs::fstat(file).unwrap()) == identity(stat);
        let same: Vec<_> =
            (0..SLOTS).filter(|slot| self.slots[*slot].as_ref().is_some_and(is_same)).collect();
        format!("{} in {same:?}", describe(stat))
    }

    fn is_inside(&self, stat: rustix::io::Result<Stat>) -> bool {
        stat.is_ok_and(|stat| self.fences.iter().all(|(_, fence)| *fence != identity(&stat)))
    }

    fn set_mode_of_fences(&self, mode: u32) {
        for (fence, _) in &self.fences {
            fence.set_permissions(Permissions::from_mode(mode)).unwrap();
        }
    }
}

/// Leaves out the facts that differ between file systems, such as the length and the links of a directory.
fn describe(stat: &Stat) -> String {
    let kind = FileType::from_raw_mode(stat.st_mode);
    let mut text = format!("{kind:?} {:o}", stat.st_mode & 0o7777);
    if kind != FileType::Directory {
        write!(text, " links={} size={}", stat.st_nlink, stat.st_size).unwrap();
    }
    // The steps set times near 1970. The time of a pipe follows its writes only in some kernels.
    let is_removed_directory = kind == FileType::Directory && stat.st_nlink == 0;
    if kind != FileType::Fifo && !is_removed_directory && stat.st_mtime < 100 {
        write!(text, " time={}.{}", stat.st_mtime, stat.st_mtime_nsec).unwrap();
    }
    text
}

/// `names` has the first name of each file.
fn describe_tree(path: &Path, name: &str, names: &mut BTreeMap<Identity, String>, text: &mut String) {
    let stat = rustix::fs::lstat(path).unwrap();
    if let Some(first) = names.get(&identity(&stat)) {
        return write!(text, "{name}: as {first}, ").unwrap();
    }
    names.insert(identity(&stat), name.to_owned());
    write!(text, "{name}: {}", describe(&stat)).unwrap();
    let kind = FileType::from_raw_mode(stat.st_mode);
    if matches!(kind, FileType::Directory | FileType::RegularFile) && stat.st_mode & 0o600 != 0o600
        || kind == FileType::Directory && stat.st_mode & 0o100 == 0
    {
        fs::set_permissions(path, Permissions::from_mode(0o700)).unwrap();
    }
    match kind {
        FileType::RegularFile => write!(text, " {}, ", digest(&fs::read(path).unwrap())).unwrap(),
        FileType::Symlink => write!(text, " {}, ", path.read_link().unwrap().display()).unwrap(),
        _ => text.push_str(", "),
    }
    if kind == FileType::Directory {
        let mut entries: Vec<_> = path.read_dir().unwrap().map(|entry| entry.unwrap().file_name()).collect();
        entries.sort();
        for entry in entries {
            describe_tree(&path.join(&entry), &format!("{name}/{}", entry.display()), names, text);
        }
    }
}

pub(super) fn digest(bytes: &[u8]) -> String {
    if bytes.len() <= 12 {
        return format!("\"{}\"", bytes.escape_ascii());
    }
    let mut hasher = DefaultHasher::new();
    bytes.hash(&mut hasher);
    format!("{} bytes #{:04x}", bytes.len(), hasher.finish() >> 48)
}

pub(super) fn read_link(directory: i32, path: &CStr) -> io::Result<Vec<u8>> {
    let mut buffer = [0_u8; 1024];
    let count = call!(SYS_readlinkat, directory, path, &mut buffer, 1024)?;
    Ok(buffer[..count.try_into().unwrap()].to_vec())
}

fn identity(stat: &Stat) -> Identity {
    (stat.st_dev, stat.st_ino)
}

fn error_name(error: &io::Error) -> String {
    macro_rules! names {
        ($($name:ident)*) => {
            match error.raw_os_error() {
                $(Some(libc::$name) => stringify!($name).to_owned(),)*
                _ => format!("ERROR {error}"),
            }
        };
    }
    names!(EACCES EAGAIN EBADF EBUSY EEXIST EINVAL EISDIR ELOOP ENAMETOOLONG ENODEV ENOENT ENOSYS ENOTDIR ENOTEMPTY ENOTTY ENXIO EOPNOTSUPP EOVERFLOW EPERM EPIPE EROFS ESPIPE EXDEV)
}

/// No descriptor has this number.
const UNUSED: i32 = 999;
