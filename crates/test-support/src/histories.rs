//! Histories from the tests of Porcupine and elle-cli, with their verdicts. They are under other licences.
//!
//! `SAMESTEP_HISTORIES` names their directory. It must contain `histories.tar.xz` and `verdicts.tsv`. If the variable
//! is set, a missing file is a failure.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::{Capability, Missing};

/// Unpacks the histories into the directory `target`, and returns the text of `verdicts.tsv`.
///
/// After a header, each line has a path below `target`, a model, and `true` or `false`.
pub fn unpack(target: &Path) -> Result<String, Missing> {
    let directory = crate::variable("SAMESTEP_HISTORIES");
    if directory.is_empty() {
        return Err(Capability::Histories.missing("SAMESTEP_HISTORIES is not set"));
    }
    let archive = Path::new(&directory).join("histories.tar.xz");
    let status = Command::new("tar").arg("-C").arg(target).arg("-xf").arg(&archive).status();
    assert!(status.unwrap().success(), "SAMESTEP_HISTORIES: cannot unpack {}", archive.display());
    let verdicts = Path::new(&directory).join("verdicts.tsv");
    Ok(fs::read_to_string(&verdicts)
        .unwrap_or_else(|error| panic!("SAMESTEP_HISTORIES: {}: {error}", verdicts.display())))
}
