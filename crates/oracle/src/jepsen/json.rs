//! Parses and prints the JSON text of one field.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::recording::Brief;

/// Parses the text of a `value`, or of a part of it. `shape` describes the expected text in the error.
pub(super) fn parse<'a, T: Deserialize<'a>>(text: &'a str, shape: &str) -> Result<T, String> {
    serde_json::from_str(text).map_err(|error| format!("{} is not {shape}: {}", brief(text), cause(&error)))
}

pub(super) fn print(value: &impl Serialize) -> Result<String, String> {
    serde_json::to_string(value).map_err(|error| cause(&error))
}

/// The message of `error` without its position, which is not a position in the history.
pub(super) fn cause(error: &serde_json::Error) -> String {
    let message = error.to_string();
    let position = format!(" at line {} column {}", error.line(), error.column());
    brief(message.strip_suffix(&position).unwrap_or(&message))
}

/// Text from the history, shortened and with its control characters escaped.
pub(super) fn brief(text: impl fmt::Display) -> String {
    Brief(&format_args!("{text}")).to_string()
}
