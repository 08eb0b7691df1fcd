//! Applies the default rule to the states of a search, and chooses those that get a next run.
//!
//! A state without that run is never excused. It stays bad, or its file is already named as not checked.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use samestep_sim::crash::{CrashState, FileState, Plan, Walk};
use serde::{Deserialize, Serialize};

use super::blame::{Culprit, SUSPECTS_MAX};
use super::causes::{self, Key, Tail};
use super::results::Results;
use crate::args::Fault;
use crate::crash::baseline::{AREA, COMPARED};
use crate::crash::mistake::Evidence;
use crate::crash::node::NoVerdict;
use crate::crash::points::Crash;
use crate::crash::rule;
use crate::crash::rule::copies::Source;
use crate::crash::rule::losses::lost_copy;
use crate::crash::rule::ruling::{Form, Gap, Harm, Ruling};
use crate::crash::scene::{Scene, Suspect};

#[derive(Default)]
pub(super) struct Comparison {
    /// The files that a next run has repaired in some state.
    pub(super) repaired: BTreeSet<PathBuf>,
    /// The first file with a gap that forbids a pass, and the crash that has shown it.
    pub(super) doubtful: Option<(PathBuf, Crash, Gap)>,
    pub(super) gaps: BTreeMap<Gap, BTreeSet<PathBuf>>,
    /// The files whose data the command moves into others.
    pub(super) sources: Vec<Source>,
    /// The digests of the whole directory in the states whose copies of those were compared.
    copied: BTreeSet<u64>,
    /// By the digest of the compared files.
    seen: BTreeMap<(Fault, u64), Seen>,
    /// The digests of the whole directory in the states that had a file to judge.
    judged: BTreeSet<(Fault, u64)>,
    /// For each form of a cause's file, the simplest state that a next run has shown to be bad.
    confirmed: BTreeMap<(Key, Form), Tail>,
    /// For each kind of wrong file that stays bad, the index of its cause, and the fewest losses that it was seen with.
    settled: BTreeMap<Kind, (usize, (usize, Fault))>,
    /// The number of next runs that are left for the similar states of a file that is not checked.
    runs_left: BTreeMap<Similar, usize>,
}

/// The first state with some contents of the compared files. Its bad files stay bad, whatever the other files contain.
#[derive(Clone, Default)]
struct Seen {
    causes: BTreeSet<usize>,
    /// The indices of the files that its next run has excused.
    excused: BTreeSet<usize>,
}

/// A file, the fault, the form of the file, and whether it has lost data.
type Similar = (PathBuf, Fault, Form, bool);

/// A file that has neither its old nor its new contents.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Wrong {
    suspect: Suspect,
    form: Form,
    is_lost: bool,
    /// `None` if it has had no next run.
    ruling: Option<Ruling>,
}

/// The facts that decide the mistake of a compared file.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Kind {
    index: usize,
    /// Number of times that the command has replaced or truncated it.
    generation: usize,
    form: Form,
    is_lost: bool,
}

impl Comparison {
    /// Whether the rule holds for this file in each state so far, or a cause names it.
    pub(super) fn covers(&self, path: &Path) -> bool {
        !self.gaps.iter().any(|(gap, files)| gap.covers_file() && files.contains(path))
    }

    /// Such a file can only fail, so a long log need not cost a run for each of its lines.
    fn has_no_runs_left(&self, path: &Path, fault: Fault, form: Form, is_lost: bool) -> bool {
        !self.runs_left.is_empty() && self.runs_left.get(&(path.to_owned(), fault, form, is_lost)) == Some(&0)
    }
}

impl Results<'_> {
    /// Takes the state after a kill or a power cut, at the `step` that the walk has reached. The command saw the `intact` one.
    pub(super) fn compare(
        &mut self,
        walk: &mut Walk<'_>,
        (crash, step, plan): (Crash, usize, Plan),
        intact: &CrashState,
    ) -> Result<(), NoVerdict> {
        self.compare_copies(walk, (crash, step, plan))?;
        let (baseline, fault, state) = (self.baseline, crash.fault(), walk.state_of(COMPARED, plan));
        let lost_count = state.files.iter().zip(&intact.files).filter(|(left, seen)| left != seen).count();
        // Any later state of ext4 is a better example than one of the POSIX model.
        let losses = if crash.needs_posix() {
            usize::MAX
        } else {
            (lost_count + usize::from(plan.loses_metadata())).max(usize::from(plan != Plan::KEEPS_ALL))
        };
        let earlier = self.comparison.seen.get(&(fault, state.digest)).cloned();
        let is_open = |(index, file): &(usize, &FileState)| match &earlier {
            Some(earlier) => earlier.excused.contains(index),
            None => !baseline.allowed[*index].contains(file),
        };
        let (mut causes, mut open) =
            (earlier.iter().flat_map(|it| &it.causes).copied().collect::<BTreeSet<_>>(), Vec::new());
        for (index, &file) in state.files.iter().enumerate().filter(is_open) {
            let generation = baseline.replacements[index].partition_point(|it| *it <= step);
            let kind = Kind { index, generation, form: Form::of(file), is_lost: file != intact.files[index] };
            match self.comparison.settled.get(&kind) {
                Some((cause, least)) if *least <= (losses, fault) => _ = causes.insert(*cause),
                _ if self.comparison.has_no_runs_left(
                    &baseline.compared[index],
                    fault,
                    kind.form,
                    kind.is_lost,
                ) => {}
                _ => open.push(kind),
            }
        }
        // The next run also depends on the files that are not compared, such as a journal.
        let is_new =
            !open.is_empty() && self.comparison.judged.insert((fault, walk.state_of(AREA, plan).digest));
        if earlier.is_some() && !is_new {
            return Ok(());
        }
        let mut excused = BTreeSet::new();
        let mut scene = None;
        for kind in open {
            let path = &baseline.compared[kind.index];
            let evidence = Evidence {
                baseline,
                run: &baseline.end.run,
                step,
                path,
                state: state.files[kind.index],
                is_lost: kind.is_lost,
                loses_metadata: false,
                output_confirms: false,
            };
            let suspect = Suspect { path: path.clone(), mistake: evidence.mistake() };
            let mut wrong = Wrong { suspect, form: kind.form, is_lost: kind.is_lost, ruling: None };
            if self.needs_run(&wrong, losses, crash) {
                let scene = scene
                    .get_or_insert_with(|| Scene::of_kill(baseline, walk, step).with_plan(walk, crash, plan));
                wrong.ruling = Some(rule::judge(scene, &self.judge.node, path)?);
            }
            if let Some(cause) = self.take_wrong(crash, wrong, losses)? {
                self.comparison.settled.insert(kind, (cause, (losses, fault)));
                causes.insert(cause);
            } else {
                excused.insert(kind.index);
            }
        }
        self.count(crash, &causes);
        self.comparison.seen.entry((fault, state.digest)).or_insert(Seen { causes, excused });
        Ok(())
    }

    /// Whether the search can still pass. A loss that only forbids a pass needs no search otherwise.
    pub(super) fn is_spotless(&self) -> bool {
        self.causes.list.is_empty() && self.comparison.doubtful.is_none()
    }

    fn compare_copies(
        &mut self,
        walk: &mut Walk<'_>,
        (crash, step, plan): (Crash, usize, Plan),
    ) -> Result<(), NoVerdict> {
        if self.is_spotless()
            && self.comparison.sources.first().is_some_and(|source| source.step <= step)
            && self.comparison.copied.insert(walk.state_of(AREA, plan).digest)
        {
            let scene = Scene::of_kill(self.baseline, walk, step).with_plan(walk, crash, plan);
            if let Some((path, gap)) = lost_copy(&scene, &self.judge.node, &self.comparison.sources)? {
                self.add_gap(crash, gap, path);
            }
        }
        Ok(())
    }

    /// Judges the wrong `paths` after a full disk. A worker does that with the results from the start of its batch.
    pub(super) fn judge_full_disk(
        &self,
        scene: &Scene<'_>,
        paths: &[PathBuf],
    ) -> Result<Vec<Wrong>, NoVerdict> {
        let (mut found, mut bad_count) = (Vec::new(), 0);
        for path in paths {
            let form = Form::of(scene.state_of(path));
            if self.comparison.has_no_runs_left(path, Fault::FullDisk, form, false) {
                continue;
            }
            let mut wrong = Wrong { suspect: scene.examine(path, None), form, is_lost: false, ruling: None };
            if self.needs_run(&wrong, 0, scene.crash) {
                wrong.ruling = Some(rule::judge(scene, &self.judge.node, path)?);
            }
            bad_count += usize::from(matches!(wrong.ruling, None | Some(Ruling::Bad(_))));
            found.push(wrong);
            // A later file is mostly wrong because its own write has failed, and that write has its own full disk.
            if bad_count == SUSPECTS_MAX {
                break;
            }
        }
        Ok(found)
    }

    /// Drops the rulings that the results have made needless since, so that the size of a batch changes nothing.
    pub(super) fn take_wrong_files(&mut self, crash: Crash, files: Vec<Wrong>) -> Result<(), NoVerdict> {
        let mut causes = Vec::new();
        for mut wrong in files {
            if causes.len() == SUSPECTS_MAX
                || self.comparison.has_no_runs_left(&wrong.suspect.path, crash.fault(), wrong.form, false)
            {
                continue;
            }
            if !self.needs_run(&wrong, 0, crash) {
                wrong.ruling = None;
            }
            causes.extend(self.take_wrong(crash, wrong, 0)?);
        }
        self.count(crash, &causes.into_iter().collect());
        Ok(())
    }

    /// Notes that the rule cannot judge a file after this crash.
    pub(super) fn add_gap(&mut self, crash: Crash, gap: Gap, path: PathBuf) {
        let gap = if self.baseline.is_cache(&path) && gap != Gap::Blocked { Gap::Cache } else { gap };
        if gap.forbids_pass(self.baseline.old.get(&path)) {
            self.comparison.doubtful.get_or_insert_with(|| (path.clone(), crash, gap));
        }
        self.comparison.gaps.entry(gap).or_default().insert(path);
    }

    /// Whether a next run can give a new cause, or a better example of a known one.
    fn needs_run(&self, wrong: &Wrong, losses: usize, crash: Crash) -> bool {
        let (key, tail) = self.place_of(wrong, losses, crash.fault());
        self.causes.can_gain(&key, (crash.needs_posix(), Harm::Failure, tail))
            && self.comparison.confirmed.get(&(key, wrong.form)).is_none_or(|best| tail < *best)
    }

    fn place_of(&self, wrong: &Wrong, losses: usize, fault: Fault) -> (Key, Tail) {
        (
            causes::key_of(self.baseline, Some(&wrong.suspect)),
            (losses, wrong.suspect.mistake.is_none(), fault),
        )
    }

    /// Returns the index of its cause, if it is bad.
    fn take_wrong(&mut self, crash: Crash, wrong: Wrong, losses: usize) -> Result<Option<usize>, NoVerdict> {
        let (key, tail) = self.place_of(&wrong, losses, crash.fault());
        let Wrong { suspect, form, is_lost, ruling } = wrong;
        let harm = match ruling {
            None => None,
            Some(Ruling::Bad(effect)) => Some(effect.harm()),
            Some(Ruling::Repaired) => {
                self.comparison.repaired.insert(suspect.path);
                return Ok(None);
            }
            Some(Ruling::Unchecked(gap)) => {
                if let Some(limit) = runs_max(gap) {
                    let place = (suspect.path.clone(), crash.fault(), form, is_lost);
                    *self.comparison.runs_left.entry(place).or_insert(limit) -= 1;
                }
                self.add_gap(crash, gap, suspect.path);
                return Ok(None);
            }
        };
        let culprit = Culprit { suspect: Some(suspect), losses: harm.map(|_| losses) };
        let cause = self.causes.add(
            self.baseline,
            &self.judge.node,
            (crash, harm.unwrap_or(Harm::Unknown)),
            &culprit,
            None,
        )?;
        if harm.is_some() {
            self.comparison.confirmed.insert((key, form), tail);
        }
        Ok(Some(cause))
    }
}

/// The number of next runs per fault for a file with this gap, whose states can be as many as its writes.
const fn runs_max(gap: Gap) -> Option<usize> {
    match gap {
        Gap::Append { is_read: false } => Some(3),
        Gap::Append { is_read: true } | Gap::Commits | Gap::Varies | Gap::Blocked => Some(32),
        Gap::Rebuilt
        | Gap::Cache
        | Gap::Overwritten
        | Gap::SavedWithError
        | Gap::LaterVersion
        | Gap::SourceGone
        | Gap::Dropped => None,
    }
}
