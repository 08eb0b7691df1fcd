//! Refuses logs in an unknown format.

use std::path::Path;

use samestep_lmdb_log::Layout;

use crate::links;
use crate::vere::maintain::error::{MaintainError, Refusal};
use crate::vere::maintain::step::at;
use crate::vere::versions::{Newer, newer_in, other_platform};

/// Fails if the log in `log_dir` or one of its epochs has a newer version than this crate knows, or the
/// format of another kind of host.
///
/// This crate could corrupt such a log, or miss some of its files. Also fails if a dangling link hides a version.
pub(crate) fn refuse_unknown(log_dir: &Path) -> Result<(), MaintainError> {
    at(log_dir, links::follow(log_dir))?;
    let epochs = at(log_dir, Layout::VERE.epochs_in(log_dir))?;
    for dir in epochs.iter().map(|epoch| epoch.path.as_path()).chain([log_dir]) {
        if let Some(Newer { path, what, found, known }) = at(dir, newer_in(dir))? {
            return Err(Refusal::UnknownVersion { path, what, found, known }.into());
        }
        if let Some(platform) = other_platform(dir) {
            return Err(Refusal::OtherPlatform { path: dir.join(Layout::VERE.data_file), platform }.into());
        }
    }
    Ok(())
}
