//! The JSON of a report. Reports of release 0.1.1 have their notes only as sentences, which this module alone reads.

use std::collections::BTreeMap;
use std::time::Duration;

use samestep_secrets::Masked;
use samestep_sim::command::{Note, NoteKind, TestKind};
use serde::{Deserialize, Serialize};

use super::Report;

#[derive(Serialize, Deserialize)]
struct Stored<R> {
    #[serde(flatten)]
    report: R,
    /// The notes as a terminal shows them.
    #[serde(default)]
    notes: Vec<String>,
    /// For each check, the number of runs in which it succeeded.
    #[serde(default)]
    checks: BTreeMap<String, usize>,
}

impl Report {
    pub(crate) fn to_json(&self) -> Masked {
        let stored = Stored {
            report: self,
            checks: self.evidence.checks().into_iter().collect(),
            notes: self.notes.iter().map(Note::to_string).collect(),
        };
        Masked::json(&stored, &KEYS_FOR_TOOLS)
    }

    pub(crate) fn from_json(text: &str) -> serde_json::Result<Self> {
        let Stored::<Self> { mut report, notes, checks } = serde_json::from_str(text)?;
        if report.notes.is_empty() {
            report.notes = notes.iter().flat_map(|line| released_notes(line)).collect();
        }
        if report.evidence.checks().is_empty() {
            report.evidence.checks = checks;
        }
        // A stored report has no other sign of its kind.
        if let Some(micros) = report.evidence.delay_micros {
            report.kind = TestKind::Lone { delay_max: Duration::from_micros(micros) };
        }
        Ok(report)
    }
}

fn released_notes(line: &str) -> Vec<Note> {
    const UNUSED: &str = ", which no run had";
    match line.split_once(": ") {
        Some(("warning", text)) => vec![NoteKind::Warning.note(text)],
        Some(("not tried", text)) => match text.split_once(UNUSED) {
            // Another shard may have had some of these values.
            Some((values, _)) => {
                values.split(", ").map(|it| NoteKind::NotTried.note([it, UNUSED].concat())).collect()
            }
            None => vec![NoteKind::NotTried.note(text)],
        },
        _ if line.starts_with("saved failure") || line.contains("sim-regressions/") => {
            vec![NoteKind::SavedFailure.note(line)]
        }
        _ => vec![NoteKind::Detail.note(line)],
    }
}

/// A merge or a replay needs these values as they are. None has the output of a program, apart from the masked `regression`.
const KEYS_FOR_TOOLS: [&str; 8] = [
    "verdict",
    "kind",
    "master_seed",
    "replay",
    "regression",
    "regressions",
    "directory",
    "directory_from_report",
];
