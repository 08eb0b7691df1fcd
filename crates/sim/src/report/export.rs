//! Writes the files of simulated disks to a directory of the machine.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Seek, SeekFrom, Write};
use std::path::{Component, Path, PathBuf};

use crate::disk::{DiskImage, ImageEntry, ImageKind};
use crate::report::words::{file_names, printable};
use crate::run::request::Outcome;

/// Creates `directory` if it is missing.
///
/// # Errors
///
/// If it cannot be created or read, or if it is not empty.
pub(crate) fn prepare_export(directory: &Path) -> io::Result<()> {
    fs::create_dir_all(directory)?;
    match fs::read_dir(directory)?.next() {
        None => Ok(()),
        Some(_) => Err(io::Error::other("the directory is not empty: remove it, or name another one")),
    }
}

/// Writes the disks of `outcome` to the empty `directory`, one subdirectory per node. Returns lines that describe the
/// result.
pub(crate) fn export(directory: &Path, outcome: &Outcome) -> String {
    let mut text = format!("exported files: {}\n", directory.display());
    for (name, image) in file_names(&outcome.nodes).iter().zip(&outcome.report.disks) {
        let problems =
            write_image(&directory.join(name), image).unwrap_or_else(|error| vec![error.to_string()]);
        for problem in problems {
            let _ = writeln!(text, "  not exported from {name}: {}", printable(&problem));
        }
    }
    text
}

/// Returns the entries that could not be written, each with the reason.
///
/// No write can leave `root`: each entry is new, its parent is a directory that this function created, and no symbolic
/// link is followed.
fn write_image(root: &Path, image: &DiskImage) -> io::Result<Vec<String>> {
    fs::create_dir(root)?;
    let mut problems = Vec::new();
    let mut directories = BTreeMap::from([(PathBuf::new(), 0o755)]);
    let mut files = BTreeMap::new();
    for entry in image.entries() {
        if !entry.path.parent().is_some_and(|parent| directories.contains_key(parent)) {
            // The parent's problem is reported.
            continue;
        }
        match write_entry(root, &entry, &mut files) {
            Ok(()) if matches!(entry.kind, ImageKind::Directory) => {
                directories.insert(entry.path, entry.mode);
            }
            Ok(()) => {}
            Err(error) => problems.push(format!("{}: {error}", entry.path.display())),
        }
    }
    // A directory's mode can forbid changes below it, so children come first.
    for (path, mode) in directories.iter().rev() {
        set_mode(&root.join(path), *mode)?;
    }
    Ok(problems)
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
        ImageKind::Special => Err(io::Error::new(ErrorKind::Unsupported, "it is a FIFO or a socket")),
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
            set_mode(&path, entry.mode)?;
            files.insert(*inode, path);
            Ok(())
        }
    }
}

#[cfg(unix)]
use std::os::unix::fs::symlink;

#[cfg(not(unix))]
fn symlink(_target: &Path, _path: &Path) -> io::Result<()> {
    Err(io::Error::new(ErrorKind::Unsupported, "symbolic links are exported only on Unix"))
}

/// Sets the permissions. Leaves out the set-user-ID and set-group-ID bits, because a program under test chose them.
#[cfg(unix)]
fn set_mode(path: &Path, mode: u32) -> io::Result<()> {
    use std::os::unix::fs::PermissionsExt;
    fs::set_permissions(path, fs::Permissions::from_mode(mode & 0o1777))
}

#[cfg(not(unix))]
fn set_mode(path: &Path, mode: u32) -> io::Result<()> {
    let mut permissions = fs::metadata(path)?.permissions();
    permissions.set_readonly(mode & 0o200 == 0);
    fs::set_permissions(path, permissions)
}
