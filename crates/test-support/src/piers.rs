//! Piers and other files that Vere wrote. They are too large for the repository.
//!
//! `SAMESTEP_PIERS` names their directory. It must contain `piers.json`, `nouns.json`, `ipc-v30.jsonl`, and either
//! `piers.tar.xz` or its contents. If the variable is set, a missing file is a failure.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::{Capability, Missing};

/// The text of the file `name` in the directory.
pub fn read(name: &str) -> Result<String, Missing> {
    let path = directory()?.join(name);
    Ok(fs::read_to_string(&path)
        .unwrap_or_else(|error| panic!("SAMESTEP_PIERS: {}: {error}", path.display())))
}

/// Copies the piers to `good/` and `damaged/` in the directory `target`.
pub fn unpack(target: &Path) -> Result<(), Missing> {
    let directory = directory()?;
    let archive = directory.join("piers.tar.xz");
    let status = if archive.exists() {
        Command::new("tar").arg("-C").arg(target).arg("-xf").arg(archive).status()
    } else {
        Command::new("cp")
            .arg("-a")
            .args(["good", "damaged"].map(|name| directory.join(name)))
            .arg(target)
            .status()
    };
    assert!(status.unwrap().success(), "SAMESTEP_PIERS: cannot unpack the piers in {}", directory.display());
    Ok(())
}

fn directory() -> Result<PathBuf, Missing> {
    match crate::variable("SAMESTEP_PIERS") {
        path if path.is_empty() => Err(Capability::Piers.missing("SAMESTEP_PIERS is not set")),
        path => Ok(path.into()),
    }
}
