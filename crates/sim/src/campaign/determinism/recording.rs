//! The data that two runs of one seed must have in common.

use serde::{Deserialize, Serialize};

use crate::campaign::replay_line::Replay;
use crate::failure::Divergence;
use crate::kernel::time::SimTime;
use crate::kernel::trace::checkpoints::TraceCheckpoints;
use crate::kernel::trace::{Payloads, TraceEvent, Traced};
use crate::run::RunReport;
use crate::run::request::Outcome;

impl Outcome {
    /// The data of this outcome that is compared with other runs.
    pub(crate) fn recording(&self) -> RunRecording {
        let checks =
            self.checks.results().into_iter().map(|(name, stats)| format!("check {name}: {stats:?}"));
        let states = self.states.iter().map(|(key, value)| format!("state {key}: {value}"));
        RunRecording::of(&self.report, checks.chain(states).collect())
    }
}

/// The data of a run that is compared, and the events that locate a difference.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct RunRecording {
    pub(crate) seed: u64,
    pub(crate) hash: u64,
    pub(crate) events: u64,
    pub(crate) polls: u64,
    pub(crate) ended_at: SimTime,
    /// The kinds of its failures.
    pub(crate) failures: Vec<String>,
    /// The decisions, if they were kept.
    pub(crate) tape: String,
    /// One line for each check with its statistics, and one for each published state at the end.
    pub(crate) tables: Vec<String>,
    /// `None` unless checkpoints were kept.
    pub(crate) checkpoints: Option<TraceCheckpoints>,
    /// Empty unless events were kept.
    pub(crate) trace: Vec<TraceEvent>,
    /// Empty unless payloads were kept.
    pub(crate) payloads: Payloads,
}

impl RunRecording {
    pub(crate) fn of(report: &RunReport, tables: Vec<String>) -> Self {
        Self {
            seed: report.seed,
            hash: report.hash,
            events: report.events,
            polls: report.polls,
            ended_at: report.ended_at,
            failures: report.failures.iter().map(|failure| failure.kind().to_owned()).collect(),
            tape: Replay { seed: 0, config: None, tape: Some(report.tape.clone()) }.to_string(),
            tables,
            checkpoints: report.checkpoints.clone(),
            trace: report.trace.clone(),
            payloads: report.payloads.clone(),
        }
    }

    pub(crate) fn is_same(&self, other: &Self) -> bool {
        let all = |recording: &Self| {
            let Self { seed, hash, events, polls, ended_at, .. } = *recording;
            (seed, hash, events, polls, ended_at)
        };
        all(self) == all(other)
            && self.failures == other.failures
            && self.tape == other.tape
            && self.tables == other.tables
    }

    /// The data that [`Self::is_same`] compares, as lines.
    pub(crate) fn to_text(&self) -> String {
        let Self { hash, events, polls, ended_at, failures, tape, tables, .. } = self;
        format!("{hash:016x} {events} {polls} {ended_at:?} {failures:?} {tape}\n{}", tables.join("\n"))
    }

    /// Number of events that both runs kept and have in common, from the start.
    fn common_events(&self, other: &Self) -> usize {
        self.trace.iter().zip(&other.trace).take_while(|(one, another)| one == another).count()
    }

    /// The number of the first event that differs, if both runs moved bytes there. The event itself has only a digest
    /// of them.
    pub(super) fn differing_move(&self, other: &Self) -> Option<u64> {
        let same = self.common_events(other);
        let (first, second) = (self.trace.get(same)?, other.trace.get(same)?);
        let both_moved = matches!(
            (&first.what, &second.what),
            (Traced::Sent { .. }, Traced::Sent { .. }) | (Traced::Disk { .. }, Traced::Disk { .. })
        );
        (both_moved && first.number == second.number).then_some(first.number)
    }

    /// Describes the difference from `other`, a run of the same seed that was made in `environment`.
    pub(super) fn divergence_from(&self, other: &Self, environment: &str) -> Divergence {
        let same = self.common_events(other);
        // If only one of the runs kept its events, they do not show where the runs differ.
        let are_kept = !self.trace.is_empty() && !other.trace.is_empty();
        let event = |run: &Self| run.trace.get(same).filter(|_| are_kept).cloned();
        let (first, second) = (event(self), event(other));
        let mut note = format!("first run: {}; second run, {environment}: {}", end_of(self), end_of(other));
        if self.hash == other.hash && self.tables != other.tables {
            note.push_str("; no event differs, but the results of checks or the published state do:");
            note.push_str(&differing_lines(&self.tables, &other.tables));
        } else if first.is_none() && second.is_none() {
            note.push_str("; they diverge at another event each time they are repeated");
        }
        let payload = |run: &Self, event: &Option<TraceEvent>| {
            event.as_ref().and_then(|event| run.payloads.get(&event.number).cloned())
        };
        let payloads = payload(self, &first).zip(payload(other, &second));
        let common = self.trace[same.saturating_sub(COMMON_EVENTS)..same].to_vec();
        Divergence { seed: self.seed, common, first, second, payloads, note }
    }
}

/// The first line that differs, from both runs.
fn differing_lines(first: &[String], second: &[String]) -> String {
    let same = first.iter().zip(second).take_while(|(one, another)| one == another).count();
    let mut text = String::new();
    for (name, lines) in [("first ", first), ("second", second)] {
        let line = lines.get(same).map_or("nothing more", String::as_str);
        text.push_str("\n  ");
        text.push_str(name);
        text.push_str("  ");
        text.extend(line.chars().take(LINE_CHARS_MAX));
    }
    text
}

fn end_of(run: &RunRecording) -> String {
    let how = run.failures.first().map_or("passed", String::as_str);
    format!("{how} at {} after {} events, hash {:016x}", run.ended_at, run.events, run.hash)
}

const COMMON_EVENTS: usize = 8;
const LINE_CHARS_MAX: usize = 300;
