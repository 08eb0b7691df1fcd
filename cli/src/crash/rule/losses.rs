//! The losses that leave each compared file whole: a source that is gone before its copy is, and a dropped update.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use samestep_sim::crash::{FileState, Snapshot};

use super::copies::Source;
use super::ruling::Gap;
use super::{is_of_one_run, len_of, may_differ_by_chance};
use crate::crash::baseline::Baseline;
use crate::crash::next_run::NextRun;
use crate::crash::node::{NoVerdict, Node};
use crate::crash::scene::Scene;

/// A copy that is incomplete although its source is gone, and that the next run does not make whole.
pub(in crate::crash) fn lost_copy(
    scene: &Scene<'_>,
    node: &Node,
    sources: &[Source],
) -> Result<Option<(PathBuf, Gap)>, NoVerdict> {
    let Baseline { old, new, .. } = scene.baseline;
    let disk = &scene.aftermath.disk;
    // Contents under another name are not lost.
    let is_anywhere = |contents| disk.files(scene.baseline.area()).into_values().any(|it| it == contents);
    for source in sources.iter().filter(|it| scene.state_of(&it.path) != old[&it.path]) {
        for held in &source.copies {
            let copy = &held.path;
            if held.is_whole(scene) || is_anywhere(new[copy]) {
                continue;
            }
            if is_anywhere(old[&source.path]) {
                break;
            }
            if next_run(scene.baseline, node, disk)?.file(disk, copy) != new[copy] {
                return Ok(Some((copy.clone(), Gap::SourceGone)));
            }
        }
    }
    Ok(None)
}

/// The files that lack their update although the command has exited with 0 on a full disk.
pub(in crate::crash) fn dropped_updates(
    scene: &Scene<'_>,
    node: &Node,
) -> Result<Vec<(PathBuf, Gap)>, NoVerdict> {
    let Baseline { compared, old, new, appended, .. } = scene.baseline;
    let is_dropped = |path: &&PathBuf| {
        let state = scene.state_of(path);
        state != new[*path] && scene.baseline.is_version(path, state) && !appended.contains(*path)
    };
    // A log or a new file has no versions, and its length can vary a little.
    let is_short = |path: &&Path| {
        let growth = |state| len_of(state).saturating_sub(old.get(*path).map_or(0, |it| len_of(*it)));
        (appended.contains(*path) || !compared.iter().any(|it| it == path))
            && new.get(*path).is_some_and(|whole| growth(scene.state_of(path)) * 10 < growth(*whole) * 9)
    };
    let lacking =
        compared.iter().filter(is_dropped).map(PathBuf::as_path).chain(scene.failed_file().filter(is_short));
    let mut dropped = Vec::new();
    for path in lacking.filter(|it| scene.aftermath.run.exit_code == Some(0) && !scene.baseline.is_cache(it))
    {
        let repeated =
            next_run(scene.baseline, node, &Arc::new(scene.baseline.end.run.recording.before.clone()))?;
        // If such a file is an output, the next runs before a pass notice its loss.
        if !is_of_one_run(scene.baseline, &repeated, path) && !is_deferred(scene, node, path)? {
            dropped.push((path.to_owned(), Gap::Dropped));
        }
    }
    Ok(dropped)
}

/// Whether the update is in another file from which the next run gets it, as after a failed checkpoint of a store.
fn is_deferred(scene: &Scene<'_>, node: &Node, path: &Path) -> Result<bool, NoVerdict> {
    let (baseline, disk) = (scene.baseline, &scene.aftermath.disk);
    let next = next_run(baseline, node, disk)?;
    let is_journal = |(other, state): (PathBuf, FileState)| {
        len_of(state) > 0 && !baseline.is_version(&other, state) && next.reads_first(&other)
    };
    if next.symptom.is_some() && next_run(baseline, node, &baseline.end.disk)?.symptom.is_none()
        || !disk.files(baseline.area()).into_iter().any(is_journal)
    {
        return Ok(false);
    }
    let file_after = |disk: &Arc<Snapshot>| Ok(next_run(baseline, node, disk)?.file(disk, path));
    let once = [baseline.new[path], file_after(&Arc::new(baseline.end.run.recording.before.clone()))?];
    let file = next.file(disk, path);
    Ok(file == file_after(&baseline.end.disk)? || may_differ_by_chance(file, once))
}

pub(super) fn next_run(
    baseline: &Baseline,
    node: &Node,
    disk: &Arc<Snapshot>,
) -> Result<Arc<NextRun>, NoVerdict> {
    baseline.next_runs.on(node, &baseline.end.run, disk)
}
