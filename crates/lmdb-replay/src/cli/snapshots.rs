//! Checks Vere's snapshots for `verify`: a serf loads each one, and its mug is compared with the log.

use std::path::{Path, PathBuf};

use super::interpreter::{InterpreterArgs, StartError};
use super::play::chain;
use super::progress::Progress;
use crate::machine::Machine;
use crate::play::recorded_mug;
use crate::vere::{Finding, Pier, Problem, SnapshotFiles, Survey, Verified};

/// Adds a finding for each unusable snapshot. Returns a text for each snapshot that could not be checked.
pub(super) fn check(
    interpreter: &InterpreterArgs,
    program: &Path,
    pier: &Pier,
    verified: &mut Verified,
    progress: &Progress,
) -> Result<Vec<String>, StartError> {
    let mut unchecked = Vec::new();
    for (path, files) in whole(pier, &verified.survey) {
        let mut skip =
            |why: &str| unchecked.push(format!("contents of the snapshot in {}: {why}", path.display()));
        if !files.has_north_and_south() {
            skip("only Vere 4 can load it");
            continue;
        }
        let why = match interpreter.start_serf(program, Some((&path, files)), progress) {
            Ok(mut serf) => match (serf.loaded_event(), serf.mug()) {
                (0, _) => {
                    skip("the serf found no state in it");
                    continue;
                }
                (event, found) => match recorded_mug(pier, event) {
                    Some(expected) if expected == found => continue,
                    Some(expected) => format!(
                        "it has mug {found:08x}, but the log recorded {expected:08x} for event {event}"
                    ),
                    None => {
                        skip(&format!("the serf loads it, but the log has no mug of event {event}"));
                        continue;
                    }
                },
            },
            Err(error @ StartError::Unloadable(..)) => chain(&error),
            Err(error) => return Err(error),
        };
        verified.findings.push(Finding { path, problem: Problem::SnapshotUnusable { why } });
    }
    Ok(unchecked)
}

/// The text for a check without a serf, if the pier has a snapshot.
pub(super) fn not_loaded(pier: &Pier, survey: &Survey) -> Option<String> {
    whole(pier, survey).next().map(|_| format!("contents of snapshots: {HOW_TO_CHECK}"))
}

/// The complete snapshots with their directories. The live snapshot is the last one.
fn whole<'s>(pier: &Pier, survey: &'s Survey) -> impl Iterator<Item = (PathBuf, &'s SnapshotFiles)> {
    let epochs = survey.epochs.iter().map(|epoch| (epoch.path.clone(), &epoch.snapshot));
    epochs.chain([(pier.snapshot_dir(), &survey.snapshot)]).filter(|(_, files)| files.is_whole())
}

pub(super) const HOW_TO_CHECK: &str = "`verify --replay --serf PROGRAM` checks them with Vere 3.x";
