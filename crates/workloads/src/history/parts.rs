//! Gives each checker its lines of the history, and words the verdicts.

use std::collections::BTreeSet;

use samestep_oracle::jepsen::ReadError;
use samestep_oracle::{Anomaly, CallId, CheckError, Violation};
use samestep_provider_traits::simulator::HistoryLine;
use samestep_sim::command::Defect;

use super::kind::Oracle;
use super::merge::{field, merge};

/// Either one part without a name, which has all lines, or parts with different names.
pub(super) struct Parts(pub(super) Vec<Part>);

pub(super) struct Part {
    pub(super) name: Option<String>,
    pub(super) has_sessions: bool,
    pub(super) can_waive_durability: bool,
    pub(super) oracle: Box<dyn Oracle>,
}

/// The name of a check, and a way in which it fails.
pub(super) type Finding = (String, Defect);

/// The lines of a history, in their order.
struct Split<'a> {
    /// By the index of the part.
    parts: Vec<Vec<&'a HistoryLine>>,
    /// The index in the whole history of each line in `parts`.
    indexes: Vec<Vec<usize>>,
    /// The lines of no part.
    strays: Vec<&'a HistoryLine>,
}

impl Parts {
    /// The first check that fails is the cause of a run. So a violation in one part comes before a lack of evidence in another.
    pub(super) fn check_names(&self) -> Vec<String> {
        let of_parts = [WELL_FORMED, CONSISTENT, CONCLUSIVE]
            .into_iter()
            .flat_map(|check| self.0.iter().map(move |part| part.qualify(check)));
        (!self.is_whole()).then(|| WELL_FORMED.to_owned()).into_iter().chain(of_parts).collect()
    }

    pub(super) fn check(&self, lines: &[HistoryLine]) -> Vec<Finding> {
        let split = self.split(lines);
        if let Some(line) = split.strays.first() {
            let names: Vec<&String> = self.0.iter().flat_map(|part| &part.name).collect();
            let message =
                format!("a line belongs to no part: write a JSON object whose `part` is one of {names:?}");
            return vec![(WELL_FORMED.to_owned(), defect(None, &with_line(&message, line)))];
        }
        let parts = self.0.iter().zip(&split.parts).zip(&split.indexes);
        parts.flat_map(|((part, lines), indexes)| part.check(lines, indexes)).collect()
    }

    /// The name and the text of each part that has lines. The lines of no part come last, without a name.
    pub(super) fn files(&self, lines: &[HistoryLine]) -> Vec<(Option<String>, String)> {
        let split = self.split(lines);
        let of_parts = self.0.iter().zip(&split.parts).map(|(part, lines)| {
            let history = merge(lines, part.has_sessions);
            (part.name.clone(), part.oracle.normalize(&history).unwrap_or(history))
        });
        let files =
            of_parts.chain([(None, merge(&split.strays, false))]).filter(|(_, text)| !text.is_empty());
        files.map(|(name, text)| (name, String::from_utf8_lossy(&text).into_owned())).collect()
    }

    fn is_whole(&self) -> bool {
        matches!(&self.0[..], [Part { name: None, .. }])
    }

    fn split<'a>(&self, lines: &'a [HistoryLine]) -> Split<'a> {
        if self.is_whole() {
            let indexes = vec![(0..lines.len()).collect()];
            return Split { parts: vec![lines.iter().collect()], indexes, strays: Vec::new() };
        }
        let indexes = vec![Vec::new(); self.0.len()];
        let mut split = Split { parts: vec![Vec::new(); self.0.len()], indexes, strays: Vec::new() };
        for (index, line) in lines.iter().enumerate() {
            let name = field::<String>(line, "part");
            match self.0.iter().position(|part| part.name == name) {
                Some(part) => {
                    split.parts[part].push(line);
                    split.indexes[part].push(index);
                }
                // Each checker would skip these.
                None if line.text.trim_ascii().is_empty() => {}
                None if field::<String>(line, "process").is_some_and(|process| process == "nemesis") => {}
                None => split.strays.push(line),
            }
        }
        split
    }
}

impl Part {
    /// Adds the name of the part to that of a check or a call.
    fn qualify(&self, subject: &str) -> String {
        self.name
            .as_ref()
            .map_or_else(|| subject.to_owned(), |name| format!("{subject} of {}", name.escape_debug()))
    }

    fn check(&self, lines: &[&HistoryLine], indexes: &[usize]) -> Vec<Finding> {
        let mut events = Vec::new();
        let (check, message) = match self.oracle.judge(&merge(lines, self.has_sessions), &mut events) {
            Ok(Some(Ok(()))) => return Vec::new(),
            Ok(Some(Err(CheckError::Violated(violations)))) => {
                let defects = violations.iter().map(|violation| self.defect_of(violation, &events, indexes));
                return defects.map(|defect| (self.qualify(CONSISTENT), defect)).collect();
            }
            Ok(Some(Err(error @ CheckError::Malformed { .. }))) => (WELL_FORMED, error.to_string()),
            Ok(Some(Err(error))) => (CONCLUSIVE, error.to_string()),
            Ok(None) => {
                let field = self.name.as_ref().map_or_default(|name| format!(", with \"part\": {name:?}"));
                (
                    CONCLUSIVE,
                    format!("the history is empty: append each call to the file in $SAMESTEP_HISTORY{field}"),
                )
            }
            Err(error) => (WELL_FORMED, explain(&error, lines)),
        };
        // To accept a history that cannot be judged would turn its check off.
        vec![(self.qualify(check), Defect { is_nameless: true, ..defect(None, &message) })]
    }

    /// `events` count the lines of this part from 1. `indexes` has their indexes in the whole history.
    fn defect_of(&self, violation: &Violation, events: &[(CallId, u64)], indexes: &[usize]) -> Defect {
        let calls: BTreeSet<&CallId> = violation.calls.iter().collect();
        let lines = events.iter().filter(|(call, _)| calls.contains(call)).filter_map(|(call, line)| {
            let index = indexes.get(usize::try_from(line - 1).ok()?)?;
            Some((*index, self.qualify(&call.to_string())))
        });
        let advice = if self.can_waive_durability && violation.anomaly == Anomaly::Lost {
            "\nif the last read may lag, as on a replica, turn on the checker's option allow_stale_reads"
        } else {
            ""
        };
        Defect { lines: lines.collect(), ..defect(violation.kind, &format!("{violation}{advice}")) }
    }
}

fn defect(kind: Option<&str>, message: &str) -> Defect {
    // A report indents only the first line of a failure.
    Defect {
        kind: kind.map(str::to_owned),
        message: message.replace('\n', "\n    "),
        lines: Vec::new(),
        is_nameless: false,
    }
}

fn explain(error: &ReadError, lines: &[&HistoryLine]) -> String {
    if let ReadError::Malformed { line, .. } = error
        && let Some((_, line)) = (1..).zip(lines).find(|(number, _)| number == line)
    {
        return with_line(&error.to_string(), line);
    }
    error.to_string()
}

/// Quotes a line as its process wrote it.
fn with_line(message: &str, line: &HistoryLine) -> String {
    let text = String::from_utf8_lossy(&line.text[..line.text.len().min(SHOWN_BYTES_MAX)]);
    format!("{message}\nThe line is {text:?}.")
}

const WELL_FORMED: &str = "format of the history";
const CONCLUSIVE: &str = "evidence in the history";
const CONSISTENT: &str = "consistency of the history";
const SHOWN_BYTES_MAX: usize = 400;
