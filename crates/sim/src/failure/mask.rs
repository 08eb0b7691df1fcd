//! Keeps the values of a Compose file's variables out of messages.

use std::fmt;
use std::sync::Arc;

use crate::failure::Failure;

/// A function that replaces those values in a text. The default replaces nothing.
#[derive(Clone, Default)]
pub struct Mask(pub Option<Arc<Replace>>);

type Replace = dyn Fn(&str) -> String + Send + Sync + std::panic::RefUnwindSafe;

impl Mask {
    /// The text without the values.
    pub fn apply(&self, text: &str) -> String {
        self.0.as_ref().map_or_else(|| text.to_owned(), |replace| replace(text))
    }

    pub(crate) fn failure(&self, failure: &Failure) -> Failure {
        match failure {
            Failure::Error { message } => Failure::Error { message: self.apply(message) },
            Failure::Check { name, message } => {
                Failure::Check { name: name.clone(), message: self.apply(message) }
            }
            other => other.clone(),
        }
    }
}

impl fmt::Debug for Mask {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Mask").finish_non_exhaustive()
    }
}
