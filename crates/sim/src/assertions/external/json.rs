//! Reads and quotes the JSON of programs.

use std::borrow::Cow;

use serde::Deserialize;
use serde_json::value::RawValue;

use crate::failure::escaped;

pub(super) fn parse<'a, T: Deserialize<'a>>(value: &'a RawValue) -> Result<T, String> {
    serde_json::from_str(value.get()).map_err(|error| format!("{error}; correct the message"))
}

/// The beginning of a text, on one line.
pub(super) fn brief(text: &str) -> String {
    escaped(&shortened(text))
}

/// The beginning of a text that is escaped when it is printed.
pub(super) fn shortened(text: &str) -> String {
    match text.char_indices().nth(CHARACTERS_MAX) {
        Some((end, _)) => format!("{}.. ({} bytes)", &text[..end], text.len()),
        None => text.to_owned(),
    }
}

/// Makes strings of the numbers that Python and C++ write although JSON lacks them.
pub(super) fn quote_non_finite(text: &str) -> Cow<'_, str> {
    if !NON_FINITE.iter().any(|word| text.contains(word)) {
        return text.into();
    }
    let mut quoted = String::new();
    let mut is_in_string = false;
    let mut rest = text.chars();
    loop {
        if let Some(word) = NON_FINITE.iter().find(|word| !is_in_string && rest.as_str().starts_with(**word))
        {
            quoted.extend(["\"", word, "\""]);
            rest = rest.as_str()[word.len()..].chars();
        }
        let Some(character) = rest.next() else { return quoted.into() };
        quoted.push(character);
        match character {
            '"' => is_in_string = !is_in_string,
            '\\' => quoted.extend(rest.next()),
            _ => {}
        }
    }
}

const NON_FINITE: [&str; 7] = ["NaN", "Infinity", "-Infinity", "nan", "-nan", "inf", "-inf"];
const CHARACTERS_MAX: usize = 4_000;
