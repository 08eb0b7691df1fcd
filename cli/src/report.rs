//! The verdict of a search, as text, JSON and JUnit.

use std::fmt::Write as _;
use std::time::Duration;

use samestep_lane_runner::junit::{self, Case, Outcome};
use samestep_sim::command::{Cause, ExplainedRun, Findings, Property, PropertyStatus, Verdict};
use serde_json::{Value, json};

use crate::tally;
use crate::terminal::{counted, files_text, printable, word};

pub(crate) struct Report<'a> {
    name: &'a str,
    /// `None` until the search has ended.
    findings: Option<Findings>,
    replayer: &'a str,
    master_seed: u64,
    is_strict: bool,
}

pub(crate) const fn exit_code(verdict: Verdict) -> u8 {
    match verdict {
        Verdict::Passed => 0,
        Verdict::Failed => 1,
        Verdict::Inconclusive(_) => INCONCLUSIVE,
    }
}

impl<'a> Report<'a> {
    /// The report of a search that has not ended.
    pub(crate) const fn new(master_seed: u64, is_strict: bool) -> Self {
        Self { name: "samestep", findings: None, replayer: "", master_seed, is_strict }
    }

    pub(crate) fn finish(self, name: &'a str, findings: Findings, replayer: &'a str) -> Self {
        Self { name, findings: Some(findings), replayer, ..self }
    }

    pub(crate) fn exit_code(&self) -> u8 {
        self.findings
            .as_ref()
            .filter(|_| self.doubt().is_none())
            .map_or(INCONCLUSIVE, |it| exit_code(it.verdict))
    }

    /// The reason why the search is inconclusive, if it is.
    fn doubt(&self) -> Option<String> {
        let is_unreached = |property: &Property| property.status == PropertyStatus::Unreached;
        match self.findings.as_ref().map(|findings| findings.verdict) {
            None => Some(UNENDED.to_owned()),
            Some(Verdict::Inconclusive(doubt)) => Some(doubt.to_string()),
            Some(Verdict::Passed) if self.is_strict && self.properties().any(is_unreached) => {
                Some(STRICT.to_owned())
            }
            Some(Verdict::Passed | Verdict::Failed) => None,
        }
    }

    pub(crate) fn text(&self) -> String {
        let Some(findings) = &self.findings else { return String::new() };
        let Findings { causes, notes, known_text, checked, .. } = findings;
        let runs = counted(findings.runs, "run");
        let mut text = String::new();
        for (number, Cause { run, .. }) in (1..).zip(causes).filter(|(_, cause)| !cause.run.text.is_empty()) {
            let _ = write!(text, "\ncause {number} of {}: {}{}", causes.len(), run.text, files_text(run));
        }
        let _ = write!(text, "\n{notes}");
        for command in
            self.properties().filter(|it| it.kind == "command" && it.status == PropertyStatus::Unreached)
        {
            let _ = writeln!(text, "the test command {} ended in no run", command.name);
        }
        if let Some((tried, total)) = findings.tally.combinations() {
            let _ = writeln!(text, "the runs had {tried} of {total} combinations of `vary`");
        }
        let _ = write!(text, "{known_text}{}", tally::faults_text(&findings.tally));
        let _ = match self.doubt() {
            Some(reason) => writeln!(text, "\nINCONCLUSIVE: {reason}"),
            None if causes.is_empty() => {
                let whole = checked.iter().map(|(_, runs)| *runs).max().unwrap_or(0);
                let checked: Vec<&str> =
                    checked.iter().filter(|(_, runs)| *runs > 0).map(|(name, _)| name.as_str()).collect();
                let runs = if whole < findings.runs { format!("{whole} of {runs}") } else { runs };
                writeln!(text, "\nPASSED: {runs} checked {}", checked.join(", "))
            }
            None => writeln!(text, "\nFAILED: {} of {runs}", self.failed_runs()),
        };
        for Cause { run, count, .. } in causes {
            let _ = writeln!(text, "  {count} x {}\n      {}", headline(run), self.command(run));
        }
        if findings.fails_without_faults {
            text.push_str(NO_FAULT_NEEDED);
        }
        // Compose reads `$` as the start of a variable.
        let entries = causes.iter().filter_map(|cause| cause.known_entry.as_ref());
        for (index, entry) in entries.map(|entry| json!(entry.replace('$', "$$"))).enumerate() {
            let _ = writeln!(text, "{}    - {entry}", if index == 0 { KNOWN_HEADING } else { "" });
        }
        text
    }

    pub(crate) fn json(&self) -> String {
        let reason = self.doubt();
        let verdict = match reason {
            Some(_) => "inconclusive",
            None if self.causes().next().is_some() => "failed",
            None => "passed",
        };
        let cause = |Cause { run, count, known_entry }: &Cause| {
            json!({
                "message": run.failure,
                "runs": count,
                "replay": run.line,
                "command": self.command(run),
                "directory": run.directory.as_ref().map(|path| path.to_string_lossy()),
                "known_entry": known_entry,
            })
        };
        let property =
            |it: &Property| json!({ "kind": it.kind, "name": it.name, "status": status_name(it.status) });
        let known = self.findings.iter().flat_map(|findings| &findings.known);
        let notes = self.findings.iter().flat_map(|it| it.unused_faults.lines().chain(it.notes.lines()));
        let counters = self.findings.as_ref().map(|it| it.tally.clone()).unwrap_or_default();
        let report = json!({
            "version": 1,
            "project": self.name,
            "verdict": verdict,
            "reason": reason,
            // Many readers of JSON round numbers above 2^53.
            "master_seed": self.master_seed.to_string(),
            "runs": self.findings.as_ref().map_or(0, |findings| findings.runs),
            "failed_runs": self.failed_runs(),
            "causes": self.causes().map(cause).collect::<Value>(),
            "known": known.map(|(text, it)| json!({ "text": text, "runs": it.runs, "message": it.example })).collect::<Value>(),
            "properties": self.properties().map(property).collect::<Value>(),
            "combinations": counters.combinations().map(|(tried, total)| json!({ "tried": tried, "total": total })),
            "faults": tally::faults_json(&counters),
            "strategies": tally::strategies_json(&counters),
            "notes": notes.filter(|line| !line.is_empty()).collect::<Value>(),
        });
        format!("{report:#}\n")
    }

    /// One test case for the search, one per cause, known or not, and one per property that is no cause.
    pub(crate) fn junit(&self) -> String {
        let passed = || Outcome::Passed { output: String::new() };
        let mut cases = Vec::new();
        match self.doubt() {
            Some(message) => cases.push(("search".to_owned(), Outcome::Error { message })),
            None if self.causes().next().is_none() => cases.push(("search".to_owned(), passed())),
            None => {}
        }
        for Cause { run, .. } in self.causes() {
            let details = format!("{}{}\n{} '{}'", run.text, self.command(run), self.replayer, run.line);
            let failure =
                Outcome::Failure { kind: "simulation", message: headline(run), details: printable(&details) };
            cases.push((headline(run), failure));
        }
        for (text, known) in self.findings.iter().flat_map(|findings| &findings.known) {
            let message = format!("known, and seen in {}", counted(known.runs, "run"));
            cases.push((format!("known: {text}"), Outcome::Skipped { message }));
        }
        for Property { kind, name, status } in self.properties() {
            let outcome = match status {
                PropertyStatus::Passed => passed(),
                PropertyStatus::Unreached => Outcome::Skipped { message: "no run reached it".to_owned() },
                PropertyStatus::Failed | PropertyStatus::Known | PropertyStatus::Reached => continue,
            };
            cases.push((format!("{kind}: {name}"), outcome));
        }
        let case = |(name, outcome): (String, _)| Case {
            suite: self.name.to_owned(),
            name: printable(&name),
            time: Duration::ZERO,
            outcome,
        };
        junit::render("samestep", &cases.into_iter().map(case).collect::<Vec<_>>())
    }

    fn causes(&self) -> impl Iterator<Item = &Cause> {
        self.findings.iter().flat_map(|findings| &findings.causes)
    }

    fn properties(&self) -> impl Iterator<Item = &Property> {
        self.findings.iter().flat_map(|findings| &findings.properties)
    }

    fn failed_runs(&self) -> usize {
        self.findings.as_ref().map_or(0, |findings| findings.failed_runs)
    }

    fn command(&self, run: &ExplainedRun) -> String {
        match &run.directory {
            Some(directory) => format!("samestep replay {}", word(directory)),
            None => format!("{} '{}'", self.replayer, run.line),
        }
    }
}

const fn status_name(status: PropertyStatus) -> &'static str {
    match status {
        PropertyStatus::Passed => "passed",
        PropertyStatus::Failed => "failed",
        PropertyStatus::Known => "known",
        PropertyStatus::Reached => "reached",
        PropertyStatus::Unreached => "unreached",
    }
}

fn headline(run: &ExplainedRun) -> String {
    printable(run.failure.iter().flat_map(|message| message.lines()).next().unwrap_or_default())
}

pub(crate) const INCONCLUSIVE: u8 = 3;
const UNENDED: &str =
    "the search did not end: it was interrupted, or had an error. Its output has any failures so far";
const STRICT: &str = "an assertion or a test command was never reached, and --strict is set";
const NO_FAULT_NEEDED: &str = "The system also fails without any fault. `samestep up` shows that run. If the file had a \
    mistake, remove its line from sim-regressions/.\n";
const KNOWN_HEADING: &str = "\nTo accept a cause and search for others, add it to `x-samestep`:\n  known:\n";
