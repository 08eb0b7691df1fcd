//! The directory tree that a command works in.

use std::ffi::OsString;
use std::io;
use std::path::{Component, Path, PathBuf};

use crate::files::lock_file::workspace_root;

/// The user's project. Both paths are absolute, without symbolic links.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Project {
    /// The directory that is copied.
    pub(crate) root: PathBuf,
    /// The directory in which the command starts: `root`, or one below it.
    pub(crate) start: PathBuf,
}

impl Project {
    /// The project around `start`. Unless `root` is given, it is the repository, or else the Cargo workspace, or else
    /// `start` itself.
    pub(crate) fn find(start: &Path, root: Option<&Path>) -> Result<Self, ProjectError> {
        let canonical = |path: &Path| path.canonicalize().map_err(ProjectError::reading(path));
        let start = canonical(start)?;
        let is_repository =
            |directory: &&Path| REPOSITORY_MARKS.iter().any(|mark| directory.join(mark).exists());
        let root = match root {
            Some(root) => canonical(root)?,
            None => {
                start.ancestors().find(is_repository).map_or_else(|| workspace_root(&start), Path::to_owned)
            }
        };
        if start.starts_with(&root) {
            Ok(Self { root, start })
        } else {
            Err(ProjectError::Outside { path: start, root })
        }
    }

    /// The path from the root to `path`, which is absolute or relative to the start. `None` if it leads outside.
    pub(crate) fn relative(&self, path: &Path) -> Option<PathBuf> {
        resolve(&self.start.join(path)).strip_prefix(&self.root).ok().map(Path::to_owned)
    }

    /// Like [`Self::relative`], but does not follow a link at the end of the path.
    pub(crate) fn entry(&self, path: &Path) -> Option<PathBuf> {
        let in_parent = || Some(self.relative(path.parent()?)?.join(path.file_name()?));
        in_parent().or_else(|| self.relative(path))
    }

    /// The [entries](Self::entry) for those of `paths` that are in the project.
    pub(crate) fn entries(&self, paths: &[OsString]) -> Vec<PathBuf> {
        paths.iter().filter_map(|path| self.entry(path.as_ref())).collect()
    }

    /// Like [`Self::relative`], but fails if the path leads outside.
    pub(crate) fn inside(&self, path: &Path) -> Result<PathBuf, ProjectError> {
        self.relative(path)
            .ok_or_else(|| ProjectError::Outside { path: path.to_owned(), root: self.root.clone() })
    }
}

/// Resolves symbolic links and `..` in an absolute path, whose end need not exist.
pub(crate) fn resolve(path: &Path) -> PathBuf {
    let mut resolved = PathBuf::new();
    for component in path.components() {
        if component == Component::ParentDir {
            resolved.pop();
        } else {
            resolved.push(component);
            if resolved.is_symlink() {
                resolved = resolved.canonicalize().unwrap_or(resolved);
            }
        }
    }
    resolved
}

/// The project cannot be copied as requested.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ProjectError {
    #[error("cannot read {}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("cannot copy {} (if the command does not need it, exclude it)", path.display())]
    Copy { path: PathBuf, source: io::Error },
    #[error("{} is outside the project {}: name a path in it", path.display(), root.display())]
    Outside { path: PathBuf, root: PathBuf },
    #[error(
        "the project {} has more than {limit}, and each run copies it: exclude large directories, or choose a \
         smaller project",
        root.display()
    )]
    TooLarge { root: PathBuf, limit: &'static str },
    #[error(
        "the argument {} is an absolute path into the project, so the command could change your files: use a \
         relative path, or exclude this path from the copy",
        path.display()
    )]
    AbsoluteArgument { path: PathBuf },
}

impl ProjectError {
    pub(crate) fn reading(path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Read { path: path.to_owned(), source }
    }

    pub(crate) fn copying(path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Copy { path: path.to_owned(), source }
    }
}

const REPOSITORY_MARKS: [&str; 3] = [".git", ".hg", ".jj"];
