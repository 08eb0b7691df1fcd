//! A check as JUnit XML, with a suite per crate and a test case per lane.

use std::time::Duration;

use crate::report::junit::{self, Case, Outcome};
use crate::report::{Judged, LaneReport, headline};
use crate::verdict::Verdict;

/// The file.
pub(crate) fn render(judged: &Judged<'_>) -> String {
    let mut cases: Vec<Case> = judged.lanes.iter().map(|lane| case(lane, judged)).collect();
    if let Some(gap) = judged.summary.gap {
        let outcome = Outcome::Error { message: gap.to_string() };
        cases.push(Case {
            suite: "determinism".to_owned(),
            name: "lanes".to_owned(),
            time: Duration::ZERO,
            outcome,
        });
    }
    junit::render("determinism", &cases)
}

fn case(lane: &LaneReport, judged: &Judged<'_>) -> Case {
    let (krate, scenario) = lane.name.split_once('/').unwrap_or(("", &lane.name));
    let text = lane.render(&judged.setting);
    let outcome = match &lane.verdict {
        Verdict::Failed(finding) => {
            Outcome::Failure { kind: "determinism", message: headline(finding), details: text }
        }
        Verdict::Skipped { reason } => Outcome::Skipped { message: reason.clone() },
        Verdict::Passed { .. } | Verdict::Caught { .. } => Outcome::Passed { output: text },
    };
    Case { suite: krate.to_owned(), name: scenario.to_owned(), time: lane.busy(), outcome }
}
