//! `roll`: starts a new epoch from the live snapshot.

use std::fs;

use crate::durable::OWN_TEMPORARY;
use crate::vere::maintain::create::EpochFormat;
use crate::vere::maintain::error::{MaintainError, Refusal};
use crate::vere::maintain::step::{Plan, Step, at};
use crate::vere::maintain::versions::refuse_unknown;
use crate::vere::meta::Identity;
use crate::vere::pier::{DiskVersion, Pier};
use crate::vere::survey::{DataSurvey, EPOC_FILE, SnapshotFiles, Survey, VERE_FILE};
use samestep_lmdb_log::Layout;
use samestep_lmdb_log::WriteOptions;

/// Options of [`plan_roll`] and [`plan_migrate`](super::plan_migrate).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RollOptions {
    /// How to find the number of the last event in the live snapshot. Default: [`SnapshotClaim::InFile`], which reads
    /// it from the snapshot.
    pub snapshot: SnapshotClaim,
    /// Options for writing with LMDB.
    pub write: WriteOptions,
}

/// Reads the number of the live snapshot's last event from its files.
impl Default for RollOptions {
    fn default() -> Self {
        Self { snapshot: SnapshotClaim::InFile, write: WriteOptions::default() }
    }
}

impl RollOptions {
    /// Sets how to find the number of the last event in the live snapshot. Default: [`SnapshotClaim::InFile`], which
    /// reads it from the snapshot.
    #[must_use]
    pub fn snapshot(mut self, claim: SnapshotClaim) -> Self {
        self.snapshot = claim;
        self
    }

    /// Sets the options for writing with LMDB.
    #[must_use]
    pub fn write(mut self, options: WriteOptions) -> Self {
        self.write = options;
        self
    }
}

/// How [`plan_roll`] finds the number of the last event in the live snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SnapshotClaim {
    /// Read the number of the snapshot's last event from its files. If their layout is unknown, the plan fails with
    /// [`Refusal::SnapshotUnknown`].
    InFile,
    /// Use this number if the layout of the snapshot's files is unknown. If the number can be read from the
    /// files, this value is ignored.
    OfEvent(u64),
}

/// Plans a new epoch, which starts after the log's last event with a copy of the live snapshot.
///
/// If the newest epoch is still empty, the plan does not create another one.
///
/// # Errors
///
/// [`Refusal`] if the newest epoch is corrupt, or if the live snapshot is incomplete or does not end with the
/// log's last event. A leftover is rejected as in [`plan_chop`](super::plan_chop), if it contains a mount
/// point or the target of a link.
pub fn plan_roll(pier: &Pier, options: RollOptions) -> Result<Plan, MaintainError> {
    if pier.disk_version() != DiskVersion::Epochs {
        return Err(Refusal::NotEpochs.into());
    }
    plan_next_epoch(pier, options)
}

/// Like [`plan_roll`], but also accepts a flat log. Its plan is the one that `plan_roll` returns after the migration.
pub(crate) fn plan_next_epoch(pier: &Pier, options: RollOptions) -> Result<Plan, MaintainError> {
    let log_dir = pier.log_dir();
    refuse_unknown(&log_dir)?;
    let survey = at(&log_dir, Survey::of(pier))?;
    let temporary = log_dir.join(format!("{OWN_TEMPORARY}roll"));
    let mut plan = Plan { steps: Vec::new(), write: options.write };
    if temporary.exists() {
        plan.steps.push(Step::Remove(temporary.clone()));
    }
    let (path, data, runtime) = if pier.disk_version() == DiskVersion::Epochs {
        let newest = survey.epochs.last().ok_or(Refusal::NoEpoch)?;
        (&newest.path, &newest.data, newest.vere.text().unwrap_or_default())
    } else {
        (&log_dir, &survey.top, FLAT_RUNTIME)
    };
    let corrupt = |why: String| Refusal::Damaged { path: path.clone(), why };
    if !at(path, fs::exists(path.join(Layout::VERE.data_file)))? {
        return Err(corrupt("there is no data file; check that its disk is mounted".to_owned()).into());
    }
    let data = data.as_ref().map_err(|error| corrupt(error.to_string()))?;
    let Some((_, last)) = data.bounds else {
        return match (survey.snapshot.event, survey.epochs.last()) {
            (Some(snapshot), Some(newest)) if snapshot > newest.number => {
                Err(Refusal::SnapshotStale { snapshot, last: newest.number }.into())
            }
            _ => plan.checked(pier),
        };
    };
    let identity = identity_of(data)?;
    let format = check_snapshot(&survey.snapshot, options.snapshot, last)?;
    let chk = pier.snapshot_dir();
    plan.steps.push(Step::MakeDir(temporary.clone()));
    for (name, _) in &survey.snapshot.files {
        plan.steps.push(Step::Copy { from: chk.join(name), to: temporary.join(name) });
    }
    plan.steps.extend([
        Step::MakeData { dir: temporary.clone(), number: last, version: 3, identity },
        Step::Text { dir: temporary.clone(), name: EPOC_FILE, text: format.text().to_owned() },
        Step::Text { dir: temporary.clone(), name: VERE_FILE, text: runtime.to_owned() },
        Step::Check { dir: temporary.clone(), identity },
        Step::Rename { from: temporary, to: log_dir.join(Layout::VERE.epoch_name(last)) },
    ]);
    plan.checked(pier)
}

/// The identity of the ship in a data file.
pub(super) fn identity_of(data: &DataSurvey) -> Result<Identity, Refusal> {
    data.meta.identity().ok_or_else(|| {
        let why: Vec<String> = data.meta.issues.iter().map(ToString::to_string).collect();
        Refusal::NoIdentity { why: format!("{}; run `verify`", why.join(", ")) }
    })
}

/// Fails unless the live snapshot is complete and its last event is `last`.
pub(super) fn check_snapshot(
    snapshot: &SnapshotFiles,
    claim: SnapshotClaim,
    last: u64,
) -> Result<EpochFormat, Refusal> {
    if !snapshot.is_whole() {
        return Err(Refusal::NoSnapshot);
    }
    if snapshot.has_patch() {
        return Err(Refusal::SnapshotPatch);
    }
    let event = match (snapshot.event, claim) {
        (Some(event), _) | (None, SnapshotClaim::OfEvent(event)) => event,
        (None, SnapshotClaim::InFile) => return Err(Refusal::SnapshotUnknown { last }),
    };
    if event != last {
        return Err(Refusal::SnapshotStale { snapshot: event, last });
    }
    let is_image = snapshot.files.iter().any(|(name, _)| name == "image.bin");
    Ok(if is_image { EpochFormat::Image } else { EpochFormat::NorthSouth })
}

/// The last release of Vere that wrote flat logs. A migration writes it to `vere.txt` of epoch 0.
pub(super) const FLAT_RUNTIME: &str = "2.12";
