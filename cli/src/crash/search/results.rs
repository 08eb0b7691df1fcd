//! Counts the states of a search, and gives each bad one to its cause.

use std::collections::{BTreeMap, BTreeSet};

use samestep_sim::crash::Fill;

use super::blame::{Blame, Culprit};
use super::causes::{self, Causes, Key};
use super::comparison::Comparison;
use super::full_disk::Outcome;
use super::restarts::Restarts;
use crate::args::{Disk, Fault};
use crate::crash::baseline::Baseline;
use crate::crash::judge::{Judge, Verdict};
use crate::crash::node::{NoVerdict, Node, Space, Symptom, TIME_MAX};
use crate::crash::points::Crash;
use crate::crash::rule::ruling::Harm;
use crate::crash::scene::{Scene, Suspect};
use crate::report::Tally;
use crate::terminal::note;

pub(super) struct Results<'a> {
    pub(super) baseline: &'a Baseline,
    pub(super) disk: Disk,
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
    pub(super) comparison: Comparison,
    pub(super) restarts: Restarts,
}

impl<'a> Results<'a> {
    pub(super) fn new(baseline: &'a Baseline, node: Node, disk: Disk) -> Self {
        Self {
            baseline,
            disk,
            judge: Judge::new(baseline, node),
            tallies: BTreeMap::new(),
            causes: Causes::default(),
            points_tried: 0,
            points_left: 0,
            doubt: None,
            blame: Blame::default(),
            hangs: BTreeSet::new(),
            comparison: Comparison::default(),
            restarts: Restarts::default(),
        }
    }

    pub(super) fn state_count(&self) -> usize {
        self.tallies.values().map(|it| it.states).sum()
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
        let cause = self.add(scene.crash, &culprit, &rejection.symptom)?;
        self.count(scene.crash, &[cause].into());
        Ok(())
    }

    pub(super) fn take_full_disk(&mut self, fill: Fill, outcome: Outcome) -> Result<(), NoVerdict> {
        let crash = Crash::FullDisk(fill);
        let (coverage, symptom, suspects) = match outcome {
            Outcome::Checked { coverage, symptom, suspects } => (coverage, symptom, suspects),
            Outcome::Compared { unknown, mut losses, wrong } => {
                // The worker had the results from the start of its batch, whose size must change nothing.
                losses.retain(|_| self.is_spotless());
                for (path, gap) in unknown.into_iter().chain(losses) {
                    self.add_gap(crash, gap, path);
                }
                return self.take_wrong_files(crash, wrong);
            }
            Outcome::Detected(symptom) => {
                let cause = self.add(crash, &Culprit { suspect: None, losses: Some(0) }, &symptom)?;
                self.count(crash, &[cause].into());
                return Ok(());
            }
        };
        self.judge.coverage.add(coverage);
        let Some(symptom) = symptom else {
            self.count(crash, &BTreeSet::new());
            return Ok(());
        };
        let known = self.blame.recall(self.baseline, &suspects, &symptom);
        let Some(known) = known.filter(|it| !self.may_be_slow(&symptom, Some(it))) else {
            // The disk was in another process.
            let aftermath = self.baseline.run_on_full_disk(&self.baseline.node, Space::Until(fill))?;
            let verdict = self.judge.check(&aftermath)?;
            return self.take_verdict(&Scene::of_full_disk(self.baseline, fill, aftermath), verdict);
        };
        let cause = self.add(crash, &Culprit { suspect: Some(known), losses: Some(0) }, &symptom)?;
        self.count(crash, &[cause].into());
        Ok(())
    }

    /// Whether the check has only reached its short limit, and might pass with more time.
    fn may_be_slow(&self, symptom: &Symptom, suspect: Option<&Suspect>) -> bool {
        symptom.is_timeout && !self.hangs.contains(&causes::key_of(self.baseline, suspect))
    }

    fn add(&mut self, crash: Crash, culprit: &Culprit, symptom: &Symptom) -> Result<usize, NoVerdict> {
        // A timeout that may not be confirmed must not replace an example.
        let is_repeated_hang = symptom.is_timeout
            && culprit.suspect.as_ref().is_none_or(|it| self.causes.has(self.baseline, it));
        let culprit = Culprit {
            suspect: culprit.suspect.clone(),
            losses: culprit.losses.filter(|_| !is_repeated_hang),
        };
        self.causes.add(self.baseline, &self.judge.node, (crash, Harm::Failure), &culprit, Some(symptom))
    }

    /// Counts a state with the causes that have these indices.
    pub(super) fn count(&mut self, crash: Crash, causes: &BTreeSet<usize>) {
        let tally = self.tallies.entry(crash.fault()).or_default();
        tally.states += 1;
        tally.bad_states += usize::from(!causes.is_empty());
        for index in causes {
            *self.causes.list[*index].state_counts.entry(crash.fault()).or_default() += 1;
        }
    }
}
