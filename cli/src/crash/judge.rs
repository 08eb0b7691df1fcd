//! Remembers the verdicts of the check, so that it runs once for all states that look equal to it.
//!
//! A check is deterministic. If it has passed or failed without a look at some files, it does the same whatever those contain.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use samestep_sim::crash::Footprint;

use super::baseline::Baseline;
use super::node::{Aftermath, Moment, OUTPUTS, Run};

/// The cause of a failure. `None` is a pass.
pub(super) type Verdict = Option<String>;

pub(super) struct Judge<'a> {
    changed: BTreeSet<&'a Path>,
    /// Those of the latest runs of the check.
    footprints: Vec<Footprint>,
    /// For each of them, by the digest of its entries.
    verdicts: Vec<BTreeMap<(u64, Moment), Verdict>>,
    /// Whether a check has looked at something that the command changes.
    pub(super) has_seen_change: bool,
}

impl<'a> Judge<'a> {
    pub(super) fn new(baseline: &'a Baseline) -> Self {
        Self {
            changed: baseline.changed_paths(true),
            footprints: Vec::new(),
            verdicts: Vec::new(),
            has_seen_change: false,
        }
    }

    /// The crash must be one of the run without faults.
    pub(super) fn recall(&self, aftermath: &Aftermath) -> Option<Verdict> {
        let mut known =
            aftermath.disk.digests(&self.footprints).into_iter().zip(&self.footprints).zip(&self.verdicts);
        known.find_map(|((digest, footprint), verdicts)| {
            verdicts.get(&(digest, seen_part(aftermath.moment, footprint))).cloned()
        })
    }

    /// Returns the verdict of a run of the check after such a crash.
    pub(super) fn learn(&mut self, aftermath: &Aftermath, check: &Run) -> Verdict {
        let footprint = &check.recording.footprint;
        let digest = aftermath.disk.digests(std::slice::from_ref(footprint))[0];
        self.has_seen_change = self.has_seen_change || self.sees_change(aftermath, check);
        let known = self.footprints.iter().position(|it| it == footprint);
        let mut verdicts = known.map_or_else(BTreeMap::new, |index| {
            self.footprints.remove(index);
            self.verdicts.remove(index)
        });
        verdicts.insert((digest, seen_part(aftermath.moment, footprint)), verdict(check));
        self.footprints.insert(0, footprint.clone());
        self.verdicts.insert(0, verdicts);
        self.footprints.truncate(FOOTPRINTS_MAX);
        self.verdicts.truncate(FOOTPRINTS_MAX);
        verdict(check)
    }

    pub(super) fn sees_change(&self, aftermath: &Aftermath, check: &Run) -> bool {
        let footprint = std::slice::from_ref(&check.recording.footprint);
        self.changed.iter().any(|path| footprint[0].contains(path))
            || aftermath.disk.digests(footprint) != aftermath.run.recording.before.digests(footprint)
    }
}

pub(super) fn verdict(check: &Run) -> Verdict {
    (check.exit_code != Some(0)).then(|| format!("{} {}", check.ending(), error(check).0))
}

/// The line that most likely has the reason for a failure.
pub(super) fn error_line(check: &Run) -> String {
    error(check).1
}

fn error(check: &Run) -> (String, String) {
    samestep_compose::error_in(check.output.each_ref().map(|it| &it[..]), [&[]; 2]).unwrap_or_default()
}

fn seen_part(moment: Moment, footprint: &Footprint) -> Moment {
    let output = [0, 1]
        .map(|index| if footprint.contains(OUTPUTS[index].as_ref()) { moment.output[index] } else { 0 });
    Moment { output, ..moment }
}

const FOOTPRINTS_MAX: usize = 32;
