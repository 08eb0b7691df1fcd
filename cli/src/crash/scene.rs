//! The state after one crash, and the files that may be at fault in it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use samestep_sim::crash::{FileState, Fill, Plan, Snapshot, Walk};
use serde::{Deserialize, Serialize};

use super::baseline::Baseline;
use super::calls;
use super::judge::Rejection;
use super::mistake::{Evidence, Mistake};
use super::node::{Aftermath, NoVerdict, Node, OUTPUTS, Space};
use super::points::{Crash, Pass};
use crate::terminal::counted;

#[derive(Clone)]
pub(super) struct Scene<'a> {
    pub(super) baseline: &'a Baseline,
    pub(super) crash: Crash,
    /// The index of the last step before the crash.
    pub(super) step: usize,
    pub(super) plan: Plan,
    /// The directory whose unsynced entries the plan loses alone.
    pub(super) lost_directory: Option<PathBuf>,
    pub(super) aftermath: Aftermath,
    /// The disk as the command saw it.
    pub(super) intact: Arc<Snapshot>,
}

/// A file that may be at fault.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Suspect {
    pub(super) path: PathBuf,
    pub(super) mistake: Option<Mistake>,
}

impl<'a> Scene<'a> {
    /// The state after a crash, and for a kill or a power cut the walk that has led there. If the command has changed since
    /// the search, this is the nearest crash that it still has.
    pub(super) fn repeat(
        baseline: &'a Baseline,
        node: &Node,
        crash: Crash,
    ) -> Result<(Self, Option<Walk<'a>>), NoVerdict> {
        let (step, pass) = match crash {
            Crash::FullDisk(fill) => {
                let aftermath = baseline.run_on_full_disk(node, Space::Until(fill))?;
                return Ok((Self::of_full_disk(baseline, fill, aftermath), None));
            }
            Crash::Kill { step } => (step, Pass::Kills),
            Crash::PowerCut { step, losses, .. } => (step, Pass::PowerCuts(losses)),
        };
        let last = baseline.end.run.last_step();
        let step = (step..last).find(|it| !baseline.steps()[*it].is_amid_stores).unwrap_or(last);
        let mut walk = pass.walk(baseline);
        walk.advance(step);
        let mut plan = Plan::KEEPS_ALL;
        if let Crash::PowerCut { losses, plan: index, .. } = crash {
            let plans = losses.plans(baseline, &mut walk, step);
            plan = plans[index.min(plans.len() - 1)];
        }
        Ok((Self::of_kill(baseline, &walk, step).with_plan(&walk, crash, plan), Some(walk)))
    }

    /// A kill after `step`, which the walk must have reached.
    pub(super) fn of_kill(baseline: &'a Baseline, walk: &Walk<'_>, step: usize) -> Self {
        let (run, intact) = (&baseline.end.run, Arc::new(walk.snapshot(Plan::KEEPS_ALL)));
        let aftermath =
            Aftermath { disk: Arc::clone(&intact), run: Arc::clone(run), moment: run.moment(step) };
        let crash = Crash::Kill { step };
        Self { baseline, crash, step, plan: Plan::KEEPS_ALL, lost_directory: None, aftermath, intact }
    }

    pub(super) fn of_full_disk(baseline: &'a Baseline, fill: Fill, aftermath: Aftermath) -> Self {
        let (step, intact) = (aftermath.run.last_step(), Arc::clone(&aftermath.disk));
        let crash = Crash::FullDisk(fill);
        Self { baseline, crash, step, plan: Plan::KEEPS_ALL, lost_directory: None, aftermath, intact }
    }

    /// Another crash after the same step.
    pub(super) fn with_plan(&self, walk: &Walk<'_>, crash: Crash, plan: Plan) -> Self {
        let disk =
            if plan == Plan::KEEPS_ALL { Arc::clone(&self.intact) } else { Arc::new(walk.snapshot(plan)) };
        let lost_directory = walk.lost_directory(plan);
        Self { crash, plan, lost_directory, aftermath: self.aftermath.with_disk(disk), ..self.clone() }
    }

    pub(super) fn without_losses(&self) -> Self {
        Self {
            plan: Plan::KEEPS_ALL,
            lost_directory: None,
            aftermath: self.aftermath.with_disk(Arc::clone(&self.intact)),
            ..self.clone()
        }
    }

    pub(super) fn state_of(&self, path: &Path) -> FileState {
        if self.is_untouched(path) { self.baseline.old[path] } else { self.aftermath.disk.file(path) }
    }

    /// A run on a full disk may have left a file alone that the run without faults changes.
    fn is_untouched(&self, path: &Path) -> bool {
        self.baseline.old.contains_key(path) && !self.aftermath.run.recording.before.contains(path)
    }

    /// The entries whose contents, mode or time differ from those that the command saw.
    pub(super) fn losses(&self) -> BTreeSet<PathBuf> {
        if self.plan == Plan::KEEPS_ALL {
            return BTreeSet::new();
        }
        let disks = [&self.aftermath.disk, &self.intact];
        let mut paths: BTreeSet<_> = disks.iter().flat_map(|disk| disk.paths(self.baseline.area())).collect();
        paths.retain(|path| {
            disks[0].attributes(path) != disks[1].attributes(path) || self.has_lost_contents(path)
        });
        paths
    }

    pub(super) fn has_lost_contents(&self, path: &Path) -> bool {
        self.plan != Plan::KEEPS_ALL && self.aftermath.disk.file(path) != self.intact.file(path)
    }

    /// Whether the command has only appended to this file.
    pub(super) fn is_appended(&self, path: &Path) -> bool {
        match self.crash {
            Crash::FullDisk(_) => calls::appended_files(&self.aftermath.run.recording.steps).contains(path),
            Crash::Kill { .. } | Crash::PowerCut { .. } => self.baseline.appended.contains(path),
        }
    }

    /// The files that have neither their old nor their new contents.
    pub(super) fn wrong_files(&self) -> Vec<PathBuf> {
        let Self { baseline, aftermath: Aftermath { disk, run, .. }, .. } = self;
        let is_wrong = |path: &PathBuf| match baseline.compared.binary_search(path) {
            Ok(index) => !baseline.allowed[index].contains(&disk.file(path)),
            // After an error, the command may touch files that it otherwise leaves alone.
            Err(_) => {
                !baseline.old.contains_key(path)
                    && ![FileState::Directory, disk.file(path)].contains(&run.recording.before.file(path))
            }
        };
        let published = baseline.compared.iter().filter(|path| !baseline.old.contains_key(*path)).cloned();
        run.recording.before.paths(baseline.area()).chain(published).filter(is_wrong).collect()
    }

    /// The entries that the check may have noticed, and that are lost or not as after the run without faults. The most
    /// likely one is first.
    pub(super) fn suspects(&self, rejection: &Rejection) -> Vec<PathBuf> {
        let Self { baseline, aftermath: Aftermath { disk, run, .. }, .. } = self;
        let (area, losses, failed) = (baseline.area(), self.losses(), self.failed_file());
        let mut all: BTreeSet<_> = disk.paths(area).chain(run.recording.before.paths(area)).collect();
        all.extend(baseline.new.keys().chain(&losses).cloned());
        let changes = run.recording.steps[..=self.step].iter().filter(|step| calls::is_change(step));
        let last_changes: BTreeMap<_, _> = changes.map(|step| (step.path.as_os_str(), step.time)).collect();
        let mut ranked = Vec::new();
        // The check reads an untouched file from the machine, which leaves no footprint.
        for path in
            all.into_iter().filter(|path| rejection.footprint.may_show(path) || self.is_untouched(path))
        {
            let state = self.state_of(&path);
            let expected = match baseline.new.get(&path) {
                Some(new) => *new,
                None if baseline.old.contains_key(&path) => FileState::Missing,
                None => run.recording.before.file(&path),
            };
            if state == expected && !losses.contains(&path) {
                continue;
            }
            let is_named = path
                .file_name()
                .is_some_and(|name| rejection.symptom.message.contains(&*name.to_string_lossy()));
            let hints = [
                losses.contains(&path),
                ![state, expected].contains(&FileState::Directory),
                rejection.footprint.reads(&path),
                !baseline.is_version(&path, state),
                failed == Some(&path),
                is_named,
            ];
            ranked.push((Reverse((hints, last_changes.get(path.as_os_str()).copied())), path));
        }
        ranked.sort();
        ranked.into_iter().map(|(_, path)| path).collect()
    }

    /// Finds the mistake of a file.
    pub(super) fn examine(&self, path: &Path, rejection: Option<&Rejection>) -> Suspect {
        let evidence = Evidence {
            baseline: self.baseline,
            run: &self.aftermath.run,
            step: self.step,
            path,
            state: self.state_of(path),
            is_lost: self.has_lost_contents(path),
            loses_metadata: self.plan.loses_metadata() && rejection.is_some(),
            output_confirms: rejection
                .is_some_and(|it| OUTPUTS.iter().any(|path| it.footprint.contains(path.as_ref()))),
        };
        Suspect { path: path.to_owned(), mistake: evidence.mistake() }
    }

    /// The last name of the file that first met the full disk.
    pub(super) fn failed_file(&self) -> Option<&Path> {
        let steps = &self.aftermath.run.recording.steps;
        let failed = steps.iter().find(|step| calls::has_failed(step))?;
        steps.iter().rfind(|step| step.file == failed.file).map(|step| &*step.path)
    }

    /// The fault, in words.
    pub(super) fn event(&self) -> String {
        let (subject, run) = (self.baseline.subject(), &self.aftermath.run);
        let call = calls::describe(&run.recording.steps[self.step], subject);
        match (self.crash, &self.lost_directory) {
            (Crash::Kill { .. }, _) => format!("the command is killed after {call}"),
            (Crash::PowerCut { .. }, None) => format!("the power is cut after {call}"),
            (Crash::PowerCut { .. }, Some(lost)) => {
                format!(
                    "the power is cut after {call}, and {}/ loses its unsynced entries",
                    subject.show(lost)
                )
            }
            (Crash::FullDisk(fill), _) => {
                let failed = run.recording.steps.iter().find(|step| calls::has_failed(step));
                let path = failed.map_or_else(|| "no file".to_owned(), |step| subject.show(&step.path));
                format!(
                    "the disk gets full in a write to {path}, {}and the command {}",
                    if fill.failures.is_some() { "space comes back, " } else { "" },
                    run.ending()
                )
            }
        }
    }

    /// A file in this state, in words.
    pub(super) fn describe_file(&self, path: &Path) -> String {
        let (state, new) = (self.state_of(path), self.baseline.new.get(path));
        let has_check = self.baseline.check.is_some();
        let bytes = |len: u64| counted(usize::try_from(len).unwrap_or(usize::MAX), "byte");
        let words = match (state, new) {
            (FileState::Missing, _) => "is missing".to_owned(),
            _ if !self.has_lost_contents(path)
                && has_check
                && self.intact.attributes(path) != self.aftermath.disk.attributes(path) =>
            {
                "has an earlier mode, owner or time".to_owned()
            }
            (_, None) if self.has_lost_contents(path) && !self.intact.contains(path) => {
                "is back because its removal or rename is lost".to_owned()
            }
            _ if self.baseline.old.get(path) == Some(&state) => "has its old contents".to_owned(),
            _ if new == Some(&state) => "has its new contents".to_owned(),
            _ if self.baseline.is_version(path, state) => "has an earlier version".to_owned(),
            (FileState::File { len: 0, .. }, _) => "is empty".to_owned(),
            (FileState::File { len, hash: 0 }, _) => format!("has {} of zeros", bytes(len)),
            (FileState::File { len, .. }, Some(&FileState::File { len: whole, .. })) if len < whole => {
                format!("is short: it has {len} of {}", bytes(whole))
            }
            (_, None) if self.has_lost_contents(path) => "lacks unsynced writes".to_owned(),
            (_, None) if has_check => "is left behind".to_owned(),
            _ => "has neither its old nor its new contents".to_owned(),
        };
        format!("{} {words}", self.baseline.subject().show(path))
    }
}
