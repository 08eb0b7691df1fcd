//! The reason for which a command fails.

use std::error::Error;

/// The message for the operator, with all its causes. It is not escaped yet.
pub(super) struct Failure(pub(super) String);

pub(super) trait Context<T> {
    /// Puts `step` before the error's message.
    fn context(self, step: impl std::fmt::Display) -> Result<T, Failure>;
}

impl<T, E: Error> Context<T> for Result<T, E> {
    fn context(self, step: impl std::fmt::Display) -> Result<T, Failure> {
        self.map_err(|error| Failure(format!("{step}: {}", Failure::from(error).0)))
    }
}

impl<E: Error> From<E> for Failure {
    fn from(error: E) -> Self {
        let causes = std::iter::successors(error.source(), |&cause| cause.source());
        Self(causes.fold(error.to_string(), |message, cause| format!("{message}: {cause}")))
    }
}
