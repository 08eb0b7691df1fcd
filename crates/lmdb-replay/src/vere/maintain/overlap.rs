//! Refuses a removal or a copy that would reach the files of a pier, or another file system.

use std::fs;
use std::io;
use std::path::{Component, Path, PathBuf};

use samestep_lmdb_log::Layout;

use crate::rock::ROCK_DIR;
use crate::vere::maintain::error::{MaintainError, Refusal};
use crate::vere::maintain::mounts::mount_points;
use crate::vere::maintain::step::{at, parent};
use crate::vere::pier::{LOG_DIR, SNAPSHOT_DIR};

/// Fails if the removal of `paths` would enter a mount, remove a remaining file of the pier at `root`, or break a link
/// to one. Every command calls this before it removes a directory that it did not create.
pub(super) fn check_removals(root: &Path, paths: &[&Path]) -> Result<(), MaintainError> {
    let mut removed = Vec::new();
    for path in paths.iter().filter(|path| fs::symlink_metadata(path).is_ok()) {
        let dir = at(path, fs::canonicalize(parent(path)))?;
        removed.extend(path.file_name().map(|name| dir.join(name)));
    }
    if removed.is_empty() {
        return Ok(());
    }
    let is_removed = |point: &PathBuf| removed.iter().any(|dir| point.starts_with(dir)) && point.exists();
    if let Some(point) = mount_points().into_iter().find(is_removed) {
        let why = "it is a mount point; unmount it, and run the command again; its data remains on that file system";
        return at(&point, Err(io::Error::new(io::ErrorKind::ResourceBusy, why)));
    }
    let is_kept = |path: &PathBuf| path.exists() && !paths.contains(&path.as_path());
    for dir in data_dirs(root).into_iter().filter(|dir| is_kept(dir) && dir.is_dir()) {
        let entries = at(&dir, fs::read_dir(&dir))?.map(|entry| Ok(entry?.path()));
        let entries: Vec<PathBuf> = at(&dir, entries.collect())?;
        for path in [dir].into_iter().chain(entries).filter(is_kept) {
            if let Some(target) = at(&path, leads_through(&path, &removed))? {
                let how = if path.is_symlink() { "a link into" } else { "inside" };
                let why = format!(
                    "it is {how} {}, which the command would remove; move its data out of there first",
                    target.display()
                );
                return Err(Refusal::Damaged { path, why }.into());
            }
        }
    }
    Ok(())
}

/// Fails if a copy of the pier at `from` would change that pier, or if its leftover cannot be removed safely. The copy
/// is built in `temporary`, and then named `target`.
pub(super) fn check_target(from: &Path, target: &Path, temporary: &Path) -> Result<(), MaintainError> {
    let created = target.ancestors().filter(|path| !path.as_os_str().is_empty() && !path.exists());
    for path in created {
        let real = at(path, resolve(path))?;
        for dir in data_dirs(from) {
            if real.starts_with(at(&dir, resolve(&dir))?) {
                return Err(Refusal::InsideSource { path: path.to_owned(), dir }.into());
            }
        }
    }
    check_removals(from, &[temporary])
}

/// The directories that may have events, snapshots or rocks of the pier at `root`. Each may be a link, or missing.
fn data_dirs(root: &Path) -> Vec<PathBuf> {
    let log_dir = root.join(LOG_DIR);
    let mut dirs = vec![log_dir.clone(), log_dir.join("chop"), root.join(SNAPSHOT_DIR), root.join(ROCK_DIR)];
    let entries = fs::read_dir(&log_dir).into_iter().flatten().flatten();
    let epochs =
        entries.filter(|entry| Layout::VERE.parse_epoch_name(&entry.file_name().to_string_lossy()).is_some());
    dirs.extend(epochs.map(|entry| entry.path()));
    dirs
}

/// The canonical path that `path` has after its missing directories are created.
fn resolve(path: &Path) -> io::Result<PathBuf> {
    if let Ok(real) = fs::canonicalize(path) {
        return Ok(real);
    }
    let mut real = PathBuf::new();
    for part in std::path::absolute(path)?.components() {
        if part == Component::ParentDir {
            real.pop();
        } else {
            real.push(part);
            real = fs::canonicalize(&real).unwrap_or(real);
        }
    }
    Ok(real)
}

/// The first of `removed` that the resolution of `path` visits. Their parents must be canonical.
///
/// `path` must exist, so its links have no cycle.
fn leads_through<'r>(path: &Path, removed: &'r [PathBuf]) -> io::Result<Option<&'r PathBuf>> {
    // A canonical path has no link, so its resolution visits only its ancestors.
    if fs::canonicalize(path)? == path {
        return Ok(removed.iter().find(|removed| path.starts_with(removed)));
    }
    for part in path.ancestors() {
        let Some(name) = part.file_name() else { continue };
        let dir = fs::canonicalize(parent(part))?;
        let entry = dir.join(name);
        let mut found = removed.iter().find(|removed| entry.starts_with(removed));
        if found.is_none()
            && let Ok(target) = fs::read_link(&entry)
        {
            found = leads_through(&dir.join(target), removed)?;
        }
        if found.is_some() {
            return Ok(found);
        }
    }
    Ok(None)
}
