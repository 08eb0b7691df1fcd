//! The check of the recorded calls.

use std::collections::BTreeSet;

use samestep_oracle::CheckError;

use super::Driver;
use crate::client::Fallible;
use crate::generators::Model;

impl<M: Model, C> Driver<M, C> {
    /// Checks the calls so far. Missing evidence is a failure only if `is_complete`.
    pub(super) fn check(&self, is_complete: bool) -> Fallible {
        match self.checker.check(&self.recording.borrow()) {
            Err(CheckError::Incomplete { .. }) if !is_complete => Ok(()),
            result => result.map_err(|error| self.explain(&error).into()),
        }
    }

    /// The text of `error`. If the calls went to several servers, it names the server of each call that it shows.
    fn explain(&self, error: &CheckError) -> String {
        let targets = self.targets.borrow();
        let has_one_server = targets.values().all(|server| Some(server) == targets.values().next());
        let text = match error {
            CheckError::Violated(violations) if !has_one_server => {
                let calls: BTreeSet<_> = violations.iter().flat_map(|violation| &violation.calls).collect();
                let routes =
                    calls.into_iter().filter_map(|call| Some(format!("{call} to {}", targets.get(call)?)));
                format!("{error}\nThe calls went: {}.", routes.collect::<Vec<_>>().join(", "))
            }
            _ => error.to_string(),
        };
        // A report indents only the first line of a failure.
        text.replace('\n', "\n    ")
    }
}
