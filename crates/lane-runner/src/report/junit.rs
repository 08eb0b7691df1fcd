//! JUnit XML for CI viewers. The command `samestep test` uses this writer too.
//!
//! It follows the schema of Jenkins' xUnit plugin, which GitLab, Azure and the common GitHub actions read.

use std::fmt::Write as _;
use std::time::Duration;

use crate::report::WRITES;
use crate::report::escaped::Escaped;

/// A test case.
#[derive(Debug)]
pub struct Case {
    /// Neighbors with the same one form a suite.
    pub suite: String,
    /// The name of the case.
    pub name: String,
    /// Zero if it was not measured.
    pub time: Duration,
    /// Its result.
    pub outcome: Outcome,
}

/// The result of a [`Case`].
#[derive(Debug)]
#[expect(missing_docs, reason = "the names are those of the schema")]
pub enum Outcome {
    Passed { output: String },
    Failure { kind: &'static str, message: String, details: String },
    Error { message: String },
    Skipped { message: String },
}

/// The file.
pub fn render(name: &str, cases: &[Case]) -> String {
    let mut xml = "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n".to_owned();
    open("testsuites", name, cases, &mut xml);
    xml.push_str(">\n");
    for suite in cases.chunk_by(|left, right| left.suite == right.suite) {
        xml.push_str("  ");
        open("testsuite", &suite[0].suite, suite, &mut xml);
        // In the schema, only this element has the attribute.
        let skipped = suite.iter().filter(|case| matches!(case.outcome, Outcome::Skipped { .. })).count();
        writeln!(xml, " skipped=\"{skipped}\">").expect(WRITES);
        for case in suite {
            write_case(case, &mut xml);
        }
        xml.push_str("  </testsuite>\n");
    }
    xml.push_str("</testsuites>\n");
    xml
}

/// Writes a start tag without its closing `>`.
fn open(element: &str, name: &str, cases: &[Case], xml: &mut String) {
    let count = |is_it: fn(&Outcome) -> bool| cases.iter().filter(|case| is_it(&case.outcome)).count();
    write!(
        xml,
        "<{element} name=\"{}\" tests=\"{}\" failures=\"{}\" errors=\"{}\" time=\"{:.3}\"",
        Escaped(name),
        cases.len(),
        count(|outcome| matches!(outcome, Outcome::Failure { .. })),
        count(|outcome| matches!(outcome, Outcome::Error { .. })),
        cases.iter().map(|case| case.time.as_secs_f64()).sum::<f64>(),
    )
    .expect(WRITES);
}

fn write_case(case: &Case, xml: &mut String) {
    writeln!(
        xml,
        "    <testcase classname=\"{}\" name=\"{}\" time=\"{:.3}\">",
        Escaped(&case.suite),
        Escaped(&case.name),
        case.time.as_secs_f64()
    )
    .expect(WRITES);
    match &case.outcome {
        Outcome::Passed { output } => writeln!(xml, "      <system-out>{}</system-out>", Escaped(output)),
        Outcome::Failure { kind, message, details } => writeln!(
            xml,
            "      <failure type=\"{kind}\" message=\"{}\">{}</failure>",
            Escaped(message),
            Escaped(details)
        ),
        Outcome::Error { message } => writeln!(xml, "      <error message=\"{}\"/>", Escaped(message)),
        Outcome::Skipped { message } => writeln!(xml, "      <skipped message=\"{}\"/>", Escaped(message)),
    }
    .expect(WRITES);
    xml.push_str("    </testcase>\n");
}
