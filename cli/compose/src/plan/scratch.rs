//! Files for the configs and secrets whose contents are in the Compose file, or in a variable.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use tempfile::TempDir;

/// Only the user can read the directory. Dropping this removes it.
#[derive(Debug, Default)]
pub(super) struct Scratch {
    directory: Option<TempDir>,
    paths: BTreeMap<String, PathBuf>,
}

impl Scratch {
    pub(super) fn file_with(&mut self, text: &str) -> io::Result<PathBuf> {
        if let Some(path) = self.paths.get(text) {
            return Ok(path.clone());
        }
        let directory = match &mut self.directory {
            Some(directory) => directory,
            none => {
                none.insert(tempfile::Builder::new().permissions(Permissions::from_mode(0o700)).tempdir()?)
            }
        };
        let path = directory.path().join(self.paths.len().to_string());
        fs::write(&path, text)?;
        // The mode that Docker gives such a file.
        fs::set_permissions(&path, Permissions::from_mode(0o444))?;
        self.paths.insert(text.to_owned(), path.clone());
        Ok(path)
    }
}
