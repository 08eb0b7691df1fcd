//! Gives each checker its lines of the history, and words the verdicts.

use samestep_oracle::jepsen::ReadError;
use samestep_oracle::{CheckError, Violation};
use samestep_provider_traits::simulator::HistoryLine;
use samestep_sim::command::Defect;

use super::kind::Oracle;
use super::merge::{field, merge};

/// Either one part without a name, which has all lines, or parts with different names.
pub(super) struct Parts(pub(super) Vec<Part>);

pub(super) struct Part {
    pub(super) name: Option<String>,
    pub(super) has_sessions: bool,
    pub(super) oracle: Box<dyn Oracle>,
}

/// The name of a check, and a way in which it fails.
pub(super) type Finding = (String, Defect);

/// The lines of a history, in their order.
struct Split<'a> {
    /// By the index of the part.
    parts: Vec<Vec<&'a HistoryLine>>,
    /// The lines of no part.
    strays: Vec<&'a HistoryLine>,
}

impl Parts {
    /// The first check that fails is the cause of a run. So a violation in one part comes before a lack of evidence in another.
    pub(super) fn check_names(&self) -> Vec<String> {
        let of_parts = [WELL_FORMED, CONSISTENT, CONCLUSIVE]
            .into_iter()
            .flat_map(|check| self.0.iter().map(move |part| part.check_name(check)));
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
        self.0.iter().zip(&split.parts).flat_map(|(part, lines)| part.check(lines)).collect()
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
            return Split { parts: vec![lines.iter().collect()], strays: Vec::new() };
        }
        let mut split = Split { parts: vec![Vec::new(); self.0.len()], strays: Vec::new() };
        for line in lines {
            let name = field::<String>(line, "part");
            match self.0.iter().position(|part| part.name == name) {
                Some(index) => split.parts[index].push(line),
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
    fn check_name(&self, check: &str) -> String {
        self.name
            .as_ref()
            .map_or_else(|| check.to_owned(), |name| format!("{check} of {}", name.escape_debug()))
    }

    fn check(&self, lines: &[&HistoryLine]) -> Vec<Finding> {
        let (check, message) = match self.oracle.judge(&merge(lines, self.has_sessions)) {
            Ok(Some(Ok(()))) => return Vec::new(),
            Ok(Some(Err(CheckError::Violated(violations)))) => {
                return violations.iter().map(|it| (self.check_name(CONSISTENT), defect_of(it))).collect();
            }
            Ok(Some(Err(error @ CheckError::Malformed { .. }))) => (WELL_FORMED, error.to_string()),
            Ok(Some(Err(error))) => (CONCLUSIVE, error.to_string()),
            Ok(None) => {
                let field =
                    self.name.as_ref().map(|name| format!(", with \"part\": {name:?}")).unwrap_or_default();
                (
                    CONCLUSIVE,
                    format!("the history is empty: append each call to the file in $SAMESTEP_HISTORY{field}"),
                )
            }
            Err(error) => (WELL_FORMED, explain(&error, lines)),
        };
        vec![(self.check_name(check), defect(None, &message))]
    }
}

fn defect_of(violation: &Violation) -> Defect {
    defect(violation.kind, &violation.to_string())
}

fn defect(kind: Option<&str>, message: &str) -> Defect {
    // A report indents only the first line of a failure.
    Defect { kind: kind.map(str::to_owned), message: message.replace('\n', "\n    ") }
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
