//! Collects the values that show an anomaly, and explains one of them.

use std::collections::BTreeSet;
use std::fmt::{self, Write as _};

use crate::checkers::error::{Anomaly, CheckError, Violation};
use crate::history::CallId;
use crate::recording::{Brief, Recording};

/// Maximum number of values that the first line of an explanation lists.
const LISTED_VALUES_MAX: usize = 5;

/// The values that break a guarantee in the same way.
pub(crate) struct Finding<'a, V> {
    anomaly: Anomaly,
    phrase: &'static str,
    values: BTreeSet<&'a V>,
    /// A sentence about the first value that was added, and the calls that show it.
    example: Option<(String, Vec<CallId>)>,
}

impl<'a, V: Ord + fmt::Debug> Finding<'a, V> {
    /// `phrase` begins the explanation. It has no ids or values, so that equal failures of two runs compare equal.
    pub(crate) fn new(anomaly: Anomaly, phrase: &'static str) -> Self {
        Self { anomaly, phrase, values: BTreeSet::new(), example: None }
    }

    /// Counts `value`. The first value is the example: `predicate` completes a sentence that begins with it.
    pub(crate) fn add(
        &mut self,
        value: &'a V,
        calls: impl IntoIterator<Item = CallId>,
        predicate: fmt::Arguments<'_>,
    ) {
        self.values.insert(value);
        self.example
            .get_or_insert_with(|| (format!("{} {predicate}", Brief(value)), calls.into_iter().collect()));
    }

    /// Returns the violation, if a value was added. `total` is the number of values that could have been affected.
    pub(crate) fn explain<O: fmt::Debug, T: fmt::Debug>(
        self,
        recording: &Recording<O, T>,
        total: Option<usize>,
    ) -> Option<Violation> {
        let (sentence, calls) = self.example?;
        let count = self.values.len();
        let total = total.map_or_default(|total| format!(" of {total}"));
        let listed: Vec<String> =
            self.values.iter().take(LISTED_VALUES_MAX).map(|value| Brief(value).to_string()).collect();
        let rest = if count > listed.len() { ", .." } else { "" };
        let summary = format!("{count}{total} ({}{rest})\n{sentence}", listed.join(", "));
        Some(violation(recording, self.anomaly, self.phrase, &summary, calls))
    }
}

/// Returns a violation whose explanation is `kind`, `summary` and one line per call.
pub(crate) fn violation<O: fmt::Debug, T: fmt::Debug>(
    recording: &Recording<O, T>,
    anomaly: Anomaly,
    kind: &'static str,
    summary: &str,
    mut calls: Vec<CallId>,
) -> Violation {
    calls.sort_unstable();
    calls.dedup();
    let mut explanation = format!("{kind}: {summary}:");
    for id in &calls {
        write!(explanation, "\n  {}", recording.call(*id)).expect("a string accepts all text");
    }
    Violation { anomaly, kind: Some(kind), calls, explanation }
}

/// Fails with the first violation of each anomaly. Violations of the same anomaly must be adjacent.
pub(crate) fn verdict(violations: impl IntoIterator<Item = Option<Violation>>) -> Result<(), CheckError> {
    let mut violations: Vec<Violation> = violations.into_iter().flatten().collect();
    violations.dedup_by_key(|violation| violation.anomaly);
    if violations.is_empty() { Ok(()) } else { Err(CheckError::Violated(violations)) }
}
