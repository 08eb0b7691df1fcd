//! Repeats one crash, and explains the state that it leaves.

use std::fmt::Write as _;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use samestep_sim::crash::{Action, FileState, Step, Walk};

use super::baseline::Baseline;
use super::calls;
use super::judge::Rejection;
use super::mistake::Mistake;
use super::node::{LINES_MAX, NoVerdict, Node, Run, Symptom};
use super::points::Crash;
use super::rule;
use super::rule::ruling::{Effect, Gap, Ruling};
use super::scene::Scene;
use crate::signals;

pub(super) struct Finding<'a> {
    baseline: &'a Baseline,
    pub(super) scene: Scene<'a>,
    /// The disk at a kill or a power cut.
    walk: Option<Walk<'a>>,
    pub(super) check: Option<Run>,
    rejection: Option<Rejection>,
    /// The files that are wrong, or that may have failed the check. The one at fault is first.
    suspects: Vec<PathBuf>,
    /// The mistake in the file at fault, if the evidence supports its remedy.
    mistake: Option<Mistake>,
    /// Without a check, the behaviour of the next run on the file at fault.
    effect: Option<Effect>,
    /// Without a check, the other files that this run reads, and that have lost data. A journal is such a file.
    helpers: Vec<PathBuf>,
    /// The wrong files that are no failure. One without a gap is repaired.
    excused: Vec<(PathBuf, Option<Gap>)>,
}

/// The parts of a finding that reports need.
pub(super) struct Story {
    pub(super) crash: Crash,
    pub(super) file: Option<String>,
    pub(super) mistake: Option<Mistake>,
    pub(super) symptom: Option<Symptom>,
    pub(super) calls: Vec<String>,
    pub(super) headline: String,
    /// The lines below the headline, for the terminal and for `report.txt`.
    pub(super) brief: String,
    pub(super) full: String,
}

impl<'a> Finding<'a> {
    /// `first` names the file to explain.
    pub(super) fn new(
        baseline: &'a Baseline,
        node: &Node,
        crash: Crash,
        first: Option<&str>,
    ) -> Result<Self, NoVerdict> {
        let (scene, walk) = Scene::repeat(baseline, node, crash)?;
        let check = baseline.check.as_ref().map(|_| node.run_check(&scene.aftermath)).transpose()?;
        let rejection = check.as_ref().and_then(|check| Rejection::of(baseline, &scene.aftermath, check));
        let (unknown, mut suspects) = match check {
            Some(_) => (Vec::new(), rejection.iter().flat_map(|it| scene.suspects(it)).collect()),
            None => rule::versions::unknown_and_wrong_files(&scene),
        };
        suspects.sort_by_cached_key(|path| Some(&*baseline.subject().show(path)) != first);
        if let Some(rejection) = &rejection {
            let culprit = suspects.first().cloned();
            suspects.retain(|path| Some(path) == culprit.as_ref() || rejection.footprint.reads(path));
        }
        let excused = unknown.into_iter().map(|(path, gap)| (path, Some(gap))).collect();
        let (mistake, effect, helpers) = (None, None, Vec::new());
        let mut finding =
            Self { baseline, scene, walk, check, rejection, suspects, mistake, effect, helpers, excused };
        if finding.check.is_none() {
            finding.apply_default_rule(node)?;
        }
        finding.mistake = finding.find_mistake(node)?;
        Ok(finding)
    }

    /// Keeps only the suspects that the next run does not excuse.
    fn apply_default_rule(&mut self, node: &Node) -> Result<(), NoVerdict> {
        for path in std::mem::take(&mut self.suspects) {
            match rule::judge(&self.scene, node, &path)? {
                Ruling::Bad(effect) => {
                    self.effect.get_or_insert(effect);
                    self.suspects.push(path);
                }
                Ruling::Repaired => self.excused.push((path, None)),
                Ruling::Unchecked(gap) => self.excused.push((path, Some(gap))),
            }
        }
        let is_other = |path: &PathBuf| {
            self.baseline.compared.binary_search(path).is_err() && self.scene.has_lost_contents(path)
        };
        let others: Vec<_> = self.scene.losses().into_iter().filter(is_other).collect();
        if self.is_failure()
            && !others.is_empty()
            && let Ok(next) =
                self.baseline.next_runs.on(node, &self.baseline.end.run, &self.scene.aftermath.disk)
        {
            self.helpers = others.into_iter().filter(|path| next.footprint.reads(path)).collect();
        }
        Ok(())
    }

    fn find_mistake(&self, node: &Node) -> Result<Option<Mistake>, NoVerdict> {
        let Some(path) = self.suspects.first() else { return Ok(None) };
        let mistake = self.scene.examine(path, self.rejection.as_ref()).mistake;
        let aftermath = &self.scene.aftermath;
        if !self.helpers.is_empty() {
            let helpers = self.helpers.iter().map(PathBuf::as_path);
            let aftermath =
                aftermath.with_disk(Arc::new(aftermath.disk.with_files_of(&self.scene.intact, helpers)));
            if matches!(
                rule::judge(&Scene { aftermath, ..self.scene.clone() }, node, path)?,
                Ruling::Repaired
            ) {
                return Ok(Some(Mistake::UnsyncedJournal));
            }
        }
        if mistake != Some(Mistake::CreationInPlace) {
            return Ok(mistake);
        }
        // Another name for the incomplete file helps only if the check accepts the complete one.
        let disk = Arc::new(aftermath.disk.with_files_of(&self.baseline.end.disk, [&**path]));
        let passes = node.run_check(&aftermath.with_disk(disk))?.exit_code == Some(0);
        Ok(mistake.filter(|_| passes))
    }

    pub(super) fn story(&self) -> Result<Story, NoVerdict> {
        // Ctrl-C may have hit the processes of the check.
        if !self.is_failure() || signals::is_received() {
            return Err(NoVerdict(GONE.to_owned()));
        }
        Ok(Story {
            crash: self.scene.crash,
            file: self.suspects.first().map(|path| self.baseline.subject().show(path)),
            mistake: self.mistake,
            symptom: self.rejection.as_ref().map(|it| it.symptom.clone()),
            calls: self.calls(),
            headline: self.headline(),
            brief: self.details(LINES_MAX),
            full: self.details(usize::MAX),
        })
    }

    pub(super) fn is_failure(&self) -> bool {
        self.rejection.is_some()
            || !self.suspects.is_empty()
            || self.scene.aftermath.run.has_detector_report()
    }

    /// Whether a wrong file could not be judged.
    pub(super) fn has_gap(&self) -> bool {
        self.excused.iter().any(|(_, gap)| gap.is_some_and(Gap::covers_file))
    }

    /// A line for each wrong file that is no failure.
    pub(super) fn excuses(&self) -> Vec<String> {
        let line = |(path, gap): &(PathBuf, Option<Gap>)| match gap {
            None => format!("{}, but the next run repairs it\n", self.scene.describe_file(path)),
            Some(gap) => format!(
                "{}\nnot checked: {}\n",
                self.scene.describe_file(path),
                gap.describe(&self.baseline.subject().show(path))
            ),
        };
        self.excused.iter().map(line).collect()
    }

    /// The steps until the crash.
    pub(super) fn steps(&self) -> &[Step] {
        &self.scene.aftermath.run.recording.steps[..=self.scene.step]
    }

    pub(super) fn headline(&self) -> String {
        let file = self.suspects.first().map(|path| self.scene.describe_file(path));
        let check = self.rejection.as_ref().map(|it| format!("the check {}", it.symptom.message));
        let command = self.scene.aftermath.detected_bug().map(|it| format!("the command {}", it.message));
        format!(
            "{}: {}",
            self.scene.crash.fault().words(),
            command.into_iter().chain(file).chain(check).collect::<Vec<_>>().join(", and ")
        )
    }

    /// The calls that have led to the state of the first suspect.
    fn calls(&self) -> Vec<String> {
        let mut steps = self.suspects.first().map_or_default(|path| calls::history(self.steps(), path));
        if !steps.iter().any(|step| calls::is_change(step)) {
            steps =
                self.steps().iter().filter(|step| calls::is_change(step) || calls::is_sync(step)).collect();
        }
        // A new file is often lost together with the one that it was to replace.
        let is_missed = |path: &Path| {
            self.baseline.old.contains_key(path)
                && self.scene.state_of(path) == FileState::Missing
                && self.check.as_ref().is_some_and(|it| it.recording.footprint.contains(path))
        };
        steps.extend(
            self.steps().iter().filter(|step| matches!(step.action, Action::Unlink) && is_missed(&step.path)),
        );
        // All are elements of one slice.
        steps.sort_by_key(|step| std::ptr::from_ref(*step));
        // A node finds the end of a short write by one more attempt, which is no call of the program.
        let mut follows_short_write = false;
        steps.retain(|step| {
            let is_short = matches!(step.action, Action::Write { count: 1.., .. }) && calls::has_failed(step);
            !(std::mem::replace(&mut follows_short_write, is_short) && calls::has_failed(step))
        });
        let mut lines: Vec<String> =
            steps.iter().map(|step| calls::describe(step, self.baseline.subject())).collect();
        lines.dedup();
        lines
    }

    fn lost_and_kept(&self, path: &Path) -> [Vec<Range<u64>>; 2] {
        self.walk.as_ref().map_or_default(|walk| walk.lost_and_kept(self.scene.plan, path))
    }

    /// The fate of the unsynced writes to each suspect, if any is lost.
    fn unsynced_writes(&self) -> Vec<String> {
        let mut lines = [Vec::new(), Vec::new()];
        for path in self.suspects.iter().chain(&self.helpers) {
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
        let _ = writeln!(text, "  fault: {}", self.scene.event());
        text += &list("unsynced writes", self.unsynced_writes(), lines_max);
        if let Some(effect) = &self.effect {
            let _ = writeln!(text, "  effect: {effect}");
        }
        text += &list(
            "other files in this state",
            self.suspects
                .iter()
                .skip(1)
                .chain(&self.helpers)
                .map(|path| self.scene.describe_file(path))
                .collect(),
            lines_max,
        );
        let output = self.check.iter().flat_map(|check| {
            if lines_max == LINES_MAX { check.last_lines(lines_max) } else { check.all_lines() }
        });
        text += &list("output of the check", output.collect(), lines_max);
        let command = &self.scene.aftermath.run;
        if command.has_detector_report() {
            text += &list("output of the command", command.last_lines(lines_max), lines_max);
        }
        if let Some(mistake) = self.mistake {
            let _ = writeln!(text, "  remedy: {}", mistake.remedy());
        }
        if self.scene.lost_directory.is_some() {
            text += "  note: only --disk posix has this cause. ext4 survives it, because it keeps the order of all directories\n";
        }
        let frees_space =
            |step: &Step| matches!(step.action, Action::Truncate | Action::Resize(0) | Action::Unlink);
        if matches!(self.scene.crash, Crash::FullDisk(_)) {
            if self.steps().iter().take_while(|step| !calls::has_failed(step)).any(frees_space) {
                text += "  note: another writer must take the space that the command has freed\n";
            }
        } else if self.check.is_some() && !self.steps().iter().any(calls::is_change) {
            text += "  note: no file has changed yet. A check must accept that while $SAMESTEP_EXIT_CODE is not 0\n";
        }
        if self.effect.as_ref().is_some_and(|it| !matches!(it, Effect::Fails(_))) {
            text +=
                "  note: if the loss of this file is harmless, use --check, which replaces this comparison\n";
        }
        text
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

const GONE: &str =
    "a failure was gone when it was repeated. Has a file changed, or has the host killed a process?";
