//! Counts the states of a search, and gives each bad one to its cause.

use std::collections::{BTreeMap, BTreeSet};

use samestep_sim::crash::{CrashState, FileState, Fill, Plan};

use super::blame::{Blame, Culprit};
use super::causes::{self, Causes, Key};
use super::full_disk::Outcome;
use crate::args::Fault;
use crate::crash::baseline::Baseline;
use crate::crash::judge::{Judge, Symptom, Verdict};
use crate::crash::mistake::Evidence;
use crate::crash::node::{NoVerdict, Node, Space, TIME_MAX};
use crate::crash::points::Crash;
use crate::crash::scene::{Scene, Suspect};
use crate::report::Tally;
use crate::terminal::note;

pub(super) struct Results<'a> {
    pub(super) baseline: &'a Baseline,
    pub(super) judge: Judge<'a>,
    pub(super) tallies: BTreeMap<Fault, Tally>,
    pub(super) causes: Causes,
    pub(super) points_tried: usize,
    pub(super) points_left: usize,
    /// The reason why the search cannot pass.
    pub(super) doubt: Option<String>,
    blame: Blame,
    /// The causes for which the check has not ended within the longest limit.
    hangs: BTreeSet<Key>,
    /// For each kind of wrong file under the default rule, the index of its cause, and the fewest losses that it was seen with.
    wrong_files: BTreeMap<WrongFile, (usize, usize)>,
}

/// The facts that decide the mistake of a compared file.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct WrongFile {
    index: usize,
    /// Number of times that the command has replaced or truncated it.
    generation: usize,
    is_missing: bool,
    is_lost: bool,
}

impl<'a> Results<'a> {
    pub(super) fn new(baseline: &'a Baseline, node: Node) -> Self {
        Self {
            baseline,
            judge: Judge::new(baseline, node),
            tallies: BTreeMap::new(),
            causes: Causes::default(),
            points_tried: 0,
            points_left: 0,
            doubt: None,
            blame: Blame::default(),
            hangs: BTreeSet::new(),
            wrong_files: BTreeMap::new(),
        }
    }

    pub(super) fn state_count(&self) -> usize {
        self.tallies.values().map(|it| it.states).sum()
    }

    /// Applies the default rule to the `state` after a kill or a power cut. The command saw the `intact` one.
    pub(super) fn compare(
        &mut self,
        crash: Crash,
        step: usize,
        plan: Plan,
        [state, intact]: [&CrashState; 2],
    ) -> Result<(), NoVerdict> {
        let baseline = self.baseline;
        let lost_count = state.files.iter().zip(&intact.files).filter(|(left, seen)| left != seen).count();
        let losses = lost_count + usize::from(plan.loses_metadata());
        let mut causes = BTreeSet::new();
        for (index, &file) in
            state.files.iter().enumerate().filter(|(index, it)| !baseline.allowed[*index].contains(it))
        {
            let is_lost = file != intact.files[index];
            let generation = baseline.replacements[index].partition_point(|it| *it <= step);
            let kind = WrongFile { index, generation, is_missing: file == FileState::Missing, is_lost };
            if let Some((cause, _)) = self.wrong_files.get(&kind).filter(|(_, least)| *least <= losses) {
                causes.insert(*cause);
                continue;
            }
            let path = &baseline.compared[index];
            let evidence = Evidence {
                baseline,
                run: &baseline.end.run,
                step,
                path,
                state: file,
                is_lost,
                loses_metadata: false,
                output_confirms: false,
            };
            let suspect = Some(Suspect { path: path.clone(), mistake: evidence.mistake() });
            let cause = self.add(crash, &Culprit { suspect, losses: Some(losses) }, None)?;
            self.wrong_files.insert(kind, (cause, losses));
            causes.insert(cause);
        }
        self.count(crash, &causes);
        Ok(())
    }

    pub(super) fn take_verdict(&mut self, scene: &Scene<'_>, verdict: Verdict) -> Result<(), NoVerdict> {
        let Some(rejection) = verdict else {
            self.count(scene.crash, &BTreeSet::new());
            return Ok(());
        };
        let culprit = self.blame.find(scene, &rejection, &mut self.judge, &self.causes);
        if self.may_be_slow(&rejection.symptom, culprit.suspect.as_ref()) {
            note(&format!(
                "  the check is slow after a crash, so it runs again for up to {} simulated seconds",
                TIME_MAX.as_secs()
            ));
            let verdict = self.judge.check_patiently(&scene.aftermath)?;
            if !verdict.as_ref().is_some_and(|it| it.symptom.is_timeout) {
                return self.take_verdict(scene, verdict);
            }
            self.hangs.insert(causes::key_of(self.baseline, culprit.suspect.as_ref()));
        }
        let cause = self.add(scene.crash, &culprit, Some(&rejection.symptom))?;
        self.count(scene.crash, &[cause].into());
        Ok(())
    }

    pub(super) fn take_full_disk(&mut self, fill: Fill, outcome: Outcome) -> Result<(), NoVerdict> {
        let Outcome { coverage, symptom, mut suspects } = outcome;
        self.judge.coverage.add(coverage);
        if let Some(symptom) = &symptom {
            let known = self.blame.recall(self.baseline, &suspects, symptom);
            let Some(known) = known.filter(|it| !self.may_be_slow(symptom, Some(it))) else {
                // The disk was in another process.
                let aftermath = self.baseline.run_on_full_disk(&self.baseline.node, Space::Until(fill))?;
                let verdict = self.judge.check(&aftermath)?;
                return self.take_verdict(&Scene::of_full_disk(self.baseline, fill, aftermath), verdict);
            };
            suspects = vec![known];
        }
        let crash = Crash::FullDisk(fill);
        let add =
            |suspect| self.add(crash, &Culprit { suspect: Some(suspect), losses: Some(0) }, symptom.as_ref());
        let causes = suspects.into_iter().map(add).collect::<Result<_, _>>()?;
        self.count(crash, &causes);
        Ok(())
    }

    /// Whether the check has only reached its short limit, and might pass with more time.
    fn may_be_slow(&self, symptom: &Symptom, suspect: Option<&Suspect>) -> bool {
        symptom.is_timeout && !self.hangs.contains(&causes::key_of(self.baseline, suspect))
    }

    fn add(
        &mut self,
        crash: Crash,
        culprit: &Culprit,
        symptom: Option<&Symptom>,
    ) -> Result<usize, NoVerdict> {
        // A timeout that may not be confirmed must not replace an example.
        let is_repeated_hang = symptom.is_some_and(|it| it.is_timeout)
            && culprit.suspect.as_ref().is_none_or(|it| self.causes.has(self.baseline, it));
        let culprit = Culprit {
            suspect: culprit.suspect.clone(),
            losses: culprit.losses.filter(|_| !is_repeated_hang),
        };
        self.causes.add(self.baseline, &self.judge.node, crash, &culprit, symptom)
    }

    /// Counts a state with the causes that have these indices.
    fn count(&mut self, crash: Crash, causes: &BTreeSet<usize>) {
        let tally = self.tallies.entry(crash.fault()).or_default();
        tally.states += 1;
        tally.bad_states += usize::from(!causes.is_empty());
        for index in causes {
            *self.causes.list[*index].state_counts.entry(crash.fault()).or_default() += 1;
        }
    }
}
