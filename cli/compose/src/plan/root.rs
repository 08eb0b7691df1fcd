//! The files with which a container starts.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::{fs, io};

use samestep_guest::service::Bind;

use crate::image::Image;

/// Paths in the container are absolute.
#[derive(Clone, Debug)]
pub(crate) struct Root {
    pub(crate) image: Option<Image>,
    pub(crate) binds: BTreeMap<PathBuf, Bind>,
}

impl Root {
    /// Resolves the links of the image. Without one, only a link such as `/bin` is resolved.
    pub(super) fn resolve(&self, path: &Path) -> io::Result<PathBuf> {
        match (&self.image, self.bind_of(path)) {
            (Some(image), None) => image.resolve(path),
            (None, Some((Bind::System(source), rest))) if source.is_symlink() => {
                Ok(join(&source.canonicalize()?, rest))
            }
            _ => Ok(path.to_owned()),
        }
    }

    /// The machine's path for a resolved one. The file need not exist.
    pub(super) fn on_machine(&self, path: &Path) -> Option<PathBuf> {
        match self.bind_of(path) {
            Some((Bind::System(source) | Bind::Project(source), rest)) => Some(join(source, rest)),
            Some(_) => None,
            None => self.in_image(path),
        }
    }

    pub(crate) fn in_image(&self, path: &Path) -> Option<PathBuf> {
        Some(self.image.as_ref()?.root.join(path.strip_prefix("/").ok()?))
    }

    /// The names in a directory. Any other path has none.
    pub(super) fn list(&self, path: &Path) -> io::Result<BTreeSet<OsString>> {
        let path = self.resolve(path)?;
        let bound = self.binds.keys().filter_map(|target| target.strip_prefix(&path).ok()?.iter().next());
        let mut names: BTreeSet<OsString> = bound.map(Into::into).collect();
        if let Some(directory) = self.on_machine(&path).filter(|it| it.is_dir()) {
            for entry in fs::read_dir(directory)? {
                names.insert(entry?.file_name());
            }
        }
        names.retain(|name| self.binds.get(&path.join(name)) != Some(&Bind::Absent));
        Ok(names)
    }

    /// The innermost bind that has `path`, and the rest of the path.
    pub(super) fn bind_of<'a>(&self, path: &'a Path) -> Option<(&Bind, &'a Path)> {
        self.binds.iter().rev().find_map(|(target, bind)| Some((bind, path.strip_prefix(target).ok()?)))
    }
}

/// Unlike [`Path::join`], adds no slash for an empty `rest`.
pub(super) fn join(top: &Path, rest: &Path) -> PathBuf {
    top.components().chain(rest.components()).collect()
}
