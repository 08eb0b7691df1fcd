//! Remembers the verdicts of the check, so that it runs once for all states that look equal to it.
//!
//! A check is deterministic. If it has passed or failed without a look at some files, it does the same whatever those contain.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use samestep_sim::crash::Footprint;
use serde::{Deserialize, Serialize};

use super::baseline::Baseline;
use super::node::{Aftermath, Moment, NoVerdict, Node, OUTPUTS, Run, Symptom, TIME_MAX};

/// `None` is a pass.
pub(super) type Verdict = Option<Arc<Rejection>>;

/// A failed run of the check.
pub(super) struct Rejection {
    pub(super) symptom: Symptom,
    pub(super) footprint: Arc<Footprint>,
    /// The hash of the entries in the footprint.
    pub(super) digest: u64,
}

/// The things at which runs of the check have looked.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Coverage {
    /// Whether one of them is something that the command changes.
    pub(super) has_change: bool,
    pub(super) has_stdout: bool,
    /// A file that the command writes, but that meets no fault.
    pub(super) outside_file: Option<PathBuf>,
}

pub(super) struct Judge<'a> {
    baseline: &'a Baseline,
    pub(super) node: Node,
    changed: BTreeSet<&'a Path>,
    written_outside: BTreeSet<&'a Path>,
    /// The paths that each recent run of the check has read, with the verdicts by the digest of those entries.
    memory: Vec<(Arc<Footprint>, Verdicts)>,
    pub(super) coverage: Coverage,
}

type Verdicts = BTreeMap<(u64, Moment), Verdict>;

impl<'a> Judge<'a> {
    pub(super) fn new(baseline: &'a Baseline, node: Node) -> Self {
        let mut judge = Self {
            baseline,
            node,
            changed: baseline.changed_paths(true),
            written_outside: baseline.written_outside(),
            memory: Vec::new(),
            coverage: Coverage::default(),
        };
        if let Some(check) = &baseline.check {
            judge.node.check_limit = check.limit_for_similar_runs();
            judge.learn(&baseline.end, check);
        }
        judge
    }

    pub(super) fn check(&mut self, aftermath: &Aftermath) -> Result<Verdict, NoVerdict> {
        match self.recall(aftermath) {
            Some(known) => Ok(known),
            None => Ok(self.learn(aftermath, &self.node.run_check(aftermath)?)),
        }
    }

    /// Gives the check all the time that a run may take. If it ends, later runs get a limit that suits it.
    pub(super) fn check_patiently(&mut self, aftermath: &Aftermath) -> Result<Verdict, NoVerdict> {
        let check =
            Node { check_limit: TIME_MAX, deadline: None, ..self.node.clone() }.run_check(aftermath)?;
        if check.exit_code.is_some() {
            self.node.check_limit = self.node.check_limit.max(check.limit_for_similar_runs());
        }
        Ok(self.learn(aftermath, &check))
    }

    pub(super) fn recall(&self, aftermath: &Aftermath) -> Option<Verdict> {
        let memory = self.is_of_baseline(aftermath).then_some(&self.memory)?;
        let digests = aftermath.disk.digests(memory.iter().map(|(footprint, _)| &**footprint));
        digests.into_iter().zip(memory).find_map(|(digest, (footprint, verdicts))| {
            verdicts.get(&(digest, seen_part(aftermath.moment, footprint))).cloned()
        })
    }

    /// Returns the verdict of a run of the check.
    pub(super) fn learn(&mut self, aftermath: &Aftermath, check: &Run) -> Verdict {
        let coverage = self.coverage_of(aftermath, check);
        self.coverage.add(coverage);
        let known = self.memory.iter().position(|(footprint, _)| **footprint == check.recording.footprint);
        let new = || (Arc::new(check.recording.footprint.clone()), Verdicts::new());
        let (footprint, mut verdicts) = known.map_or_else(new, |index| self.memory.remove(index));
        let digest = aftermath.disk.digests([&*footprint])[0];
        let verdict = symptom_of(self.baseline, check)
            .map(|symptom| Arc::new(Rejection { symptom, footprint: Arc::clone(&footprint), digest }));
        if self.is_of_baseline(aftermath) {
            verdicts.insert((digest, seen_part(aftermath.moment, &footprint)), verdict.clone());
        }
        self.memory.insert(0, (footprint, verdicts));
        self.memory.truncate(FOOTPRINTS_MAX);
        verdict
    }

    pub(super) fn coverage_of(&self, aftermath: &Aftermath, check: &Run) -> Coverage {
        let footprint = &check.recording.footprint;
        Coverage {
            has_change: self.coverage.has_change
                || self.changed.iter().any(|path| footprint.contains(path))
                || aftermath.disk.digests([footprint]) != aftermath.run.recording.before.digests([footprint]),
            has_stdout: footprint.contains(OUTPUTS[0].as_ref()),
            outside_file: self.written_outside.iter().find(|path| footprint.reads(path)).map(PathBuf::from),
        }
    }

    /// A moment has only the lengths of the output, so it identifies that within one run.
    fn is_of_baseline(&self, aftermath: &Aftermath) -> bool {
        Arc::ptr_eq(&aftermath.run, &self.baseline.end.run)
    }
}

impl Rejection {
    pub(super) fn of(baseline: &Baseline, aftermath: &Aftermath, check: &Run) -> Option<Self> {
        let footprint = &check.recording.footprint;
        Some(Self {
            symptom: symptom_of(baseline, check)?,
            footprint: Arc::new(footprint.clone()),
            digest: aftermath.disk.digests([footprint])[0],
        })
    }
}

impl Coverage {
    pub(super) fn add(&mut self, other: Self) {
        self.has_change |= other.has_change;
        self.has_stdout |= other.has_stdout;
        self.outside_file = self.outside_file.take().or(other.outside_file);
    }
}

fn symptom_of(baseline: &Baseline, check: &Run) -> Option<Symptom> {
    Symptom::of(check, baseline.check.as_ref().map_or_default(Run::streams))
}

fn seen_part(moment: Moment, footprint: &Footprint) -> Moment {
    let output = [0, 1]
        .map(|index| if footprint.contains(OUTPUTS[index].as_ref()) { moment.output[index] } else { 0 });
    Moment { output, ..moment }
}

const FOOTPRINTS_MAX: usize = 32;
