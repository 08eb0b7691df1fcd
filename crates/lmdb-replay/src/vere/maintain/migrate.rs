//! `migrate`: converts a flat log into epochs.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::durable::OWN_TEMPORARY;
use crate::vere::maintain::error::{MaintainError, Refusal};
use crate::vere::maintain::roll::{FLAT_RUNTIME, RollOptions, check_snapshot, identity_of};
use crate::vere::maintain::step::{Plan, Step, at};
use crate::vere::maintain::versions::refuse_unknown;
use crate::vere::pier::{DiskVersion, Pier};
use crate::vere::survey::{EPOC_FILE, Survey, VERE_FILE};
use samestep_lmdb_log::Layout;

/// Plans to convert a flat log, which stores all events in one data file, into epochs, or to finish a
/// conversion that Vere or this crate began.
///
/// No event is copied: the flat file is hard-linked as the data file of epoch 0. Then one atomic rename
/// replaces the original path with a new file, which marks the log as split into epochs. Until that rename,
/// the flat log stays valid.
///
/// If the log is already split into epochs, the plan only removes leftovers.
///
/// To start a new epoch after the last event, open the pier again, and call [`plan_roll`](super::plan_roll).
///
/// # Errors
///
/// [`Refusal`] if the log is corrupt, or if the live snapshot is incomplete or does not include the log's
/// last event. A leftover is rejected as in [`plan_chop`](super::plan_chop), if it contains a mount point or
/// the target of a link.
pub fn plan_migrate(pier: &Pier, options: RollOptions) -> Result<Plan, MaintainError> {
    let mut plan = Plan { steps: Vec::new(), write: options.write };
    let log_dir = pier.log_dir();
    refuse_unknown(&log_dir)?;
    let [first, top, newest] = temporaries(&log_dir);
    for temporary in [&first, &top, &newest] {
        if temporary.exists() {
            plan.steps.push(Step::Remove(temporary.clone()));
        }
    }
    if pier.disk_version() == DiskVersion::Epochs {
        return plan.checked(pier);
    }
    let survey = at(&log_dir, Survey::of(pier))?;
    let flat = log_dir.join(Layout::VERE.data_file);
    let corrupt = |why: String| Refusal::Damaged { path: flat.clone(), why };
    let data = survey.top.as_ref().map_err(|error| corrupt(error.to_string()))?;
    let identity = identity_of(data)?;
    let (_, last) = data.bounds.ok_or_else(|| corrupt("the log has no event".to_owned()))?;
    let format = check_snapshot(&survey.snapshot, options.snapshot, last)?;

    // Leftovers of a migration by Vere.
    if log_dir.join("tmp").exists() {
        plan.steps.push(Step::Remove(log_dir.join("tmp")));
    }
    if pier.disk_version() == DiskVersion::Flat {
        plan.steps.push(Step::SetVersion { dir: log_dir.clone(), version: 2 });
    }
    let texts = |dir: &Path| {
        [(EPOC_FILE, format.text()), (VERE_FILE, FLAT_RUNTIME)].map(|(name, text)| Step::Text {
            dir: dir.to_owned(),
            name,
            text: text.to_owned(),
        })
    };
    let epoch = log_dir.join(Layout::VERE.epoch_name(0));
    if epoch.exists() {
        // From an interrupted migration: it has the flat log itself, or nothing yet.
        let linked = epoch.join(Layout::VERE.data_file);
        let [is_of, here] = [&linked, &flat].map(|path| at(path, inode(path)));
        match (is_of?, here?) {
            (None, _) => plan.steps.push(Step::Link { from: flat.clone(), to: linked }),
            (linked, flat) if linked == flat => {}
            _ => return Err(Refusal::InTheWay { path: epoch }.into()),
        }
        plan.steps.extend(texts(&epoch));
    } else {
        plan.steps.push(Step::MakeDir(first.clone()));
        plan.steps.push(Step::Link { from: flat.clone(), to: first.join(Layout::VERE.data_file) });
        plan.steps.extend(texts(&first));
        plan.steps.push(Step::Rename { from: first, to: epoch.clone() });
    }
    plan.steps.extend([
        Step::Check { dir: epoch, identity },
        Step::MakeDir(top.clone()),
        Step::MakeData { dir: top.clone(), number: 0, version: 3, identity },
        Step::Check { dir: top.clone(), identity },
        Step::Rename { from: top.join(Layout::VERE.data_file), to: flat },
        Step::Remove(top),
    ]);
    plan.checked(pier)
}

/// The directories in which a migration builds epoch 0 and the file beside it, and in which a roll builds its epoch.
pub(super) fn temporaries(log_dir: &Path) -> [PathBuf; 3] {
    ["epoch", "top", "roll"].map(|name| log_dir.join(format!("{OWN_TEMPORARY}{name}")))
}

/// The device and inode of the file at `path`, which are the same for all its names. `None` if it does not exist.
fn inode(path: &Path) -> io::Result<Option<(u64, u64)>> {
    match std::fs::metadata(path) {
        Ok(metadata) => Ok(Some((metadata.dev(), metadata.ino()))),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}
