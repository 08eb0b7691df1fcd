//! Writes the files of simulated disks to a directory of the machine.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Seek, SeekFrom, Write};
use std::path::{Component, Path, PathBuf};

use crate::disk::{ImageEntry, ImageKind, Loss};
use crate::report::words::{file_names, printable};
use crate::run::request::Outcome;

/// The disk of one node.
#[derive(Debug)]
pub struct ExportedDisk {
    /// The name of the node, as one safe component of a path. No other disk has it.
    pub name: String,
    /// Each directory comes before its children.
    pub entries: Vec<ImageEntry>,
    /// The changes by all power cuts so far, in order.
    pub losses: Vec<Loss>,
}

/// The entries that differ from their originals after an export.
#[derive(Debug, Default)]
pub struct Shortfalls {
    /// Each has a path and a reason.
    pub problems: Vec<String>,
    /// The paths that this user could not give to their user and group.
    pub unowned: Vec<(PathBuf, (u32, u32))>,
}

/// Creates `directory` for this user alone, if it is missing.
///
/// # Errors
///
/// If it cannot be created or read, or if it is not empty.
pub fn prepare_export(directory: &Path) -> io::Result<()> {
    super::replace::create_private(directory)?;
    match fs::read_dir(directory)?.next() {
        None => Ok(()),
        Some(_) => Err(io::Error::other("the directory is not empty: remove it, or name another one")),
    }
}

/// `outcome` must have its disks.
pub(crate) fn exported_disks(outcome: &Outcome) -> Vec<ExportedDisk> {
    let disks = file_names(&outcome.nodes).into_iter().zip(&outcome.report.disks);
    let export = |(name, image): (String, &crate::disk::DiskImage)| ExportedDisk {
        name,
        entries: image.entries().collect(),
        losses: image.losses.to_vec(),
    };
    disks.map(export).collect()
}

/// Writes the disks of `outcome` to the empty `directory`, one subdirectory per node. Returns lines that describe the
/// result.
pub(crate) fn export(directory: &Path, outcome: &Outcome) -> String {
    let mut text = format!("exported files: {}\n", directory.display());
    for (name, image) in file_names(&outcome.nodes).iter().zip(&outcome.report.disks) {
        let entries = image.entries().map(|entry| ImageEntry { owner: None, ..entry });
        let problems = write_entries(&directory.join(name), entries)
            .map_or_else(|error| vec![error.to_string()], |shortfalls| shortfalls.problems);
        for problem in problems {
            let _ = writeln!(text, "  not exported from {name}: {}", printable(&problem));
        }
    }
    text
}

/// Creates the directory `root` with these entries. Each directory must come before its children.
///
/// No write can leave `root`: each entry is new, its parent is a directory that this function created, and no symbolic
/// link is followed. Other users cannot enter `root` until the end, so none can replace an entry meanwhile.
pub fn write_entries(root: &Path, entries: impl IntoIterator<Item = ImageEntry>) -> io::Result<Shortfalls> {
    fs::create_dir(root)?;
    set_mode(root, 0o700)?;
    let mut shortfalls = Shortfalls::default();
    let mut directories = BTreeMap::from([(PathBuf::new(), 0o755)]);
    let mut files = BTreeMap::new();
    for entry in entries {
        if !entry.path.parent().is_some_and(|parent| directories.contains_key(parent)) {
            // The parent's problem is reported.
            continue;
        }
        if let Err(error) = write_entry(root, &entry, &mut files) {
            shortfalls.problems.push(format!("{}: {error}", entry.path.display()));
            continue;
        }
        let path = root.join(&entry.path);
        if let Some(owner) = entry.owner.filter(|owner| set_owner(&path, *owner).is_err()) {
            shortfalls.unowned.push((path.clone(), owner));
        }
        match entry.kind {
            ImageKind::Directory => _ = directories.insert(entry.path, entry.mode),
            ImageKind::Symlink(_) => {}
            _ => {
                set_mode(&path, entry.mode & !SET_ID_BITS)?;
                if entry.mode & SET_ID_BITS != 0 {
                    let (path, mode) = (entry.path.display(), entry.mode);
                    shortfalls.problems.push(format!("{path}: the set-ID bits of its mode {mode:o}"));
                }
            }
        }
    }
    // A directory's mode can forbid changes below it, so children come first.
    for (path, mode) in directories.iter().rev() {
        set_mode(&root.join(path), *mode)?;
    }
    Ok(shortfalls)
}

/// `files` has the first path of each inode that was written.
fn write_entry(root: &Path, entry: &ImageEntry, files: &mut BTreeMap<u32, PathBuf>) -> io::Result<()> {
    if !entry.path.components().all(|component| matches!(component, Component::Normal(_))) {
        return Err(io::Error::new(ErrorKind::InvalidInput, "the path could leave the directory"));
    }
    let path = root.join(&entry.path);
    match &entry.kind {
        ImageKind::Directory => fs::create_dir(path),
        ImageKind::Symlink(target) => symlink(target, &path),
        ImageKind::Fifo => create_special(&path, false),
        ImageKind::Socket => create_special(&path, true),
        ImageKind::Copy(source) => io::copy(&mut File::open(source)?, &mut File::create_new(path)?).map(drop),
        ImageKind::File { inode, len, data } => {
            if let Some(original) = files.get(inode) {
                return fs::hard_link(original, path);
            }
            let mut file = File::create_new(&path)?;
            file.set_len(*len)?;
            for (offset, bytes) in data {
                file.seek(SeekFrom::Start(*offset))?;
                file.write_all(bytes)?;
            }
            files.insert(*inode, path);
            Ok(())
        }
    }
}

#[cfg(target_os = "linux")]
fn create_special(path: &Path, is_socket: bool) -> io::Result<()> {
    use rustix::fs::{CWD, FileType, Mode, mknodat};
    Ok(mknodat(CWD, path, if is_socket { FileType::Socket } else { FileType::Fifo }, Mode::empty(), 0)?)
}

#[cfg(not(target_os = "linux"))]
fn create_special(_path: &Path, _is_socket: bool) -> io::Result<()> {
    Err(io::Error::new(ErrorKind::Unsupported, "FIFOs and sockets are exported only on Linux"))
}

#[cfg(unix)]
use std::os::unix::fs::symlink;

#[cfg(not(unix))]
fn symlink(_target: &Path, _path: &Path) -> io::Result<()> {
    Err(io::Error::new(ErrorKind::Unsupported, "symbolic links are exported only on Unix"))
}

#[cfg(unix)]
fn set_owner(path: &Path, (user, group): (u32, u32)) -> io::Result<()> {
    std::os::unix::fs::lchown(path, Some(user), Some(group))
}

#[cfg(not(unix))]
fn set_owner(_path: &Path, _owner: (u32, u32)) -> io::Result<()> {
    Err(ErrorKind::Unsupported.into())
}

#[cfg(unix)]
fn set_mode(path: &Path, mode: u32) -> io::Result<()> {
    use std::os::unix::fs::PermissionsExt;
    fs::set_permissions(path, fs::Permissions::from_mode(mode))
}

#[cfg(not(unix))]
fn set_mode(path: &Path, mode: u32) -> io::Result<()> {
    let mut permissions = fs::metadata(path)?.permissions();
    permissions.set_readonly(mode & 0o200 == 0);
    fs::set_permissions(path, permissions)
}

/// A file with these bits would run a program under test with the rights of its owner.
const SET_ID_BITS: u32 = 0o6000;
