//! Compares the results of checks over all runs with the rule of each kind of check.

use std::collections::BTreeSet;
use std::fmt;

use crate::assertions::checks::Checks;
use crate::assertions::current;
use crate::assertions::tally::AssertionStats;
use crate::assertions::{Site, SiteKind};

/// Returns a description of each check that violated its rule, such as a `sometimes` check that never passed.
/// [`SiteKind`] lists the rules.
///
/// Called within a run, this covers that run. Called outside of a run, it covers the tests and
/// [`SimWorld`](crate::SimWorld)s that this thread has run since
/// [`reset_assertion_results`](crate::reset_assertion_results), without single runs: see
/// [`get_assertion_results`](crate::get_assertion_results).
///
/// A check that was never executed is reported only if another check of the same module was executed, or if an
/// executable has declared it.
pub fn validate_assertion_contracts() -> Vec<String> {
    current::with_verdict(|checks| violations(checks)).iter().map(ToString::to_string).collect()
}

/// A check that violated its rule in the runs so far. [`SiteKind`] lists the rules.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ContractViolation {
    /// A condition that must always hold did not hold, or a line that must not be reached was reached.
    Failed {
        /// The check that failed.
        site: &'static Site,
        /// Number of times the check failed.
        failures: u64,
        /// Number of times the check was executed.
        checks: u64,
    },
    /// A condition that should hold in some run held in no run. Use more seeds or more faults, or correct the check.
    NeverHeld {
        /// The check that never passed.
        site: &'static Site,
        /// Number of times the check was executed.
        checks: u64,
    },
    /// No run executed the check, so the check proves nothing.
    NeverExecuted {
        /// The check that was never executed.
        site: &'static Site,
    },
}

impl ContractViolation {
    /// Whether a check failed. `false` if a check never passed or was never executed, which more seeds can change.
    pub const fn is_failure(&self) -> bool {
        matches!(self, Self::Failed { .. })
    }
}

impl fmt::Display for ContractViolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Failed { site, failures, checks } => {
                write!(f, "{} {site}: failed {failures} of {checks} times", site.kind())
            }
            Self::NeverHeld { site, checks } => {
                let kind = site.kind();
                let noun = if *checks == 1 { "check" } else { "checks" };
                write!(f, "{kind} {site}: never held in {checks} {noun}; run more seeds or correct the check")
            }
            Self::NeverExecuted { site } => {
                write!(f, "{} {site}: never executed, so it proves nothing", site.kind())
            }
        }
    }
}

/// See [`validate_assertion_contracts`].
pub(crate) fn violations(checks: &Checks) -> Vec<ContractViolation> {
    let under_test = modules_under_test(checks);
    let of_site = |(site, stats): (&'static Site, Option<&AssertionStats>)| {
        let checks = stats.map_or(0, |stats| stats.total_checks);
        let successes = stats.map_or(0, |stats| stats.successes);
        match site.kind() {
            SiteKind::AlwaysOrUnreachable | SiteKind::Unreachable | SiteKind::Always
                if successes < checks =>
            {
                Some(ContractViolation::Failed { site, failures: checks - successes, checks })
            }
            SiteKind::Buggify | SiteKind::AlwaysOrUnreachable | SiteKind::Unreachable => None,
            _ if checks == 0 => {
                under_test.contains(site.module()).then_some(ContractViolation::NeverExecuted { site })
            }
            SiteKind::Always => None,
            _ if successes == 0 => Some(ContractViolation::NeverHeld { site, checks }),
            _ => None,
        }
    };
    checks.judged().map(|(site, tally)| (site, tally.map(|tally| &tally.stats))).filter_map(of_site).collect()
}

/// Whether there are `sometimes` checks in the modules under test, and each of them passed in some run.
pub(crate) fn all_sometimes_reached(checks: &Checks) -> bool {
    let is_sometimes = |kind| {
        matches!(
            kind,
            SiteKind::Sometimes | SiteKind::SometimesAll | SiteKind::SometimesEach | SiteKind::Reachable
        )
    };
    let under_test = modules_under_test(checks);
    let mut sites = checks
        .judged()
        .filter(|(site, _)| is_sometimes(site.kind()) && under_test.contains(site.module()))
        .map(|(_, tally)| tally.is_some_and(|tally| tally.stats.successes > 0))
        .peekable();
    sites.peek().is_some() && sites.all(|passed| passed)
}

fn modules_under_test(checks: &Checks) -> BTreeSet<&'static str> {
    let executed = checks.seen().filter(|(_, tally)| tally.is_some_and(|tally| tally.stats.total_checks > 0));
    // The sites of executables have no module, and are all under test.
    executed.map(|(site, _)| site.module()).chain([""]).collect()
}
