//! A report for a terminal.

use std::fmt::Write as _;

use samestep_sim::command::NoteKind;
use serde_json::json;

use super::Report;
use crate::terminal::files_text;

impl Report {
    pub(crate) fn text(&self, is_verbose: bool) -> String {
        // A failure is certain, however little the search has tried.
        let shows_extent = is_verbose || !self.has_failed();
        let mut text = String::new();
        for (number, cause) in (1..).zip(&self.causes).filter(|(_, cause)| !cause.story.is_empty()) {
            let files = files_text(cause.directory.as_ref().filter(|_| cause.crash.is_none()));
            let _ = write!(text, "\ncause {number} of {}: {}{files}", self.causes.len(), cause.story);
        }
        let remarks = self.lines(|kind| match kind {
            NoteKind::Warning | NoteKind::SavedFailure => true,
            NoteKind::NotTried | NoteKind::NotChecked | NoteKind::Progress => shows_extent,
            NoteKind::Detail => is_verbose,
        });
        text.extend(remarks.first().map(|_| '\n'));
        text.extend(remarks.into_iter().map(|line| line + "\n"));
        if shows_extent && self.coverage.is_some() {
            let _ = write!(text, "\n{}", self.coverage_text());
        }
        let (verdict, rest) = self.conclusion();
        let _ = writeln!(
            text,
            "{}\n{verdict}: {rest}",
            if shows_extent { self.faults_text() } else { String::new() }
        );
        for (runs, headline, command) in self.entries() {
            let _ = writeln!(text, "  {runs} x {headline}\n      {command}");
        }
        if self.fails_without_faults && !self.is_of_lone_command() {
            text.push_str(NO_FAULT_NEEDED);
        }
        // Compose reads `$` as the start of a variable.
        let entries =
            self.causes.iter().filter_map(|cause| cause.known_entry.as_ref().filter(|_| is_verbose));
        for (index, entry) in entries.map(|entry| json!(entry.replace('$', "$$"))).enumerate() {
            let _ = writeln!(text, "{}    - {entry}", if index == 0 { KNOWN_HEADING } else { "" });
        }
        text
    }

    fn faults_text(&self) -> String {
        let table = self.fault_table();
        let Some(head) = table.first() else { return String::new() };
        let widths: Vec<usize> = (0..head.len())
            .map(|column| table.iter().map(|row| row[column].len()).max().unwrap_or(0))
            .collect();
        let mut text =
            if self.crash.is_some() { "\n" } else { "\nruns in which each kind of fault acted:\n" }
                .to_owned();
        for row in &table {
            let _ = write!(text, "  {:1$}", row[0], widths[0]);
            text.extend(row.iter().zip(&widths).skip(1).map(|(cell, width)| format!("  {cell:>width$}")));
            text.push('\n');
        }
        text.extend(self.outage_text().map(|line| line + "\n"));
        text
    }
}

const NO_FAULT_NEEDED: &str = "The system also fails without any fault. `samestep up` shows that run. If the file had a \
                               mistake, remove its line from sim-regressions/.\n";
const KNOWN_HEADING: &str = "\nTo accept a cause and search for others, add it to `x-samestep`:\n  known:\n";
