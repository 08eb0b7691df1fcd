//! The verdict of a search. The command and a Rust test both use it.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::assertions::SiteKind;
use crate::campaign::CampaignReport;
use crate::failure::escaped;
use crate::scenario::supervisor::evidence::{Doubt, Evidence};

/// An assertion or a test command, in all runs.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Property {
    /// The rule of an assertion, or `command`.
    pub kind: String,
    /// Its name.
    pub name: String,
    /// Its result.
    pub status: PropertyStatus,
}

/// The result of a [`Property`]. A merge keeps the greatest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum PropertyStatus {
    /// An assertion has never held, or a test command has never ended.
    Unreached,
    /// A test command has ended.
    Reached,
    /// An assertion has held.
    Passed,
    /// An assertion was false, and the file lists it as known.
    Known,
    /// An assertion was false.
    Failed,
}

/// An entry of `x-samestep.known`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct KnownCause {
    /// Its text.
    pub text: String,
    /// Number of runs with a cause that contains the text.
    pub runs: usize,
    /// The message of the first such cause.
    pub message: Option<String>,
}

impl fmt::Display for KnownCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.message.as_ref().and_then(|message| message.lines().next()) {
            Some(headline) => write!(f, "known: {} x {}", self.runs, escaped(headline)),
            None => write!(f, "known: no run had {:?}. If it is fixed, remove that entry", self.text),
        }
    }
}

impl CampaignReport {
    /// The reason why a search without a failure is no pass.
    pub(crate) fn doubt(&self) -> Option<Doubt> {
        if !self.failed.is_empty() {
            return None;
        }
        let runs_with = |effect| self.tally.faults.values().filter_map(|it| it.get(&effect)).max().copied();
        // The evidence of a Compose file says more exactly which checks have succeeded.
        let is_cut_short = self.evidence.is_none() && self.runs > 0 && self.runs_ended_early == self.runs;
        (self.whole_evidence().and_then(|evidence| evidence.doubt()))
            .or_else(|| is_cut_short.then_some(Doubt::CutShort))
            .or_else(|| self.work.starvation().map(|_| Doubt::Starved))
            .or_else(|| Doubt::of_requested_faults(runs_with))
            .or_else(|| self.work.lacks_faults().then_some(Doubt::NoFault))
    }

    pub(crate) fn whole_evidence(&self) -> Option<Evidence> {
        self.evidence.clone().map(|evidence| Evidence { assertions: self.assertion_count(), ..evidence })
    }

    pub(crate) fn properties(&self) -> Vec<Property> {
        let mut properties = Vec::new();
        for (site, tally) in self.checks.judged().filter(|(site, _)| site.kind() != SiteKind::Buggify) {
            let Some(counts) = tally.map(|tally| &tally.stats) else { continue };
            let is_false = site.kind().is_strict() && counts.successes < counts.total_checks;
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

    fn assertion_count(&self) -> usize {
        let seen = self.checks.judged().filter_map(|(site, tally)| Some((site.kind(), &tally?.stats)));
        seen.filter(|(kind, counts)| {
            if *kind == SiteKind::Unreachable {
                counts.total_checks == 0
            } else {
                kind.is_strict() && counts.successes > 0
            }
        })
        .count()
    }
}
