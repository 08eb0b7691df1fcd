//! The second half of the default rule: after any crash, the next run leaves all files as it does without one.
//!
//! This notices a loss that no single file shows, such as a pointer to a missing file, or one half of a change of two files.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use samestep_sim::crash::{Action, FileState, Snapshot};

use super::versions::gap_of_version;
use super::{failure_of, is_of_one_run, may_differ_by_chance, temporary_entries, victim_of};
use crate::crash::baseline::Baseline;
use crate::crash::calls;
use crate::crash::next_run::NextRun;
use crate::crash::node::{NoVerdict, Node};
use crate::crash::scene::Scene;

/// The runs without faults, with which the next run after each crash is compared.
pub(in crate::crash) struct Restart<'a> {
    baseline: &'a Baseline,
    node: &'a Node,
    /// The run on the result of the first one.
    second: Arc<NextRun>,
    /// The first one again, at the time and with the random numbers of a next run.
    repeated: Arc<NextRun>,
    /// See [`outputs`].
    pub(in crate::crash) outputs: Vec<&'a Path>,
}

/// The ways in which the next run on one state differs from those runs.
pub(in crate::crash) struct Outcome {
    /// The temporary files on which the run fails, and the way in which it ends. The rest is from a run without them.
    pub(in crate::crash) block: Option<(BTreeSet<PathBuf>, String)>,
    pub(in crate::crash) difference: Option<Difference>,
}

pub(in crate::crash) enum Difference {
    /// With the way in which it ends.
    Fails(String),
    /// It does not restore this file, although all compared files show that the command has completed.
    Loses(PathBuf),
    /// It leaves this file with other contents. It may also end with the error of a run whose work is already done.
    Leaves(PathBuf, Option<String>),
}

impl<'a> Restart<'a> {
    pub(in crate::crash) fn new(baseline: &'a Baseline, node: &'a Node) -> Result<Self, NoVerdict> {
        let run = |disk| baseline.next_runs.on(node, &baseline.end.run, disk);
        let before = Arc::new(baseline.end.run.recording.before.clone());
        let (second, repeated) = (run(&baseline.end.disk)?, run(&before)?);
        Ok(Self { baseline, node, outputs: outputs(baseline, &repeated, &second), second, repeated })
    }

    /// Runs the command on the state of `scene`, and compares the `checked` files after that.
    pub(in crate::crash) fn judge(&self, scene: &Scene<'_>, checked: &[&Path]) -> Result<Outcome, NoVerdict> {
        let disk = &scene.aftermath.disk;
        let mut next = self.run(disk)?;
        let mut block = None;
        if let Some(symptom) = failure_of(&next, &self.second) {
            let ending = symptom.message.clone();
            let left = temporary_entries(scene);
            next = self.run(&Arc::new(disk.without_entries(&left)))?;
            if failure_of(&next, &self.second).is_some() {
                return Ok(Outcome { block: None, difference: Some(Difference::Fails(ending)) });
            }
            block = Some((left, ending));
        }
        let unusual = self.unusual_file(scene, &next, checked).or_else(|| self.damaged_input(scene, &next));
        let path = unusual.or_else(|| victim_of(self.baseline, &next, &self.second).map(PathBuf::as_path));
        let ending = next.symptom.as_ref().map(|it| it.message.clone());
        let difference = path.map(|it| Difference::Leaves(it.to_owned(), ending));
        let loss = || self.lost_output(scene, &next, checked).map(|it| Difference::Loses(it.to_owned()));
        Ok(Outcome { block, difference: difference.or_else(loss) })
    }

    /// An output that is still corrupt or missing after the `next` run, although all `checked` files have their new contents.
    /// Those files are the command's record of its progress, so no later run makes that output again.
    fn lost_output(&self, scene: &Scene<'_>, next: &NextRun, checked: &[&Path]) -> Option<&'a Path> {
        let Baseline { new, end, .. } = self.baseline;
        if checked.iter().any(|path| scene.state_of(path) != new[*path]) {
            return None;
        }
        self.outputs.iter().copied().find(|path| {
            let (state, whole) = (scene.state_of(path), new[*path]);
            let file = next.touched_file(path).unwrap_or(state);
            let once = [whole, self.repeated.file(&end.run.recording.before, path)];
            let is_rewritten =
                file != state && !next.appended.contains(*path) && !self.second.appended.contains(*path);
            let is_restored = [whole, self.second.file(&end.disk, path)].contains(&file)
                || is_rewritten && (once.contains(&file) || may_differ_by_chance(file, once));
            let is_appended_again = next.appended.contains(*path)
                && next.additions.get(*path) == self.repeated.additions.get(*path);
            state != whole && !is_restored && !is_appended_again
        })
    }

    /// A file that keeps the `next` run from leaving all of them as one run without faults does, or all as two runs do.
    fn unusual_file<'p>(&self, scene: &Scene<'_>, next: &NextRun, checked: &[&'p Path]) -> Option<&'p Path> {
        let Baseline { old, new, end, .. } = self.baseline;
        let old = |path: &Path| *old.get(path).unwrap_or(&FileState::Missing);
        // Times and random values must not excuse the loss of the other half of an update.
        let is_half_done = checked.iter().any(|path| scene.state_of(path) != old(path))
            && checked.iter().any(|path| scene.state_of(path) != new[*path]);
        let (mut unlike_one, mut unlike_two) = (None, None);
        for path in checked.iter().copied() {
            let (state, new) = (scene.state_of(path), new[path]);
            // No run without faults begins with a version from in between, so none can be compared.
            if ![old(path), new].contains(&state)
                && (self.baseline.is_version(path, state) || gap_of_version(scene, path).is_some())
            {
                continue;
            }
            let file = next.touched_file(path).unwrap_or(state);
            let once = [new, self.repeated.file(&end.run.recording.before, path)];
            match (once.contains(&file), self.second.file(&end.disk, path) == file) {
                (true, true) => {}
                (true, false) => unlike_two = unlike_two.or(Some(path)),
                (false, true) => unlike_one = unlike_one.or(Some(path)),
                (false, false) if !is_half_done && file != state && may_differ_by_chance(file, once) => {}
                (false, false) => return Some(path),
            }
        }
        unlike_one.and(unlike_two)
    }

    /// A new file that the crash has damaged, and that the `next` run reads and keeps.
    fn damaged_input(&self, scene: &Scene<'_>, next: &NextRun) -> Option<&'a Path> {
        let Baseline { old, new, appended, .. } = self.baseline;
        let is_damaged_input = |path: &&PathBuf| {
            let state = scene.state_of(path);
            !self.baseline.is_version(path, state) && next.touched_file(path) == Some(state)
        };
        let read = new.keys().filter(|path| next.footprint.reads_contents(path));
        let mut created = read.filter(|path| !old.contains_key(*path) && !appended.contains(*path));
        created.find(is_damaged_input).map(PathBuf::as_path)
    }

    fn run(&self, disk: &Arc<Snapshot>) -> Result<Arc<NextRun>, NoVerdict> {
        self.baseline.next_runs.on(self.node, &self.baseline.end.run, disk)
    }
}

/// The files to which the command delivers its results: its new files, and those to which it appends records.
///
/// An append is a record if it depends on the state of the other files, and precedes their last change or a sync of its file.
/// A file without records is a log, and no output. So is a file outside of the directory that each run creates under a new
/// name, and writes after that last change.
fn outputs<'a>(baseline: &'a Baseline, repeated: &NextRun, second: &NextRun) -> Vec<&'a Path> {
    let Baseline { old, new, appended, .. } = baseline;
    let last_changes: BTreeMap<&Path, usize> = baseline
        .steps()
        .iter()
        .enumerate()
        .filter(|(_, it)| calls::is_change(it))
        .map(|(at, it)| (&*it.path, at))
        .collect();
    let saved = baseline.saved_files().into_iter().filter(|it| !appended.contains(*it));
    let commit = saved.filter_map(|it| last_changes.get(it)).max();
    let is_early = |path: &Path| last_changes.get(path) < commit;
    let mut write_counts: BTreeMap<&Path, (usize, usize)> = BTreeMap::new();
    for (at, step) in baseline.steps().iter().enumerate() {
        let (all, committed) = write_counts.entry(&step.path).or_default();
        *all += usize::from(matches!(step.action, Action::Write { .. }));
        if Some(&at) < commit || matches!(step.action, Action::Sync { .. }) {
            *committed = *all;
        }
    }
    let has_records = |path: &Path| {
        let count = write_counts.get(path).map_or(0, |(_, committed)| *committed);
        let [first, second] = [repeated, second].map(|run| run.additions.get(path).into_iter().flatten());
        first.take(count).ne(second.take(count))
    };
    let created = baseline.uncompared_files().into_iter().filter(|it| !old.contains_key(*it));
    let grown =
        appended.iter().filter(|it| old.contains_key(*it) && new.contains_key(*it) && !baseline.is_cache(it));
    let is_output = |path: &&Path| {
        if appended.contains(*path) || second.appended.contains(*path) {
            has_records(path)
        } else {
            !is_of_one_run(baseline, repeated, path) || is_early(path)
        }
    };
    created.chain(grown.map(PathBuf::as_path)).filter(is_output).collect()
}
