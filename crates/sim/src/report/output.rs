//! The output of programs: whole logs, and the last lines for a report.

pub(crate) mod detectors;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::ops::Range;

use serde_json::{Map, Value, json};

use crate::failure::diagnostics::Excerpter;
use crate::kernel::NodeId;
use crate::kernel::fault_log::FaultLog;
use crate::kernel::fault_log::incident::{Happened, Incident};
use crate::kernel::time::SimTime;
use crate::report::words::{counted, excerpt, printable, seconds};
use detectors::detector_report;

/// The output of one node, and the times at which it went down and booted.
#[derive(Default)]
pub(super) struct NodeOutput<'a> {
    lines: Vec<Line<'a>>,
    changes: Vec<(&'a Incident, &'a str)>,
}

#[derive(Clone, Copy)]
struct Line<'a> {
    incident: &'a Incident,
    text: &'a str,
    /// Number of earlier boots of the node.
    boot: usize,
}

/// A line that the report shows.
pub(super) struct LastLine<'a> {
    line: Line<'a>,
    /// Number of earlier lines that differ only in numbers, and are left out.
    similar: usize,
    /// The time of the first of them.
    since: SimTime,
}

/// The output of each node that printed any, went down or booted again.
pub(super) fn outputs(log: &FaultLog) -> BTreeMap<NodeId, NodeOutput<'_>> {
    let mut outputs = BTreeMap::<NodeId, NodeOutput<'_>>::new();
    let mut boots = BTreeMap::<NodeId, usize>::new();
    let told = log.incidents_until_failure().len();
    for (index, incident) in log.incidents().iter().enumerate() {
        let Some(node) = incident.node else { continue };
        let output = outputs.entry(node).or_default();
        let boot = boots.entry(node).or_default();
        match &incident.what {
            Happened::Output(text) => output.lines.push(Line { incident, text, boot: *boot }),
            _ if index >= told => {}
            change @ (Happened::Down | Happened::Rebooted) => {
                *boot += usize::from(*change == Happened::Rebooted);
                output.changes.extend(change.log_text().map(|text| (incident, text)));
            }
            _ => {}
        }
    }
    outputs
}

impl<'a> NodeOutput<'a> {
    /// All lines, each with its time.
    pub(super) fn log(&self) -> String {
        let mut rows: Vec<(&Incident, &str)> =
            self.lines.iter().map(|line| (line.incident, line.text)).collect();
        rows.extend(self.changes.iter().copied());
        rows.sort_by_key(|(incident, _)| incident.event);
        let mut log = String::new();
        for (incident, text) in rows {
            let _ = writeln!(log, "{}  {}", incident.time, printable(text));
        }
        log
    }

    /// The end of the output, as the program has printed it. If the line that the `failure` quotes is earlier, as above a dump
    /// of stacks, the text begins shortly before that line. The report of a detector, or the result of `excerpter`, replaces it.
    pub(super) fn end_text(&self, failure: &str, excerpter: Option<Excerpter>) -> String {
        let texts: Vec<&str> = self.lines.iter().map(|line| line.text).collect();
        let report = self.report();
        if let Some((heading, lines)) = excerpter.filter(|_| report.is_none()).and_then(|it| it(&texts)) {
            return lines
                .iter()
                .fold(format!("  {heading}:\n"), |text, line| text + "    " + &excerpt(line) + "\n");
        }
        let error =
            failure.rsplit(": ").next().unwrap_or_default().rsplit(" - ").next().filter(|it| !it.is_empty());
        let quoted = error.and_then(|error| self.lines.iter().rposition(|line| line.text.contains(error)));
        let end = quoted
            .map_or(usize::MAX, |index| index.saturating_sub(LINES_MAX) + END_LINES_MAX)
            .min(self.lines.len());
        let Range { start, end } = report.unwrap_or(end.saturating_sub(END_LINES_MAX)..end);
        let shown = &self.lines[start..end];
        let heading = match self.lines.len() {
            0 => String::new(),
            count if count == shown.len() => "  output:\n".to_owned(),
            count => format!("  output, lines {} to {end} of {count}:\n", start + 1),
        };
        shown.iter().fold(heading, |text, line| text + "    " + &excerpt(line.text) + "\n")
    }

    /// The indices of the first lines of a detector's report.
    fn report(&self) -> Option<Range<usize>> {
        detector_report(self.lines.iter().map(|line| line.text))
            .map(|it| it.start..it.end.min(it.start + END_LINES_MAX))
    }

    /// The report of a detector, or else the last lines that differ in more than numbers, and the last warnings and errors
    /// before them.
    pub(super) fn last_lines(&self) -> Vec<LastLine<'a>> {
        let alone = |line: &Line<'a>| LastLine { line: *line, similar: 0, since: line.incident.time };
        if let Some(report) = self.report() {
            return self.lines[report].iter().map(alone).collect();
        }
        if self.lines.len() <= LINES_MAX {
            return self.lines.iter().map(alone).collect();
        }
        let mut last: Vec<LastLine<'a>> = Vec::new();
        let mut indexes = BTreeMap::<String, usize>::new();
        for line in self.lines.iter().rev() {
            let shape = shape(line.text);
            if let Some(index) = indexes.get(&shape) {
                last[*index].similar += 1;
                last[*index].since = line.incident.time;
            } else if last.len() < LINES_MAX || (last.len() < LINES_MAX + ALARMS_MAX && is_alarm(line.text)) {
                indexes.insert(shape, last.len());
                last.push(alone(line));
            }
        }
        last.reverse();
        last
    }

    /// The last lines for a terminal. Each gap between them shows the last time that the node went down and booted.
    pub(super) fn last_text(&self, name: &str) -> String {
        let last = self.last_lines();
        let mut text = String::new();
        if !last.is_empty() {
            let _ = writeln!(
                text,
                "  last output of {} ({} of {}):",
                excerpt(name),
                last.len(),
                counted(self.lines.len(), "line", "lines")
            );
        }
        let mut changes = &self.changes[..];
        let mut write_changes = |text: &mut String, before: u64| {
            let (due, later) =
                changes.split_at(changes.partition_point(|(incident, _)| incident.event < before));
            changes = later;
            for (incident, what) in &due[due.len().saturating_sub(2)..] {
                let _ = writeln!(text, "  {:>9}  {what}", seconds(incident.time));
            }
        };
        for LastLine { line, similar, since } in &last {
            write_changes(&mut text, line.incident.event);
            let _ = write!(text, "  {:>9}  {}", seconds(line.incident.time), excerpt(&readable(line.text)));
            if *similar > 0 {
                let _ = write!(text, "  [and {similar} like it since {}]", seconds(*since));
            }
            text.push('\n');
        }
        if !last.is_empty() {
            write_changes(&mut text, u64::MAX);
        }
        text
    }
}

impl LastLine<'_> {
    pub(super) fn to_json(&self) -> Value {
        let Line { incident, text, boot } = self.line;
        json!({ "time_ns": incident.time.as_nanos(), "boot": boot, "text": text, "similar": self.similar })
    }
}

/// The words of a line that contain no digit. Time stamps, counters and ids do not change it.
fn shape(line: &str) -> String {
    let words = line.split(|character: char| !character.is_alphanumeric());
    words.filter(|word| !word.contains(|character: char| character.is_ascii_digit())).collect()
}

/// Whether a line seems to be a warning or an error.
fn is_alarm(line: &str) -> bool {
    let mut words = line.split(|character: char| !character.is_alphanumeric());
    // Redis marks its warnings with a lone `#`.
    words.any(|word| ALARMS.iter().any(|alarm| word.eq_ignore_ascii_case(alarm))) || line.contains(" # ")
}

/// A line of JSON with its level, message and error first, and without its time stamp. Other lines stay as they are.
pub(super) fn readable(line: &str) -> String {
    let Ok(mut fields) = serde_json::from_str::<Map<String, Value>>(line) else { return line.to_owned() };
    if let Some(Value::Object(inner)) = fields.get("fields").cloned() {
        fields.remove("fields");
        fields.extend(inner);
    }
    if !MESSAGE_KEYS.iter().any(|key| fields.contains_key(*key)) {
        return line.to_owned();
    }
    let plain = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let leading = LEVEL_KEYS.iter().chain(&MESSAGE_KEYS).filter_map(|key| fields.remove(*key));
    let mut parts: Vec<String> = leading.map(|value| plain(&value)).collect();
    let mut others: Vec<_> = fields.iter().filter(|(key, _)| !NOISE_KEYS.contains(&key.as_str())).collect();
    others.sort_by_key(|(key, _)| !key.starts_with("err"));
    parts.extend(others.into_iter().map(|(key, value)| format!("{key}={}", plain(value))));
    parts.join(" ")
}

/// Enough for the traceback of one test.
const END_LINES_MAX: usize = 32;
const LINES_MAX: usize = 6;
/// Maximum number of earlier warnings and errors.
const ALARMS_MAX: usize = 3;
const ALARMS: [&str; 12] = [
    "warn",
    "warning",
    "wrn",
    "err",
    "error",
    "fatal",
    "ftl",
    "crit",
    "critical",
    "panic",
    "panicked",
    "exception",
];
const LEVEL_KEYS: [&str; 4] = ["level", "lvl", "severity", "s"];
const MESSAGE_KEYS: [&str; 2] = ["msg", "message"];
const NOISE_KEYS: [&str; 7] = ["t", "ts", "time", "timestamp", "@timestamp", "caller", "stacktrace"];
