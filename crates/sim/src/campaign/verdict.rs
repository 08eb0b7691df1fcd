//! The verdict of a search of a Compose file. The command and a Rust test both use it.

use std::fmt::Write as _;

use crate::assertions::SiteKind;
use crate::campaign::CampaignReport;
use crate::failure::escaped;
use crate::scenario::supervisor::evidence::{Doubt, Evidence};

/// The result of a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say all")]
pub enum Verdict {
    Passed,
    Failed,
    Inconclusive(Doubt),
}

/// An assertion or a test command, in all runs.
#[derive(Debug)]
pub struct Property {
    /// The rule of an assertion, or `command`.
    pub kind: String,
    /// Its name.
    pub name: String,
    /// Its result.
    pub status: PropertyStatus,
}

/// The result of a [`Property`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PropertyStatus {
    /// An assertion has held.
    Passed,
    /// An assertion was false.
    Failed,
    /// An assertion was false, and the file lists it as known.
    Known,
    /// A test command has ended.
    Reached,
    /// An assertion has never held, or a test command has never ended.
    Unreached,
}

/// A text of `x-samestep.known`.
#[derive(Clone, Debug, Default)]
pub struct KnownCause {
    /// Number of runs with a cause that contains the text.
    pub runs: usize,
    /// The message of the first such cause.
    pub example: Option<String>,
}

impl CampaignReport {
    /// A test without a Compose file passes if no run fails.
    pub(crate) fn verdict(&self) -> Verdict {
        if !self.failed.is_empty() {
            return Verdict::Failed;
        }
        let is_starved = self.work.starvation().is_some();
        let doubt = self.whole_evidence().and_then(|it| it.doubt(is_starved));
        doubt.map_or(Verdict::Passed, Verdict::Inconclusive)
    }

    pub(crate) fn whole_evidence(&self) -> Option<Evidence> {
        self.evidence.clone().map(|evidence| Evidence { assertions: self.assertion_count(), ..evidence })
    }

    pub(crate) fn properties(&self) -> Vec<Property> {
        let mut properties = Vec::new();
        for (site, tally) in self.checks.seen().filter(|(site, _)| site.kind() != SiteKind::Buggify) {
            let Some(counts) = tally.map(|tally| &tally.stats) else { continue };
            let is_false = is_safety(site.kind()) && counts.successes < counts.total_checks;
            let status = match site.kind() {
                _ if is_false && self.false_checks.contains(site.name()) => PropertyStatus::Failed,
                _ if is_false => PropertyStatus::Known,
                SiteKind::AlwaysOrUnreachable | SiteKind::Unreachable => PropertyStatus::Passed,
                _ if counts.successes == 0 => PropertyStatus::Unreached,
                _ => PropertyStatus::Passed,
            };
            properties.push(Property { kind: site.kind().to_string(), name: site.name().to_owned(), status });
        }
        for (name, seen) in self.evidence.iter().flat_map(|evidence| &evidence.commands) {
            let status = if seen.has_ended { PropertyStatus::Reached } else { PropertyStatus::Unreached };
            properties.push(Property { kind: "command".to_owned(), name: name.clone(), status });
        }
        properties
    }

    /// One line for each known cause.
    pub(crate) fn known_text(&self) -> String {
        let mut text = String::new();
        for (entry, KnownCause { runs, example }) in &self.known {
            let _ = match example.as_ref().and_then(|message| message.lines().next()) {
                Some(headline) => writeln!(text, "known: {runs} x {}", escaped(headline)),
                None => writeln!(
                    text,
                    "known: no run had {entry:?}. If it is fixed, remove it from `x-samestep.known`"
                ),
            };
        }
        text
    }

    fn assertion_count(&self) -> usize {
        let seen = self.checks.seen().filter_map(|(site, tally)| Some((site.kind(), &tally?.stats)));
        seen.filter(|(kind, counts)| {
            if *kind == SiteKind::Unreachable {
                counts.total_checks == 0
            } else {
                is_safety(*kind) && counts.successes > 0
            }
        })
        .count()
    }
}

/// Whether one run can violate a check of this kind.
const fn is_safety(kind: SiteKind) -> bool {
    matches!(kind, SiteKind::Always | SiteKind::AlwaysOrUnreachable | SiteKind::Unreachable)
}
