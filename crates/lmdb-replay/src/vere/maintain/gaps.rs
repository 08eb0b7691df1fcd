//! Finds missing epochs from the first and last event of the others.

use std::path::Path;

use crate::vere::loss_record::LossRecord;
use crate::vere::maintain::error::{MaintainError, Refusal};
use crate::vere::maintain::step::at;
use crate::vere::pier::{DiskVersion, LOG_DIR, Pier};
use crate::vere::survey::Survey;

/// Fails if the pier at `root` lacks events between two epochs, or events that its live snapshot includes. The error
/// names the pier `source`, which is `root` or its original.
///
/// Events before the oldest epoch may have been chopped. Losses that `salvage` has recorded cannot be restored. Both
/// are accepted.
pub(crate) fn refuse_gaps(root: &Path, source: &Path) -> Result<(), MaintainError> {
    let pier = Pier::open_unlocked(root)?;
    if pier.disk_version() != DiskVersion::Epochs {
        return Ok(());
    }
    let survey = at(root, Survey::of(&pier))?;
    let refuse = |what: String| {
        let why = format!("{what}; restore the missing epoch, or copy the other events with `salvage`");
        Err(Refusal::Damaged { path: source.join(LOG_DIR), why }.into())
    };
    if survey.epochs.is_empty() {
        return refuse("there is no epoch".to_owned());
    }
    let recorded = at(root, LossRecord::read(&pier.log_dir()))?.unwrap_or_default().missing;
    let check = |end: Option<u64>, needed: u64| {
        let end = end.filter(|end| *end < needed);
        match end.and_then(|end| recorded.missing(end + 1, needed).iter().next()) {
            Some((first, last)) => refuse(format!("events {first} to {last} are missing")),
            None => Ok(()),
        }
    };
    // The last event so far. It is unknown after a corrupt data file, which the copy of that file reports.
    let mut end = None;
    for epoch in &survey.epochs {
        let Ok(data) = &epoch.data else {
            end = None;
            continue;
        };
        let (before, last) =
            data.bounds.map_or((epoch.number, epoch.number), |(first, last)| (first.saturating_sub(1), last));
        check(end, before)?;
        end = end.max(Some(last));
    }
    // An old runtime may have appended to the log beside the epochs.
    let beside = survey.top.as_ref().ok().and_then(|data| data.bounds).map_or(0, |(_, last)| last);
    check(end.map(|end| end.max(beside)), survey.snapshot.event.unwrap_or(0))
}
