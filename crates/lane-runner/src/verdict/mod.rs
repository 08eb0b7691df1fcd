//! Collects the runs of a lane and judges them.

use std::collections::BTreeMap;
use std::time::Duration;

use samestep_blame::Findings;
use samestep_replay_traits::{Digest, Expectation, Seed};
use serde::{Deserialize, Serialize};

use crate::files::lock::Entry;
use crate::verdict::compare::{Difference, first_difference};
use crate::verdict::diagnosis::Diagnosis;
use crate::verdict::secrets::{Unmasked, tell_apart};
use crate::verdict::simulation::Simulation;

/// The result of one run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The lane wrote this transcript.
    Transcript(String),
    /// A command failed, and has this transcript. It is compared with the others, because other runs may succeed.
    Unsuccessful { text: String, failure: RunFailure },
    /// The lane reported that it cannot run on this machine.
    Skipped { reason: String },
    /// The lane returned an error, or its process failed.
    Failed(RunFailure),
}

/// The failure of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RunFailure {
    /// The failure in one line, to follow "iteration 3".
    pub(crate) what: String,
    /// The last lines that the process printed.
    pub(crate) output_tail: String,
}

/// The runs of one lane so far.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Tally {
    #[serde(with = "crate::as_text::expectation")]
    expectation: Expectation,
    runs: Vec<Run>,
    /// The first [`TEXTS_MAX`] different transcripts, each with the lowest variation that wrote it.
    #[serde(rename = "transcripts", default)]
    texts: Vec<Written>,
    /// The cause of a mismatch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    diagnosis: Option<Diagnosis>,
    /// The calls that cause a mismatch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sources: Option<Findings>,
    /// Lines about the binary file in which the runs differ.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    inspection: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    simulation: Option<Simulation>,
}

/// One run, without its transcript.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Run {
    #[serde(rename = "iteration")]
    pub(crate) variation: u32,
    pub(crate) time_ns: u64,
    #[serde(flatten)]
    pub(crate) end: End,
    /// The failure of a command that has a transcript.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    command_failure: Option<RunFailure>,
}

/// The end of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "outcome", rename_all = "snake_case")]
pub(crate) enum End {
    Wrote {
        #[serde(with = "crate::as_text")]
        digest: Digest,
    },
    Skipped {
        reason: String,
    },
    Failed(RunFailure),
}

/// A transcript that some runs wrote.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Written {
    #[serde(rename = "iteration")]
    variation: u32,
    #[serde(with = "crate::as_text")]
    digest: Digest,
    text: String,
    /// Set if `text` is no longer the true transcript.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    masked: Option<Unmasked>,
}

/// Runs with equal transcripts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Group {
    /// The lowest variation of the group.
    pub(crate) variation: u32,
    /// Number of runs.
    pub(crate) run_count: u32,
    /// Their transcript.
    pub(crate) text: String,
}

impl Tally {
    pub(crate) fn new(expectation: Expectation) -> Self {
        Self {
            expectation,
            runs: Vec::new(),
            texts: Vec::new(),
            diagnosis: None,
            sources: None,
            inspection: None,
            simulation: None,
        }
    }

    /// Counts the run of `variation`, which took `busy`. Runs may come in any order.
    pub(crate) fn handle_run(&mut self, variation: u32, outcome: Outcome, busy: Duration) {
        let mut command_failure = None;
        let end = match outcome {
            Outcome::Unsuccessful { text, failure } => {
                command_failure = Some(failure);
                self.handle_transcript(variation, text)
            }
            Outcome::Transcript(text) => self.handle_transcript(variation, text),
            Outcome::Skipped { reason } => End::Skipped { reason },
            Outcome::Failed(failure) => End::Failed(failure),
        };
        let time_ns = u64::try_from(busy.as_nanos()).unwrap_or(u64::MAX);
        self.insert(Run { variation, time_ns, end, command_failure });
    }

    /// The two iterations of the mismatch that the verdict will show, if it shows one.
    pub(crate) fn mismatch(&self) -> Option<[u32; 2]> {
        match self.judge(Seed::new(0), Locked::Blessing, Skips::Allowed) {
            Verdict::Failed(Finding::Diverged(found)) => {
                Some([found.first.variation, found.second.variation])
            }
            _ => None,
        }
    }

    /// Records the cause of the mismatch.
    pub(crate) fn handle_diagnosis(&mut self, diagnosis: Diagnosis) {
        self.diagnosis = Some(diagnosis);
    }

    /// Records the sources of the mismatch. Call it after [`Self::handle_diagnosis`].
    pub(crate) fn handle_sources(&mut self, mut findings: Findings) {
        // Uninitialized memory, for example, depends on addresses too. The blamed factor is the better hint.
        if self.diagnosis.as_ref().is_some_and(|diagnosis| !diagnosis.cause.factors().is_empty()) {
            findings.causes.retain(|cause| cause.iter().any(|source| source.kind.is_call()));
        }
        self.sources = Some(findings).filter(|findings| !findings.causes.is_empty());
    }

    /// The transcript of all runs, if they agree and the lane must be deterministic.
    pub(crate) fn agreed_text(&self) -> Option<&str> {
        let verdict = self.judge(Seed::new(0), Locked::Blessing, Skips::Allowed);
        matches!(verdict, Verdict::Passed { .. }).then(|| self.texts[0].text.as_str())
    }

    pub(crate) fn handle_simulation(&mut self, simulation: Simulation) {
        self.simulation = Some(simulation);
    }

    pub(crate) fn simulation(&self) -> Option<&Simulation> {
        self.simulation.as_ref()
    }

    /// Records the explanation of the mismatch that the verdict will show, if it shows one.
    pub(crate) fn inspect(&mut self, explain: impl FnOnce(&Divergence) -> Option<String>) {
        if self.mismatch().is_some() {
            self.inspection = explain(&self.divergence());
        }
    }

    /// Adds runs of the same lane from another record.
    pub(crate) fn absorb(&mut self, other: Self) {
        // The inspection belongs to the pair of runs that is shown.
        if self.simulated_cause().is_none()
            && (other.simulated_cause().is_some() || self.inspection.is_none())
        {
            self.inspection = other.inspection;
        }
        self.diagnosis = self.diagnosis.take().or(other.diagnosis);
        self.sources = self.sources.take().or(other.sources);
        self.simulation =
            self.simulation.take().into_iter().chain(other.simulation).reduce(Simulation::merge);
        for written in other.texts {
            let variation = written.variation;
            if let End::Failed(failure) = self.keep(written) {
                self.insert(Run { variation, time_ns: 0, end: End::Failed(failure), command_failure: None });
            }
        }
        other.runs.into_iter().for_each(|run| self.insert(run));
    }

    /// Removes the transcripts and keeps their digests.
    pub(crate) fn drop_texts(&mut self) {
        self.texts.clear();
    }

    fn insert(&mut self, run: Run) {
        let at = self.runs.partition_point(|other| other.variation <= run.variation);
        self.runs.insert(at, run);
    }

    fn handle_transcript(&mut self, variation: u32, text: String) -> End {
        self.keep(Written { variation, digest: Entry::of(Seed::new(0), &text).digest, text, masked: None })
    }

    /// Keeps the text if it is among the first different ones by variation. Runs may come in any order.
    fn keep(&mut self, written: Written) -> End {
        let Written { variation, digest, .. } = written;
        if let Some(known) = self.texts.iter_mut().find(|known| known.digest == digest) {
            // Two machines can mask different values.
            if known.text != written.text && known.masked.is_none() && written.masked.is_none() {
                let what = format!(
                    "wrote a different transcript with the same digest as iteration {}",
                    known.variation
                );
                return End::Failed(RunFailure { what, output_tail: String::new() });
            }
            known.variation = known.variation.min(variation);
        } else {
            self.texts.push(written);
        }
        self.texts.sort_by_key(|known| known.variation);
        self.texts.truncate(TEXTS_MAX);
        End::Wrote { digest }
    }

    /// Whether further runs are pointless. After one failed process the lane has failed, and each further run might be
    /// slow.
    pub(crate) fn is_settled(&self) -> bool {
        self.runs.iter().any(|run| matches!(run.end, End::Failed(_)))
    }

    /// Whether the lane is a canary whose runs differ already.
    pub(crate) fn is_caught(&self) -> bool {
        self.expectation == Expectation::Differ && self.texts.len() > 1
    }

    /// Whether the lane has failed already, whatever further runs do.
    pub(crate) fn has_failed(&self) -> bool {
        self.is_settled() || self.expectation == Expectation::Same && self.digests().len() > 1
    }

    /// The runs, by variation.
    pub(crate) fn runs(&self) -> &[Run] {
        &self.runs
    }

    pub(crate) fn expectation(&self) -> Expectation {
        self.expectation
    }

    /// Number of runs so far.
    pub(crate) fn run_count(&self) -> u32 {
        u32::try_from(self.runs.len()).unwrap_or(u32::MAX)
    }

    /// Total time of all runs.
    pub(crate) fn busy(&self) -> Duration {
        self.runs.iter().map(|run| Duration::from_nanos(run.time_ns)).sum()
    }

    /// Mean time of a run.
    pub(crate) fn run_mean(&self) -> Duration {
        self.busy() / self.run_count().max(1)
    }

    /// The digests of the different transcripts, by the lowest variation that wrote each.
    pub(crate) fn digests(&self) -> Vec<Digest> {
        let mut digests = Vec::new();
        for run in &self.runs {
            if let End::Wrote { digest } = run.end
                && !digests.contains(&digest)
            {
                digests.push(digest);
            }
        }
        digests
    }

    /// Whether the kept texts match the digests of the runs. Checks records that were read from a file.
    pub(crate) fn is_sound(&self) -> bool {
        let is_written = |text: &Written| {
            let end = End::Wrote { digest: text.digest };
            Entry::of(Seed::new(0), &text.text).digest == text.masked.map_or(text.digest, |it| it.digest)
                && self.runs.iter().find(|run| run.end == end).map(|run| run.variation)
                    == Some(text.variation)
        };
        self.runs.is_sorted_by_key(|run| run.variation)
            && self.texts.iter().map(|text| text.digest).eq(self.digests().into_iter().take(TEXTS_MAX))
            && self.texts.iter().all(is_written)
            && !matches!(&self.simulation, Some(Simulation::Differed { transcripts: [a, b], .. }) if a == b)
    }

    /// Judges the lane after all runs. `seed` is the seed of the runs, and `locked` the state of the lock file.
    pub(crate) fn judge(&self, seed: Seed, locked: Locked, skips: Skips) -> Verdict {
        let mut first_skip = None;
        let mut skipped_count = 0;
        for Run { variation, end, .. } in &self.runs {
            match end {
                End::Failed(failure) => {
                    let (variation, failure) = (*variation, failure.clone());
                    return Verdict::Failed(Finding::Run { variation, failure });
                }
                End::Skipped { reason } => {
                    skipped_count += 1;
                    first_skip.get_or_insert((*variation, reason.clone()));
                }
                End::Wrote { .. } => {}
            }
        }
        let ran = self.runs.iter().find(|run| matches!(run.end, End::Wrote { .. }));
        if let Some((variation, reason)) = first_skip {
            return match (ran, skips) {
                (Some(run), _) => Verdict::Failed(Finding::SkippedInSome {
                    variation,
                    reason,
                    skipped_count,
                    ran_variation: run.variation,
                }),
                (None, Skips::Refused) => Verdict::Failed(Finding::SkipRefused { reason }),
                (None, Skips::Allowed) => Verdict::Skipped { reason },
            };
        }
        if let Some(Run { variation, command_failure: Some(failure), .. }) = self.runs.first()
            && self.runs.iter().all(|run| run.command_failure.is_some())
        {
            let what = format!("{}, and no run of the command succeeded", failure.what);
            let failure = RunFailure { what, ..failure.clone() };
            return Verdict::Failed(Finding::Run { variation: *variation, failure });
        }
        let digests = self.digests();
        match (self.expectation, digests.len()) {
            (_, 0) => Verdict::Failed(Finding::NoRun),
            (Expectation::Differ, 1) => {
                Verdict::Failed(Finding::CanaryAgreed { run_count: self.run_count() })
            }
            (Expectation::Differ, transcript_count) => Verdict::Caught { transcript_count },
            (Expectation::Same, 1) if self.simulated_cause().is_none() => {
                judge_agreed(&self.groups()[0], self.texts[0].entry(seed), locked)
            }
            (Expectation::Same, _) => Verdict::Failed(Finding::Diverged(Box::new(self.divergence()))),
        }
    }

    /// The groups whose transcripts were kept, by their lowest variation.
    fn groups(&self) -> Vec<Group> {
        let mut run_counts: BTreeMap<Digest, u32> = BTreeMap::new();
        for run in &self.runs {
            if let End::Wrote { digest } = run.end {
                *run_counts.entry(digest).or_default() += 1;
            }
        }
        let group = |Written { variation, digest, text, .. }: &Written| {
            let run_count = run_counts.get(digest).copied().unwrap_or_default();
            Group { variation: *variation, run_count, text: text.clone() }
        };
        self.texts.iter().map(group).collect()
    }

    /// The diagnosis and the transcripts of the simulated runs, if they blame a factor that the native runs do not.
    fn simulated_cause(&self) -> Option<(&Diagnosis, &[String; 2])> {
        let Some(Simulation::Differed { diagnosis, transcripts }) = &self.simulation else { return None };
        let known = self.diagnosis.as_ref().map_or(&[][..], |native| native.cause.factors());
        diagnosis
            .cause
            .factors()
            .iter()
            .any(|factor| !known.contains(factor))
            .then_some((diagnosis, transcripts))
    }

    fn divergence(&self) -> Divergence {
        let simulated = self.simulated_cause();
        let (first, second, rest_count) = if let Some((diagnosis, [first, second])) = simulated {
            let group = |variation, text: &String| Group { variation, run_count: 1, text: text.clone() };
            (group(diagnosis.base, first), group(diagnosis.other, second), 0)
        } else {
            let mut groups = self.groups().into_iter();
            let pair = groups.next().zip(groups.next());
            let (mut first, mut second) = pair.expect("the first two different transcripts must be kept");
            tell_apart([&mut first.text, &mut second.text]);
            let rest_count = self.run_count() - first.run_count - second.run_count;
            (first, second, rest_count)
        };
        let difference =
            first_difference(&first.text, &second.text).expect("texts with different digests must differ");
        let is_shown = |simulation: &Simulation| {
            simulated.is_some() || !matches!(simulation, Simulation::Differed { .. })
        };
        Divergence {
            first,
            second,
            difference,
            rest_count,
            diagnosis: self.diagnosis.clone(),
            sources: self.sources.clone(),
            simulation: self.simulation.clone().filter(is_shown),
            inspection: self.inspection.clone(),
        }
    }
}

fn judge_agreed(group: &Group, found: Entry, locked: Locked) -> Verdict {
    if group.text.is_empty() {
        return Verdict::Failed(Finding::Empty);
    }
    let compared = match locked {
        Locked::Blessing => LockCheck::Blessed,
        Locked::Optional => LockCheck::Unlocked,
        Locked::Absent => return Verdict::Failed(Finding::NotLocked { found }),
        Locked::Entry(entry) if entry.seed != found.seed => LockCheck::OtherSeed { locked: entry.seed },
        Locked::Entry(entry) if entry == found => LockCheck::Equal,
        Locked::Entry(locked) => {
            let group = Box::new(group.clone());
            return Verdict::Failed(Finding::NotAsLocked { found, locked, group });
        }
    };
    Verdict::Passed { entry: found, compared }
}

/// The state of the lock file for a lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Locked {
    /// The transcript must match this entry.
    Entry(Entry),
    /// There is no entry, or no lock file.
    Absent,
    /// There is no entry, and none is required.
    Optional,
    /// A new entry will be written.
    Blessing,
}

/// Whether a lane may be skipped in all runs. The stricter value is the greater one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Skips {
    Allowed,
    Refused,
}

/// The verdict on a lane.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// All runs wrote the expected transcript.
    Passed { entry: Entry, compared: LockCheck },
    /// The lane is a canary, and its runs differ.
    Caught { transcript_count: usize },
    /// The lane cannot run on this machine, or only the lock file has it.
    Skipped { reason: String },
    /// The lane failed.
    Failed(Finding),
}

/// The result of the comparison with the lock file, for a lane that passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LockCheck {
    Equal,
    OtherSeed { locked: Seed },
    Blessed,
    Unlocked,
}

/// The reason that a lane failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Finding {
    /// Two runs wrote different transcripts.
    Diverged(Box<Divergence>),
    /// The runs agree with each other, but not with the lock file.
    NotAsLocked { found: Entry, locked: Entry, group: Box<Group> },
    /// The lock file has no entry for the lane.
    NotLocked { found: Entry },
    /// A run failed.
    Run { variation: u32, failure: RunFailure },
    /// The transcript is empty.
    Empty,
    /// All runs of a canary agree.
    CanaryAgreed { run_count: u32 },
    /// Only some runs were skipped, so the ability to run depends on something that must not matter.
    SkippedInSome { variation: u32, reason: String, skipped_count: u32, ran_variation: u32 },
    /// All runs were skipped, and skips are not allowed.
    SkipRefused { reason: String },
    /// Only the lock file has the lane.
    Missing,
    /// There was no run.
    NoRun,
}

/// The reason for the failure of a lane that only the lock file has.
pub(crate) const MISSING: &str = "it is in the lock file, but is not a lane of this program: restore the lane, \
    remove its line, or pass --partial if another program has it";

/// Two groups of runs with different transcripts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Divergence {
    /// The runs that agree with the first run.
    pub(crate) first: Group,
    /// The next group.
    pub(crate) second: Group,
    /// Position of the first difference.
    pub(crate) difference: Difference,
    /// Number of runs in neither group.
    pub(crate) rest_count: u32,
    /// `None` if no experiments were made, as for runs on different machines.
    pub(crate) diagnosis: Option<Diagnosis>,
    /// `None` if no source was confirmed.
    pub(crate) sources: Option<Findings>,
    /// Lines about the binary file in which the runs differ.
    pub(crate) inspection: Option<String>,
    /// If the simulated runs differ, `first` and `second` are those runs. `diagnosis` is always about native runs.
    pub(crate) simulation: Option<Simulation>,
}

impl Divergence {
    /// The diagnosis of `first` and `second`, if they are simulated runs.
    pub(crate) fn simulated(&self) -> Option<&Diagnosis> {
        match &self.simulation {
            Some(Simulation::Differed { diagnosis, .. }) => Some(diagnosis),
            _ => None,
        }
    }
}

/// Number of different transcripts to keep per lane. Two are shown; for the others the digests are enough.
const TEXTS_MAX: usize = 8;

pub(crate) mod compare;
pub(crate) mod diagnosis;
mod secrets;
pub(crate) mod simulation;
#[cfg(test)]
mod tests;
