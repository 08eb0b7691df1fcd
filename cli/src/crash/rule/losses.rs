//! The losses that leave each compared file whole: a source that is gone before its copy is, and a dropped update.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use samestep_sim::crash::{Action, FileState, Scope, Snapshot, Walk};

use super::ruling::Gap;
use super::{len_of, may_differ_by_chance};
use crate::crash::baseline::Baseline;
use crate::crash::calls;
use crate::crash::next_run::NextRun;
use crate::crash::node::{NoVerdict, Node};
use crate::crash::scene::Scene;

/// A file that the command reads, and then removes or empties. A lock or an expired log is none, because it is not read.
pub(in crate::crash) struct Source {
    path: PathBuf,
    /// The index of the step that discards it.
    pub(in crate::crash) step: usize,
    /// The files that may have got its data, each with the contents that a log has at that step.
    copies: Vec<(PathBuf, Option<FileState>)>,
}

/// The sources of the run without faults, if they have any copy.
pub(in crate::crash) fn sources(baseline: &Baseline, node: &Node) -> Result<Vec<Source>, NoVerdict> {
    let Baseline { old, new, appended, .. } = baseline;
    let (steps, recording) = (baseline.steps(), &baseline.end.run.recording);
    let is_gone = |path: &&PathBuf| new.get(*path).is_none_or(|it| len_of(*it) == 0);
    let gone = old.keys().filter(|path| len_of(old[*path]) > 0).filter(is_gone);
    let mut discarded: Vec<_> = gone.filter_map(|path| Some((calls::discard(steps, path)?, path))).collect();
    discarded.sort_unstable();
    if discarded.is_empty() {
        return Ok(Vec::new());
    }
    let is_copy =
        |path: &&PathBuf| len_of(new[*path]) > 0 && (!old.contains_key(*path) || appended.contains(*path));
    let first_write = |path: &Path| {
        calls::history(steps, path)
            .into_iter()
            .find(|it| matches!(it.action, Action::Write { .. }))
            .map(|it| it.time)
    };
    let written: Vec<_> =
        new.keys().filter(is_copy).filter_map(|path| Some((path, first_write(path)?))).collect();
    if written.is_empty() {
        return Ok(Vec::new());
    }
    // The first run reads these files from the machine, which leaves no footprint.
    let repeated = next_run(baseline, node, &Arc::new(recording.before.clone()))?;
    let (mut walk, mut sources) = (Walk::new(recording, Scope::Paths(Vec::new())), Vec::new());
    for ((step, names), path) in discarded {
        if !names.iter().any(|name| repeated.footprint.reads_at(name)) {
            continue;
        }
        // A log that grows by less than the source only mentions it.
        let has_room = |copy: &PathBuf| {
            old.get(copy).is_none_or(|it| len_of(new[copy]) >= len_of(*it) + len_of(old[path]))
        };
        let (earlier, later): (Vec<_>, Vec<_>) = written
            .iter()
            .filter(|(copy, _)| has_room(copy))
            .partition(|(_, time)| *time <= steps[step].time);
        walk.advance(step);
        // Without an earlier write, the data is only in memory at this step.
        let copies = if earlier.is_empty() {
            later.iter().map(|(copy, _)| ((*copy).clone(), None)).collect()
        } else {
            let logged = |copy| old.contains_key(copy).then(|| walk.file(copy));
            earlier.iter().map(|(copy, _)| ((*copy).clone(), logged(*copy))).collect()
        };
        sources.push(Source { path: path.clone(), step, copies });
    }
    sources.retain(|source| !source.copies.is_empty());
    Ok(sources)
}

/// A copy that is incomplete although its source is gone, and that the next run does not make whole.
pub(in crate::crash) fn lost_copy(
    scene: &Scene<'_>,
    node: &Node,
    sources: &[Source],
) -> Result<Option<(PathBuf, Gap)>, NoVerdict> {
    let Baseline { old, new, .. } = scene.baseline;
    let disk = &scene.aftermath.disk;
    // Contents under another name are not lost.
    let is_anywhere =
        |contents| disk.files(scene.baseline.subject().top()).into_values().any(|it| it == contents);
    for source in sources.iter().filter(|it| scene.state_of(&it.path) != old[&it.path]) {
        for (copy, logged) in &source.copies {
            let is_whole = |state| {
                state == new[copy] || logged.is_some_and(|it| state == it || len_of(state) > len_of(it))
            };
            if is_whole(scene.state_of(copy)) || is_anywhere(new[copy]) {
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
    for path in lacking.filter(|_| scene.aftermath.run.exit_code == Some(0)) {
        if !is_deferred(scene, node, path)? {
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
        || !disk.files(baseline.subject().top()).into_iter().any(is_journal)
    {
        return Ok(false);
    }
    let file_after = |disk: &Arc<Snapshot>| Ok(next_run(baseline, node, disk)?.file(disk, path));
    let once = [baseline.new[path], file_after(&Arc::new(baseline.end.run.recording.before.clone()))?];
    let file = next.file(disk, path);
    Ok(file == file_after(&baseline.end.disk)? || may_differ_by_chance(file, once))
}

fn next_run(baseline: &Baseline, node: &Node, disk: &Arc<Snapshot>) -> Result<Arc<NextRun>, NoVerdict> {
    baseline.next_runs.on(node, &baseline.end.run, disk)
}
