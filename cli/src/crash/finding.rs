//! Repeats one crash, and explains the state that it leaves.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use samestep_sim::crash::{Action, FileState, Plan, Reach, Step, Walk};

use super::baseline::{Baseline, Files};
use super::calls::{self, Mistake};
use super::judge::error_line;
use super::node::{Aftermath, NoVerdict, Run, Space};
use super::points::Crash;
use crate::terminal::counted;

pub(super) struct Finding<'a> {
    baseline: &'a Baseline,
    pub(super) crash: Crash,
    pub(super) aftermath: Aftermath,
    /// The index of the last step before the crash.
    step: usize,
    plan: Plan,
    /// The files after the crash, and as the command saw them.
    left: Files,
    seen: Files,
    /// The disk at a kill or a power cut.
    walk: Option<Walk<'a>>,
    pub(super) check: Option<Run>,
    /// The files that are wrong, or that may have failed the check. The most likely one is first.
    pub(super) suspects: Vec<PathBuf>,
}

impl<'a> Finding<'a> {
    /// If the command has changed since the search, this is the nearest crash that it still has.
    /// `first` names the file to explain.
    pub(super) fn new(baseline: &'a Baseline, crash: Crash, first: Option<&str>) -> Result<Self, NoVerdict> {
        let (top, run) = (baseline.subject().top(), &baseline.end.run);
        let (aftermath, step, plan, walk) = match crash {
            Crash::FullDisk(fill) => {
                let aftermath = baseline.run_on_full_disk(&baseline.node, Space::Until(fill))?;
                (aftermath.clone(), aftermath.run.last_step(), Plan::KEEPS_ALL, None)
            }
            Crash::Kill { step } | Crash::PowerCut { step, .. } => {
                let step = (step..run.last_step())
                    .find(|it| !baseline.steps()[*it].is_amid_stores)
                    .unwrap_or(run.last_step());
                let mut walk = baseline.walk();
                walk.advance(step);
                let mut plan = Plan::KEEPS_ALL;
                if let Crash::PowerCut { is_far, plan: index, .. } = crash {
                    let plans = walk.plans(run.recording.reach(step, is_far).unwrap_or(Reach::RECENT));
                    plan = plans[index.min(plans.len() - 1)];
                }
                let aftermath = Aftermath {
                    disk: Arc::new(walk.snapshot(plan)),
                    run: Arc::clone(run),
                    moment: run.moment(step),
                };
                (aftermath, step, plan, Some(walk))
            }
        };
        let check =
            baseline.subject().check.as_ref().map(|_| baseline.node.run_check(&aftermath)).transpose()?;
        let left = aftermath.disk.files(top);
        let seen = walk.as_ref().map_or_else(|| left.clone(), |it| it.snapshot(Plan::KEEPS_ALL).files(top));
        let mut finding =
            Self { baseline, crash, aftermath, step, plan, left, seen, walk, check, suspects: Vec::new() };
        finding.suspects = match &finding.check {
            Some(check) => finding.suspects_of(check),
            None => baseline.wrong_files(&finding.aftermath).into_keys().collect(),
        };
        finding.suspects.sort_by_cached_key(|path| Some(&*baseline.subject().show(path)) != first);
        Ok(finding)
    }

    /// The files that the check has looked at, and that are not as after the run without faults.
    fn suspects_of(&self, check: &Run) -> Vec<PathBuf> {
        let Baseline { old, new, .. } = self.baseline;
        let all: BTreeSet<&PathBuf> =
            [&self.left, &self.seen, new].into_iter().flat_map(Files::keys).collect();
        let is_lost = |path: &Path| self.left.get(path) != self.seen.get(path);
        let untouched = self.aftermath.run.recording.before.files(self.baseline.subject().top());
        let is_suspect = |path: &&PathBuf| {
            let state = self.left.get(*path).or(old.get(*path).filter(|_| !untouched.contains_key(*path)));
            let is_directory =
                [&self.left, &self.seen, new].iter().any(|it| it.get(*path) == Some(&FileState::Directory));
            is_lost(path) || state != new.get(*path) && !is_directory
        };
        let mut suspects: Vec<PathBuf> = all.into_iter().filter(is_suspect).cloned().collect();
        // A check that has opened none of them may have listed their directory.
        let is_opened = |path: &PathBuf| check.recording.footprint.contains(path);
        if suspects.iter().any(is_opened) {
            suspects.retain(is_opened);
        }
        let message = check.last_lines().concat();
        suspects.sort_by_cached_key(|path| {
            let is_named = path.file_name().is_some_and(|name| message.contains(&*name.to_string_lossy()));
            (
                !is_lost(path),
                self.state_of(path) == old.get(path).copied().unwrap_or(FileState::Missing),
                !is_named,
            )
        });
        suspects
    }

    /// A run on a full disk may have left a file alone that the run without faults changes.
    fn state_of(&self, path: &Path) -> FileState {
        let is_untouched = || {
            matches!(self.crash, Crash::FullDisk(_))
                && !self
                    .steps()
                    .iter()
                    .filter(|it| calls::is_change(it) && it.action != Action::SetPermissions)
                    .flat_map(calls::paths)
                    .any(|it| path.starts_with(it))
        };
        self.left
            .get(path)
            .or_else(|| self.baseline.old.get(path).filter(|_| is_untouched()))
            .copied()
            .unwrap_or(FileState::Missing)
    }

    pub(super) fn is_failure(&self) -> bool {
        self.check.as_ref().map_or(!self.suspects.is_empty(), |check| check.exit_code != Some(0))
    }

    /// The steps until the crash.
    pub(super) fn steps(&self) -> &[Step] {
        &self.aftermath.run.recording.steps[..=self.step]
    }

    pub(super) fn headline(&self) -> String {
        let mut parts: Vec<String> =
            self.suspects.iter().take(1).map(|path| self.describe_file(path)).collect();
        if let Some(check) = &self.check {
            let line = error_line(check);
            parts.push(format!(
                "the check {}{}{line}",
                check.ending(),
                if line.is_empty() { "" } else { ": " }
            ));
        }
        format!("{}: {}", self.crash.fault().words(), parts.join(", and "))
    }

    /// The fault, in words.
    pub(super) fn event(&self) -> String {
        let call = calls::describe(&self.steps()[self.step], self.baseline.subject());
        match self.crash {
            Crash::Kill { .. } => format!("the command is killed after {call}"),
            Crash::PowerCut { .. } => format!("the power is cut after {call}"),
            Crash::FullDisk(_) => {
                let failed = self.steps().iter().find(|step| calls::has_failed(step));
                let path = failed
                    .map_or_else(|| "no file".to_owned(), |step| self.baseline.subject().show(&step.path));
                format!(
                    "the disk gets full in a write to {path}, and the command {}",
                    self.aftermath.run.ending()
                )
            }
        }
    }

    /// The calls that have led to the state of the first suspect.
    pub(super) fn calls(&self) -> Vec<String> {
        let mut steps =
            self.suspects.first().map(|path| calls::history(self.steps(), path)).unwrap_or_default();
        if !steps.iter().any(|step| calls::is_change(step)) {
            steps =
                self.steps().iter().filter(|step| calls::is_change(step) || calls::is_sync(step)).collect();
        }
        // A new file is often lost together with the one that it was to replace.
        let is_missed = |path| {
            self.baseline.old.contains_key(path)
                && !self.left.contains_key(path)
                && self.check.as_ref().is_some_and(|it| it.recording.footprint.contains(path))
        };
        steps.extend(
            self.steps().iter().filter(|step| matches!(step.action, Action::Unlink) && is_missed(&step.path)),
        );
        // All are elements of one slice.
        steps.sort_by_key(|step| std::ptr::from_ref(*step));
        // A node finds the end of a short write by one more attempt, which is no call of the program.
        steps.dedup_by(|next, short| {
            calls::has_failed(short) && calls::has_failed(next) && next.file == short.file
        });
        let mut lines: Vec<String> =
            steps.iter().map(|step| calls::describe(step, self.baseline.subject())).collect();
        lines.dedup();
        lines
    }

    pub(super) fn mistake(&self) -> Option<Mistake> {
        let path = self.suspects.first()?;
        let state = self.state_of(path);
        let is_lost = self.left.get(path) != self.seen.get(path);
        let is_old = state == self.baseline.old.get(path).copied().unwrap_or(FileState::Missing);
        let mistake =
            Mistake::find(calls::whole_calls(&self.aftermath.run.recording.steps, self.step), path, is_lost);
        let history = calls::history(self.steps(), path);
        let last_data = history.iter().rfind(|step| {
            matches!(
                step.action,
                Action::Write { .. } | Action::Truncate | Action::Resize(_) | Action::Sync { .. }
            )
        });
        let is_synced = last_data.is_none_or(|step| calls::is_sync(step));
        let has_new_entry = state == FileState::Missing
            || matches!(mistake, Some(Mistake::RenameWithoutSync | Mistake::RemovalFirst));
        if state == FileState::Missing && !is_old {
            Some(Mistake::RemovalFirst)
        } else if is_lost && self.plan.loses_metadata() && has_new_entry && (is_old || is_synced) {
            Some(Mistake::UnsyncedDirectory)
        } else if is_old {
            is_lost.then_some(Mistake::UnsyncedData)
        } else if self.check.is_some() && !history.iter().any(|step| step.action == Action::Truncate) {
            // The files of a store are not replaced as a whole, and its journal comes and goes.
            let is_torn = self.lost_and_kept(path).iter().all(|ranges| !ranges.is_empty());
            match mistake {
                Some(Mistake::RewriteInPlace) => Some(Mistake::PartialWrites),
                Some(Mistake::UnsyncedData) if is_torn => Some(Mistake::PartialWrites),
                Some(Mistake::RemovalFirst) if !self.baseline.old.contains_key(path) => {
                    is_lost.then_some(Mistake::PartialWrites)
                }
                other => other,
            }
        } else {
            mistake
        }
    }

    fn lost_and_kept(&self, path: &Path) -> [Vec<Range<u64>>; 2] {
        self.walk.as_ref().map(|walk| walk.lost_and_kept(self.plan, path)).unwrap_or_default()
    }

    /// The fate of the unsynced writes to each suspect, if any is lost.
    fn unsynced_writes(&self) -> Vec<String> {
        let mut lines = [Vec::new(), Vec::new()];
        for path in &self.suspects {
            let name = self.baseline.subject().show(path);
            for ((lines, word), ranges) in
                lines.iter_mut().zip(["lost", "kept"]).zip(self.lost_and_kept(path))
            {
                lines.extend(
                    ranges.iter().map(|it| format!("{word}: {name}, from offset {} to {}", it.start, it.end)),
                );
            }
        }
        if lines[0].is_empty() { Vec::new() } else { lines.concat() }
    }

    /// The indented lines below the headline. Each list has at most `lines_max` lines.
    pub(super) fn details(&self, lines_max: usize) -> String {
        let mut text = list("calls", self.calls(), lines_max);
        let _ = writeln!(text, "  fault: {}", self.event());
        text += &list("unsynced writes", self.unsynced_writes(), lines_max);
        text += &list(
            "other files in this state",
            self.suspects.iter().skip(1).map(|path| self.describe_file(path)).collect(),
            lines_max,
        );
        text +=
            &list("output of the check", self.check.iter().flat_map(Run::last_lines).collect(), lines_max);
        if let Some(mistake) = self.mistake() {
            let _ = writeln!(text, "  remedy: {}", mistake.remedy());
        }
        let frees_space =
            |step: &Step| matches!(step.action, Action::Truncate | Action::Resize(0) | Action::Unlink);
        if matches!(self.crash, Crash::FullDisk(_)) {
            if self.steps().iter().take_while(|step| !calls::has_failed(step)).any(frees_space) {
                text += "  note: another writer must take the space that the command has freed\n";
            }
        } else if self.check.is_some() && self.left == self.baseline.old && self.left == self.seen {
            text += "  note: no file has changed yet. A check must accept that while $SAMESTEP_EXIT_CODE is not 0\n";
        }
        if self.check.is_none() {
            text += "  note: if the program repairs or ignores such a file, use --check, which replaces this comparison\n";
        }
        text
    }

    fn describe_file(&self, path: &Path) -> String {
        let (state, new) = (self.state_of(path), self.baseline.new.get(path));
        let bytes = |len: u64| counted(usize::try_from(len).unwrap_or(usize::MAX), "byte");
        let words = match (state, new) {
            (FileState::Missing, _) => "is missing".to_owned(),
            _ if self.baseline.old.get(path) == Some(&state) => "has its old contents".to_owned(),
            _ if new == Some(&state) => "has its new contents".to_owned(),
            (FileState::File { len: 0, .. }, _) => "is empty".to_owned(),
            (FileState::File { len, hash: 0 }, _) => format!("has {} of zeros", bytes(len)),
            (FileState::File { len, .. }, Some(&FileState::File { len: whole, .. })) if len < whole => {
                format!("is short: it has {len} of {}", bytes(whole))
            }
            (_, None) if self.seen.get(path).is_some_and(|seen| *seen != state) => {
                "lacks unsynced writes".to_owned()
            }
            (_, None) if self.check.is_some() => "is left behind".to_owned(),
            _ => "has neither its old nor its new contents".to_owned(),
        };
        format!("{} {words}", self.baseline.subject().show(path))
    }
}

/// A heading with indented lines. A longer list loses its middle.
pub(super) fn list(heading: &str, mut lines: Vec<String>, lines_max: usize) -> String {
    if lines.len() > lines_max {
        let middle = 2..lines.len() + 3 - lines_max;
        lines.splice(middle.clone(), [format!("({} more)", middle.len())]);
    }
    if lines.is_empty() { String::new() } else { format!("  {heading}:\n    {}\n", lines.join("\n    ")) }
}
