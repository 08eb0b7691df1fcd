//! `chop`: removes the oldest epochs.

use std::fs;
use std::path::Path;

use crate::vere::finding::Severity;
use crate::vere::maintain::error::{MaintainError, Refusal};
use crate::vere::maintain::migrate::temporaries;
use crate::vere::maintain::step::{Plan, Step, at, chopped_prefix};
use crate::vere::maintain::versions::refuse_unknown;
use crate::vere::pier::{DiskVersion, Pier};
use crate::vere::start_points::is_rock;
use crate::vere::verify::{Depth, verify_by_file};
use samestep_lmdb_log::WriteOptions;

/// Options of [`plan_chop`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChopOptions {
    /// Number of newest epochs to keep, at least 1. Default: 2, as in Vere.
    pub keep: usize,
}

/// Keeps two epochs, like Vere.
impl Default for ChopOptions {
    fn default() -> Self {
        Self { keep: 2 }
    }
}

impl ChopOptions {
    /// Sets the number of newest epochs to keep, at least 1. Default: 2, as in Vere.
    #[must_use]
    pub fn keep(mut self, epochs: usize) -> Self {
        self.keep = epochs;
        self
    }
}

/// Plans to remove all but the newest epochs.
///
/// Later replays start at the oldest kept epoch. So that epoch must contain a complete snapshot of the state
/// before its first event. If the snapshot's last event cannot be read from its files, there must also be a
/// rock of that state.
///
/// All kept epochs must be sound. To verify this, the function reads all their pages and events.
///
/// The plan needs no free space. It also removes the leftovers of an interrupted `chop`, `roll` or `migrate`. It keeps
/// the directory `chop`, in which Vere 2.x left the only copy of older events.
///
/// # Errors
///
/// [`Refusal`] if the kept epochs have a problem, or could not be replayed without the older ones.
/// [`Refusal::Damaged`] also if a link to a kept file leads through a directory that the plan would remove.
/// On Linux, [`MaintainError::Io`] if the plan would remove a mount point.
pub fn plan_chop(pier: &Pier, options: ChopOptions) -> Result<Plan, MaintainError> {
    if pier.disk_version() != DiskVersion::Epochs {
        return Err(Refusal::NotEpochs.into());
    }
    if options.keep == 0 {
        return Err(Refusal::KeepNone.into());
    }
    let log_dir = pier.log_dir();
    refuse_unknown(&log_dir)?;
    let mut plan = Plan { steps: Vec::new(), write: WriteOptions::default() };
    let prefix = chopped_prefix();
    let temporaries = temporaries(&log_dir);
    for entry in at(&log_dir, fs::read_dir(&log_dir))? {
        let entry = at(&log_dir, entry)?;
        if entry.file_name().to_string_lossy().starts_with(&prefix) || temporaries.contains(&entry.path()) {
            plan.steps.push(Step::Remove(entry.path()));
        }
    }
    plan.steps.sort_by_key(ToString::to_string);
    let verified = at(&log_dir, verify_by_file(pier, Depth::Events))?;
    let epochs = &verified.survey.epochs;
    let Some(surplus) = epochs.len().checked_sub(options.keep).filter(|surplus| *surplus > 0) else {
        return plan.checked(pier);
    };
    let (old, kept) = epochs.split_at(surplus);
    let start = &kept[0];
    match start.snapshot.event {
        _ if !start.snapshot.is_whole() => return Err(Refusal::StartNeeded { epoch: start.number }.into()),
        Some(event) if event == start.number => {}
        Some(_) => return Err(Refusal::StartNeeded { epoch: start.number }.into()),
        None if is_rock(pier.root(), start.number) => {}
        // The epoch may have been created with a wrong event for its snapshot.
        None => return Err(Refusal::StartUnknown { epoch: start.number }.into()),
    }
    let is_kept = |path: &Path| !old.iter().any(|epoch| path.starts_with(&epoch.path));
    for finding in &verified.findings {
        if finding.severity() > Severity::Note && is_kept(&finding.path) {
            let (path, why) = (finding.path.clone(), finding.problem.to_string());
            return Err(Refusal::Damaged { path, why }.into());
        }
    }
    // Remove the oldest epoch first, so that the log has no gap at any time.
    for epoch in old {
        let aside = log_dir.join(format!("{prefix}{}", epoch.name));
        plan.steps.push(Step::Rename { from: epoch.path.clone(), to: aside.clone() });
        plan.steps.push(Step::Remove(aside));
    }
    plan.checked(pier)
}
