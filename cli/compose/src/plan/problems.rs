//! The errors of a project, which a user gets in one answer.

use std::error::Error;
use std::fmt;

use super::Result;

/// Displayed as one line per error.
#[derive(Debug, Default)]
pub(super) struct Problems(Vec<String>);

impl Problems {
    /// Keeps the error of `result`, if it has one.
    pub(super) fn recover<T>(&mut self, result: Result<T>) -> Option<T> {
        result.inspect_err(|error| self.add(&**error)).ok()
    }

    pub(super) fn add(&mut self, error: &(dyn Error + 'static)) {
        let causes = std::iter::successors(Some(error), |error| (*error).source());
        let line = causes.map(ToString::to_string).collect::<Vec<_>>().join(": ");
        // Replicas have the same errors.
        if self.0.last() != Some(&line) {
            self.0.push(line);
        }
    }

    /// Fails if there is any error.
    pub(super) fn check(&mut self) -> Result<()> {
        if self.0.is_empty() { Ok(()) } else { Err(std::mem::take(self).into()) }
    }
}

impl fmt::Display for Problems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.join("\n"))
    }
}

impl Error for Problems {}
