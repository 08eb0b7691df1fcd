//! Recognizes the whole versions of a file that the command saves only on a full disk.

use std::path::{Path, PathBuf};

use samestep_sim::crash::{Action, FileState, Step};

use super::ruling::Gap;
use crate::crash::calls;
use crate::crash::points::Crash;
use crate::crash::scene::Scene;

/// The wrong files that no next run can judge, and the others. One whose write has failed is first.
pub(in crate::crash) fn unknown_and_wrong_files(scene: &Scene<'_>) -> (Vec<(PathBuf, Gap)>, Vec<PathBuf>) {
    let (mut unknown, mut wrong) = (Vec::new(), Vec::new());
    for path in scene.wrong_files() {
        match gap_of_version(scene, &path) {
            Some(gap) => unknown.push((path, gap)),
            None => wrong.push(path),
        }
    }
    let failed = scene.failed_file();
    wrong.sort_by_cached_key(|path| (Some(&**path) != failed, path.clone()));
    (unknown, wrong)
}

/// After a failed write, a command can save its error. If space comes back, it can also skip an update or save
/// a later date. The run without faults has no such version. Any other difference comes from the data that the write has lost.
pub(super) fn gap_of_version(scene: &Scene<'_>, path: &Path) -> Option<Gap> {
    let Crash::FullDisk(fill) = scene.crash else { return None };
    let (steps, state) = (&scene.aftermath.run.recording.steps, scene.state_of(path));
    let history = calls::history(steps, path);
    let replaces = |step: &&&Step| calls::source(step).is_some() && path.starts_with(&step.path);
    let mut own =
        history.iter().rev().take_while(|step| !matches!(step.action, Action::Create | Action::Truncate));
    if matches!(state, FileState::Missing | FileState::File { len: 0, .. })
        || own.clone().any(|step| calls::has_failed(step))
        || !own.any(|step| replaces(&step))
        || calls::renames_incomplete_file(&history)
    {
        return None;
    }
    let usual = calls::history(scene.baseline.steps(), path);
    let has_skipped = history.iter().filter(replaces).count() < usual.iter().filter(replaces).count();
    let has_usual_length = match (state, scene.baseline.new.get(path)) {
        (FileState::File { len, .. }, Some(FileState::File { len: whole, .. })) => len == *whole,
        (_, new) => new.is_some(),
    };
    let has_succeeded = scene.aftermath.run.exit_code == Some(0);
    if fill.failures.is_some() && (has_skipped || has_usual_length) {
        Some(if has_skipped && has_succeeded { Gap::Dropped } else { Gap::LaterVersion })
    } else {
        (!has_succeeded).then_some(Gap::SavedWithError)
    }
}
