//! Mounts that last as long as a value.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::{Capability, Missing};

/// A mounted file system. Dropping it unmounts it.
#[derive(Debug)]
pub struct Mount {
    target: PathBuf,
    is_lazy: bool,
}

impl Mount {
    /// Runs `mount` with `arguments` and the directory `target`.
    ///
    /// # Errors
    ///
    /// If this process cannot mount even a plain tmpfs.
    ///
    /// # Panics
    ///
    /// If it can, but this mount fails.
    pub fn new(arguments: &[&str], target: &Path) -> Result<Self, Missing> {
        drop(Self::run(&["-t", "tmpfs", "none"], target).map_err(|error| Capability::Mount.missing(error))?);
        Ok(Self::run(arguments, target).unwrap_or_else(|error| panic!("mount {arguments:?}: {error}")))
    }

    /// Lets the drop succeed even if files are still open.
    pub fn lazy(mut self) -> Self {
        self.is_lazy = true;
        self
    }

    fn run(arguments: &[&str], target: &Path) -> Result<Self, String> {
        match Command::new("mount").args(arguments).arg(target).output() {
            Ok(output) if output.status.success() => Ok(Self { target: target.to_owned(), is_lazy: false }),
            Ok(output) => Err(String::from_utf8_lossy(&output.stderr).into_owned()),
            Err(error) => Err(format!("cannot run `mount`: {error}")),
        }
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        let status = Command::new("umount").args(self.is_lazy.then_some("-l")).arg(&self.target).status();
        let is_unmounted = status.is_ok_and(|status| status.success());
        assert!(is_unmounted || std::thread::panicking(), "cannot unmount {}", self.target.display());
    }
}
