//! Counts the calls that show an anomaly, and explains the first one.

use std::fmt;

use super::violation;
use crate::checkers::error::{Anomaly, Violation};
use crate::history::CallId;
use crate::recording::Recording;

/// The calls that break a guarantee in the same way.
pub(crate) struct Tally {
    anomaly: Anomaly,
    phrase: &'static str,
    count: usize,
    /// The culprit that began first, a sentence about it, and the calls that show it.
    example: Option<(CallId, String, Vec<CallId>)>,
}

impl Tally {
    /// `phrase` begins the explanation. It has no ids or values, so that equal failures of two runs compare equal.
    pub(crate) fn new(anomaly: Anomaly, phrase: &'static str) -> Self {
        Self { anomaly, phrase, count: 0, example: None }
    }

    /// Counts `culprit`, which contradicts the `others`. `predicate` completes a sentence that begins with it.
    pub(crate) fn add(
        &mut self,
        culprit: CallId,
        others: impl IntoIterator<Item = CallId>,
        predicate: fmt::Arguments<'_>,
    ) {
        self.count += 1;
        if self.example.as_ref().is_none_or(|(first, ..)| culprit < *first) {
            let calls = others.into_iter().chain([culprit]).collect();
            self.example = Some((culprit, format!("{culprit} {predicate}"), calls));
        }
    }

    /// Returns the violation, if a call was added. `total` is the number of calls that could have been culprits.
    pub(crate) fn explain<O: fmt::Debug, T: fmt::Debug>(
        self,
        recording: &Recording<O, T>,
        total: usize,
    ) -> Option<Violation> {
        let (_, sentence, calls) = self.example?;
        let summary = format!("{} of {total}\n{sentence}", self.count);
        Some(violation(recording, self.anomaly, self.phrase, &summary, calls))
    }
}
