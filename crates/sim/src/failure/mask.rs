//! Keeps the values of a Compose file's variables out of messages and files.

use std::fmt;
use std::sync::Arc;

use serde_json::Value;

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

    /// Masks each string of a value, but no key.
    pub(crate) fn json(&self, value: &mut Value) {
        match value {
            Value::String(text) if self.0.is_some() => *text = self.apply(text),
            Value::Array(items) => items.iter_mut().for_each(|item| self.json(item)),
            Value::Object(fields) => fields.values_mut().for_each(|field| self.json(field)),
            _ => {}
        }
    }

    /// Masks lines of JSON so that they stay valid. A line without a value keeps its bytes.
    pub(crate) fn json_lines(&self, text: &str) -> String {
        let mask_line = |line: &str| {
            let Ok(plain) = serde_json::from_str::<Value>(line) else { return self.apply(line) };
            let mut masked = plain.clone();
            self.json(&mut masked);
            if masked == plain { line.to_owned() } else { format!("{masked}\n") }
        };
        text.split_inclusive('\n').map(mask_line).collect()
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
