//! The steps of a plan. Each is durable when it returns, and can be repeated.

use std::fmt;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

use crate::durable::{OWN_TEMPORARY, replace, sync_dir};
use crate::vere::directory_lock::is_out_of_space;
use crate::vere::maintain::error::MaintainError;
use crate::vere::maintain::overlap::check_removals;
use crate::vere::meta::{Identity, MetaRecord, TABLE};
use crate::vere::pier::Pier;
use samestep_lmdb_log::DataFile;
use samestep_lmdb_log::Layout;
use samestep_lmdb_log::structure;
use samestep_lmdb_log::{EpochWriter, WriteOptions};

/// The steps of a command that changes a pier, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    pub(super) steps: Vec<Step>,
    pub(super) write: WriteOptions,
}

/// One step of a plan.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Step {
    /// Creates an empty directory.
    MakeDir(PathBuf),
    /// Copies a file, or replaces an older copy.
    Copy {
        /// The file to copy.
        from: PathBuf,
        /// The path of the copy.
        to: PathBuf,
    },
    /// Creates a hard link to a file.
    Link {
        /// The path of the existing file.
        from: PathBuf,
        /// The path of the new link.
        to: PathBuf,
    },
    /// Writes a text file.
    Text {
        /// The directory of the file.
        dir: PathBuf,
        /// The name of the file.
        name: &'static str,
        /// The content of the file.
        text: String,
    },
    /// Creates a data file without events.
    MakeData {
        /// The directory of the data file.
        dir: PathBuf,
        /// The epoch's number: the last event before it.
        number: u64,
        /// The disk version to write to the table META.
        version: u8,
        /// The identity of the ship.
        identity: Identity,
    },
    /// Sets the disk version in the table META of a data file.
    SetVersion {
        /// The data file's directory.
        dir: PathBuf,
        /// The new version.
        version: u8,
    },
    /// Checks every page of a new data file, and the ship's identity in it. If either is wrong, the plan ends with an
    /// error.
    Check {
        /// The directory of the data file.
        dir: PathBuf,
        /// The expected identity.
        identity: Identity,
    },
    /// Renames a file or directory.
    Rename {
        /// The old path.
        from: PathBuf,
        /// The new path. An existing file at this path is replaced.
        to: PathBuf,
    },
    /// Removes a file, or a directory with its content.
    Remove(PathBuf),
}

impl Plan {
    /// The steps. The list is empty if there is nothing to do.
    pub fn steps(&self) -> &[Step] {
        &self.steps
    }

    /// Runs the steps in order, and calls `begin` before each one. `pier` must be the pier for which the plan
    /// was made.
    ///
    /// # Errors
    ///
    /// The [`MaintainError`] of the step that failed. The temporary directories of the plan are then removed, and the
    /// other steps before it are durable. To finish the work, make a new plan and run it.
    ///
    /// # Panics
    ///
    /// If a step writes to a data file, and `pier` was not opened with [`Access::Write`](crate::vere::Access::Write).
    pub fn run(&self, pier: &Pier, mut begin: impl FnMut(&Step)) -> Result<(), MaintainError> {
        // The plan relies on the directory as it is, but a killed process may have left changes that are not durable.
        let log_dir = pier.log_dir();
        if log_dir.exists() {
            at(&log_dir, sync_dir(&log_dir))?;
        }
        // A plan renames or removes each directory that it creates. Those that are left are unfinished.
        let mut unfinished = Vec::new();
        let done = self.steps.iter().try_for_each(|step| {
            let is_removal = self.is_removal(step);
            pier.complete_lock(is_removal)?;
            begin(step);
            if let Step::MakeDir(path) = step
                && !path.exists()
            {
                unfinished.push(path);
            }
            step.run(pier, self.write, is_removal)
        });
        if done.is_err() {
            // The first error is reported.
            unfinished.into_iter().filter(|path| path.exists()).for_each(|path| drop(remove(path)));
        }
        done
    }

    /// Returns the plan, if its removals pass [`check_removals`].
    pub(super) fn checked(self, pier: &Pier) -> Result<Self, MaintainError> {
        check_removals(pier.root(), &self.removed().map(PathBuf::as_path).collect::<Vec<_>>())?;
        Ok(self)
    }

    /// The paths that the plan removes. One that is moved aside first is listed by both its names.
    pub(crate) fn removed(&self) -> impl Iterator<Item = &PathBuf> {
        self.steps.iter().filter_map(|step| match step {
            Step::Rename { from: path, .. } | Step::Remove(path) if self.is_removal(step) => Some(path),
            _ => None,
        })
    }

    /// Whether `step` removes a path, or moves it aside for its removal.
    fn is_removal(&self, step: &Step) -> bool {
        match step {
            Step::Remove(_) => true,
            Step::Rename { to, .. } => self.steps.contains(&Step::Remove(to.clone())),
            _ => false,
        }
    }
}

impl Step {
    /// Runs the step. `is_removal` is [`Plan::is_removal`].
    fn run(&self, pier: &Pier, write: WriteOptions, is_removal: bool) -> Result<(), MaintainError> {
        match self {
            Self::MakeDir(path) => at(path, make_dir(path)),
            Self::Copy { from, to } => match copy(from, to) {
                Err(error) if is_out_of_space(&error) => at(to, Err(error)),
                copied => at(from, copied),
            },
            Self::Link { from, to } => at(to, link(from, to)),
            Self::Text { dir, name, text } => at(&dir.join(name), replace(dir, name, text.as_bytes(), 0o666)),
            Self::MakeData { dir, number, version, identity } => {
                let mut writer = EpochWriter::create(dir, *number, Layout::VERE, write, pier.write_guard()?)?;
                let pairs = identity.pairs(*version);
                let pairs = pairs.each_ref().map(|(key, value)| (*key, value.as_slice()));
                Ok(writer.put_pairs(TABLE, &pairs)?)
            }
            Self::SetVersion { dir, version } => {
                let mut writer = EpochWriter::open(dir, 0, Layout::VERE, write, pier.write_guard()?)?;
                Ok(writer.put_pairs(TABLE, &[("version", &[*version])])?)
            }
            Self::Check { dir, identity } => check(&dir.join(Layout::VERE.data_file), *identity),
            Self::Rename { from, to } => match rename(from, to) {
                // The new directory entry may need a block. If the removal is interrupted, the next chop finishes it.
                Err(error) if is_removal && is_out_of_space(&error) => remove_and_lock(from, pier),
                Err(error) if is_removal && error.kind() == io::ErrorKind::ResourceBusy => {
                    let why =
                        format!("{error}; if the epoch is a mount point, unmount it, and run `chop` again");
                    at(from, Err(io::Error::new(error.kind(), why)))
                }
                Err(error) if !to.exists() && !is_out_of_space(&error) => at(from, Err(error)),
                renamed => at(to, renamed),
            },
            Self::Remove(path) => remove_and_lock(path, pier),
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::MakeDir(path) => write!(f, "create the directory {}", path.display()),
            Self::Copy { from, to } => write!(f, "copy {} to {}", from.display(), to.display()),
            Self::Link { from, to } => write!(f, "link {} as {}", from.display(), to.display()),
            Self::Text { dir, name, text } => write!(f, "write {text:?} to {}", dir.join(name).display()),
            Self::MakeData { dir, version, .. } => {
                write!(
                    f,
                    "create a data file in {}, with disk version {version} and no events",
                    dir.display()
                )
            }
            Self::SetVersion { dir, version } => {
                write!(f, "set the disk version in {} to {version}", dir.display())
            }
            Self::Check { dir, .. } => write!(f, "check every page of the data file in {}", dir.display()),
            Self::Rename { from, to } => write!(f, "rename {} to {}", from.display(), to.display()),
            Self::Remove(path) => write!(f, "remove {}", path.display()),
        }
    }
}

/// The start of the name of an epoch that `chop` has moved aside.
pub(super) fn chopped_prefix() -> String {
    format!("{OWN_TEMPORARY}chop-")
}

pub(super) fn at<T>(path: &Path, outcome: io::Result<T>) -> Result<T, MaintainError> {
    outcome.map_err(|source| MaintainError::Io { path: path.to_owned(), source })
}

/// The directory that contains `path`. For a bare name, the current one.
pub(super) fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

pub(super) fn make_dir(path: &Path) -> io::Result<()> {
    match DirBuilder::new().mode(0o700).create(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && path.is_dir() => {}
        made => made?,
    }
    sync_dir(parent(path))
}

/// Copies a file, makes the copy durable, and compares the sizes. The copy of a read-only file can be written.
pub(super) fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let copied = fs::copy(from, to)?;
    let mut permissions = fs::metadata(to)?.permissions();
    if permissions.mode() & OWNER_WRITES == 0 {
        permissions.set_mode(permissions.mode() | OWNER_WRITES);
        fs::set_permissions(to, permissions)?;
    }
    File::open(to)?.sync_all()?;
    sync_dir(parent(to))?;
    if fs::metadata(from)?.len() == copied && fs::metadata(to)?.len() == copied {
        Ok(())
    } else {
        Err(io::Error::other("the file changed while it was copied; try again"))
    }
}

fn link(from: &Path, to: &Path) -> io::Result<()> {
    match fs::hard_link(from, to) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        linked => linked?,
    }
    // In a migration, the text files that follow the link sync this directory too.
    sync_dir(parent(to))
}

pub(super) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    sync_dir(parent(to))?;
    if parent(from) == parent(to) { Ok(()) } else { sync_dir(parent(from)) }
}

pub(super) fn remove(path: &Path) -> io::Result<()> {
    let removed = if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
    match removed {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        removed => removed?,
    }
    sync_dir(parent(path))
}

/// Like [`remove`]. While the pier has no lock file, removes one entry at a time, and first tries to lock that file.
///
/// The first free inode also lets a ship start. If the ship is faster, nothing more is removed.
fn remove_and_lock(path: &Path, pier: &Pier) -> Result<(), MaintainError> {
    if !pier.is_held() && path.is_dir() && !path.is_symlink() {
        for entry in at(path, fs::read_dir(path).and_then(Iterator::collect::<io::Result<Vec<_>>>))? {
            remove_and_lock(&entry.path(), pier)?;
        }
    }
    pier.complete_lock(true)?;
    at(path, remove(path))
}

fn check(path: &Path, identity: Identity) -> Result<(), MaintainError> {
    let bad = |why: String| MaintainError::BadCopy { path: path.to_owned(), why };
    let file = DataFile::open(path).map_err(|error| bad(error.to_string()))?;
    let structure = structure::check(&file).map_err(|error| bad(error.to_string()))?;
    if let Some(corruption) = structure.damages.first() {
        return Err(bad(format!("page {} is corrupt: {}", corruption.page, corruption.problem)));
    }
    let meta = MetaRecord::read(&file).map_err(|error| bad(error.to_string()))?;
    if meta.identity() == Some(identity) {
        Ok(())
    } else {
        Err(bad("META does not have the identity of the ship".to_owned()))
    }
}

/// The permission of a file's owner to write to it.
const OWNER_WRITES: u32 = 0o200;
