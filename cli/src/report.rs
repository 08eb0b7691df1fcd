//! The verdict of a search, as text, JSON and JUnit.

use std::fmt::Write as _;

use samestep_compose::Project;
use samestep_sim::chaos::SiteKind;
use samestep_sim::command::{CheckResult, ExplainedRun, Findings};
use serde_json::{Value, json};

use crate::terminal::{counted, printable, reworded, word};

pub(crate) struct Report<'a> {
    /// `None` until the search has ended.
    project: Option<&'a Project>,
    findings: Findings,
    replayer: &'a str,
    master_seed: u64,
    is_strict: bool,
}

pub(crate) enum Verdict {
    Passed,
    Failed,
    /// With the reason.
    Inconclusive(String),
}

impl Verdict {
    pub(crate) fn exit_code(&self) -> u8 {
        match self {
            Self::Passed => 0,
            Self::Failed => 1,
            Self::Inconclusive(_) => 3,
        }
    }
}

impl<'a> Report<'a> {
    /// The report of a search that has not ended.
    pub(crate) fn new(master_seed: u64, is_strict: bool) -> Self {
        Self { project: None, findings: Findings::default(), replayer: "", master_seed, is_strict }
    }

    pub(crate) fn finish(self, project: &'a Project, findings: Findings, replayer: &'a str) -> Self {
        Self { project: Some(project), findings, replayer, ..self }
    }

    pub(crate) fn verdict(&self) -> Verdict {
        let has_false_assertion = self.findings.checks.iter().any(|check| status(check) == FAILED);
        let reason = if self.project.is_none() {
            "the search did not end: it was interrupted, or had an error. Its output has any failures so far"
        } else if !self.findings.was_ready && !has_false_assertion {
            "the system never became ready, so no fault was tried. The report of its start has the cause"
        } else if !self.findings.causes.is_empty() {
            return Verdict::Failed;
        } else if self.checked().is_empty() {
            "nothing was checked. List a service whose exit code is the verdict in `x-samestep.clients`, or add \
             `always` assertions or a test template"
        } else if let Some(reason) = self.project.and_then(Project::objection) {
            return Verdict::Inconclusive(reason);
        } else if self.findings.is_starved {
            "the system did almost no work while faults acted. The warning says what to change"
        } else if self.is_strict && self.properties().any(|(.., status)| status == UNREACHED) {
            "an assertion or a test command was never reached, and --strict is set"
        } else {
            return Verdict::Passed;
        };
        Verdict::Inconclusive(reason.to_owned())
    }

    pub(crate) fn text(&self) -> String {
        let Findings { runs, causes, notes, .. } = &self.findings;
        let runs = counted(*runs, "run");
        let mut text = String::new();
        for (number, (run, _)) in (1..).zip(causes).filter(|(_, (run, _))| !run.text.is_empty()) {
            let _ = write!(text, "\ncause {number} of {}: {}", causes.len(), run.text);
        }
        let _ = write!(text, "\n{}", notes.trim_start());
        for (name, _) in self.commands().filter(|(_, has_ended)| self.findings.was_ready && !has_ended) {
            let _ = writeln!(text, "the test command {name} ended in no run");
        }
        let _ = match self.verdict() {
            Verdict::Passed => writeln!(text, "\nPASSED: {runs} checked {}", self.checked().join(", ")),
            Verdict::Failed => writeln!(text, "\nFAILED: {} of {runs}", self.failed_runs()),
            Verdict::Inconclusive(reason) => writeln!(text, "\nINCONCLUSIVE: {reason}"),
        };
        for (run, count) in causes {
            let _ = writeln!(text, "  {count} x {}\n      {}", headline(run), self.command(run));
        }
        if matches!(self.verdict(), Verdict::Failed)
            && self.failed_runs() == self.findings.runs
            && self.findings.runs > 1
        {
            text.push_str(ALL_FAILED);
        }
        text
    }

    pub(crate) fn json(&self) -> String {
        let (verdict, reason) = match self.verdict() {
            Verdict::Passed => (PASSED, None),
            Verdict::Failed => (FAILED, None),
            Verdict::Inconclusive(reason) => ("inconclusive", Some(reason)),
        };
        let cause = |(run, count): &(ExplainedRun, usize)| {
            json!({
                "message": run.failure.as_deref().map(reworded),
                "runs": count,
                "replay": run.line,
                "command": self.command(run),
                "directory": run.directory.as_ref().map(|path| path.to_string_lossy()),
            })
        };
        let property = |(kind, name, status)| json!({ "kind": kind, "name": name, "status": status });
        let report = json!({
            "version": 1,
            "project": self.name(),
            "verdict": verdict,
            "reason": reason,
            // Many readers of JSON round numbers above 2^53.
            "master_seed": self.master_seed.to_string(),
            "runs": self.findings.runs,
            "failed_runs": self.failed_runs(),
            "causes": self.findings.causes.iter().map(cause).collect::<Value>(),
            "properties": self.properties().map(property).collect::<Value>(),
            "notes": self.findings.notes.trim().lines().collect::<Value>(),
        });
        format!("{report:#}\n")
    }

    /// One test case for the search, one per cause, and one per property that is no cause.
    pub(crate) fn junit(&self) -> String {
        let mut cases = Vec::new();
        match self.verdict() {
            Verdict::Passed => cases.push(("search".to_owned(), String::new())),
            Verdict::Inconclusive(reason) => {
                cases.push(("search".to_owned(), format!(r#"<error message="{}"/>"#, xml(&reason))));
            }
            Verdict::Failed => {}
        }
        for (run, _) in &self.findings.causes {
            let details = xml(&(run.text.clone() + &self.command(run)));
            cases.push((
                headline(run),
                format!(r#"<failure message="{}">{details}</failure>"#, xml(&headline(run))),
            ));
        }
        for (kind, name, status) in
            self.properties().filter(|(.., status)| [PASSED, UNREACHED].contains(status))
        {
            let body = if status == PASSED { "" } else { r#"<skipped message="no run reached it"/>"# };
            cases.push((format!("{kind}: {name}"), body.to_owned()));
        }
        let [failures, errors, skipped] = ["<failure", "<error", "<skipped"]
            .map(|tag| cases.iter().filter(|(_, body)| body.starts_with(tag)).count());
        let (project, tests) = (xml(self.name()), cases.len());
        let mut text = String::from("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites>\n");
        let _ = writeln!(
            text,
            r#"<testsuite name="{project}" tests="{tests}" failures="{failures}" errors="{errors}" skipped="{skipped}">"#
        );
        for (name, body) in cases {
            let _ =
                writeln!(text, r#"<testcase classname="{project}" name="{}">{body}</testcase>"#, xml(&name));
        }
        text + "</testsuite>\n</testsuites>\n"
    }

    /// The checks that could have failed.
    fn checked(&self) -> Vec<String> {
        let is_effective =
            |it: &&CheckResult| is_safety(it.kind) && (it.passes > 0 || it.kind == SiteKind::Unreachable);
        let count = self.findings.checks.iter().filter(is_effective).count();
        self.project
            .into_iter()
            .flat_map(Project::checks)
            .chain((count > 0).then(|| counted(count, "assertion")))
            .collect()
    }

    /// The assertions and the test commands, each with its kind, its name and its status.
    fn properties(&self) -> impl Iterator<Item = (String, String, &'static str)> {
        let commands = self.commands().map(|(name, has_ended)| {
            ("command".to_owned(), name, if has_ended { "reached" } else { UNREACHED })
        });
        self.findings
            .checks
            .iter()
            .map(|it| (it.kind.to_string(), it.name.clone(), status(it)))
            .chain(commands)
    }

    fn name(&self) -> &str {
        self.project.map_or("samestep", Project::name)
    }

    fn commands(&self) -> impl Iterator<Item = (String, bool)> {
        self.project.into_iter().flat_map(Project::commands)
    }

    fn failed_runs(&self) -> usize {
        self.findings.causes.iter().map(|(_, count)| count).sum()
    }

    fn command(&self, run: &ExplainedRun) -> String {
        match &run.directory {
            Some(directory) => format!("samestep replay {}", word(directory)),
            None => format!("{} '{}'", self.replayer, run.line),
        }
    }
}

fn status(check: &CheckResult) -> &'static str {
    match check.kind {
        kind if is_safety(kind) && check.failures > 0 => FAILED,
        SiteKind::AlwaysOrUnreachable | SiteKind::Unreachable => PASSED,
        _ if check.passes == 0 => UNREACHED,
        _ => PASSED,
    }
}

/// Whether one run can violate a check of this kind.
fn is_safety(kind: SiteKind) -> bool {
    matches!(kind, SiteKind::Always | SiteKind::AlwaysOrUnreachable | SiteKind::Unreachable)
}

fn headline(run: &ExplainedRun) -> String {
    run.failure.iter().flat_map(|message| message.lines()).next().map(reworded).unwrap_or_default()
}

fn xml(text: &str) -> String {
    printable(text).replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

const ALL_FAILED: &str = "Every run failed. If the report lists no fault, check the commands and files of the services. \
    After a mistake there, remove its line from sim-regressions/.\n";
const PASSED: &str = "passed";
const FAILED: &str = "failed";
const UNREACHED: &str = "unreached";
