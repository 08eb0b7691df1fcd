//! The numbers in the summary of a test runner.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The numbers of tests that a runner has reported.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Counts {
    /// These include the tests that passed in a retry.
    pub passed: u64,
    /// These failed in their last attempt.
    pub failed: u64,
    /// These did not run, or their result could not fail the command.
    pub skipped: u64,
    /// Some runners count the retries, and others the retried tests.
    #[serde(skip)]
    pub retried: u64,
    /// The files without a test, which `node --test` counts as passed tests.
    #[serde(skip)]
    pub empty_files: u64,
    /// Whether the runner has said that the command selects no test.
    #[serde(skip)]
    pub selects_none: bool,
}

impl Counts {
    pub(super) const NONE_SELECTED: Self =
        Self { passed: 0, failed: 0, skipped: 0, retried: 0, empty_files: 0, selects_none: true };

    /// The sum of two summaries.
    #[must_use]
    pub const fn plus(self, other: Self) -> Self {
        Self {
            passed: self.passed.saturating_add(other.passed),
            failed: self.failed.saturating_add(other.failed),
            skipped: self.skipped.saturating_add(other.skipped),
            retried: self.retried.saturating_add(other.retried),
            empty_files: self.empty_files.saturating_add(other.empty_files),
            selects_none: self.selects_none || other.selects_none,
        }
    }

    /// Reads a summary in which each number precedes its word, such as "1 failed, 2 passed".
    pub(super) fn of_summary(text: &str) -> Self {
        Self {
            passed: before(text, &["passed", "passing"]),
            failed: before(text, &["failed", "failing", "error", "errors"]),
            skipped: before(
                text,
                &["skipped", "pending", "ignored", "todo", "expected", "xfailed", "xpassed"],
            ),
            retried: before(text, &["rerun", "retried", "flaky"]),
            ..Self::default()
        }
    }

    /// A command can start its runner several times.
    pub(super) fn add_to(self, sum: &mut Option<Self>) {
        *sum = Some(sum.unwrap_or_default().plus(self));
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} test{} passed", self.passed, if self.passed == 1 { "" } else { "s" })?;
        let others = [(self.failed, "failed"), (self.skipped, "skipped")];
        others
            .iter()
            .filter(|(count, _)| *count > 0)
            .try_for_each(|(count, word)| write!(f, ", {count} {word}"))
    }
}

/// The sum of the numbers that precede one of these words.
pub(super) fn before(text: &str, labels: &[&str]) -> u64 {
    let pairs = words(text).zip(words(text).skip(1)).filter(|(_, word)| labels.contains(word));
    pairs.filter_map(|(number, _)| number.parse().ok()).fold(0, u64::saturating_add)
}

/// The number that follows the first `label`, or 0.
pub(super) fn after(text: &str, label: &str) -> u64 {
    text.split_once(label).and_then(|(_, rest)| words(rest).next()?.parse().ok()).unwrap_or(0)
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|it: char| !it.is_alphanumeric()).filter(|word| !word.is_empty())
}
