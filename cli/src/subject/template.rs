//! The texts of a saved command, which users upload. Each has the names of variables in place of their secret values, and
//! a replay fills in its own values.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::Path;

use samestep_secrets::{Names, add_value, mask, masked_values, observe_launch};
use serde_json::{Value, json};

/// A text has one character for each byte of a value, or for each of its characters.
pub(super) type Encoding = fn(&str) -> String;

/// The variables that templates have named, each with whether it is set.
pub(crate) type Filled = BTreeMap<String, bool>;

/// Returns `text`, or a list of its parts in which `{"variable": NAME}` replaces each secret of `names`. The relative
/// paths in `text` begin in `directory`.
pub(super) fn of(text: &str, names: &Names, directory: &Path, encode: Encoding) -> Value {
    let mut secrets: Vec<_> = masked_values(names).map(|(value, name)| (encode(value), name)).collect();
    // A short value that is only a part of a word is no secret.
    let masked = mask(text);
    secrets.retain(|(value, _)| {
        (!value.is_ascii() || masked != text)
            && text.match_indices(value).any(|(at, _)| !is_in_path(text, at, at + value.len(), directory))
    });
    secrets.sort_by_key(|(value, _)| Reverse(value.len()));
    if secrets.is_empty() { text.into() } else { parts(text, &secrets).into() }
}

/// The text of a result of [`of`], with the values of `variables`. `None` if `template` is none. A variable that is not set
/// gets a placeholder, which suffices if the command only passes the value on.
pub(super) fn fill(
    template: &Value,
    variables: &[(String, String)],
    encode: Encoding,
    filled: &mut Filled,
) -> Option<String> {
    match template {
        Value::String(text) => Some(text.clone()),
        Value::Array(parts) => parts.iter().map(|part| fill(part, variables, encode, filled)).collect(),
        _ => {
            let name = template["variable"].as_str()?;
            let value = value_of(name, variables);
            filled.insert(name.to_owned(), value.is_some());
            let value = value.unwrap_or_else(|| format!("unset-{}", name.to_ascii_lowercase()));
            // The failure has its saved cause only if this value is masked, as the saved one was.
            observe_launch(&[], &[format!("{name}={value}")]);
            Some(encode(&value))
        }
    }
}

/// Whether the bytes from `start` to `end` are in an existing path, which a clone of the project shows anyway.
fn is_in_path(text: &str, start: usize, end: usize, directory: &Path) -> bool {
    let is_separator = |it: char| it.is_ascii_whitespace() || "=:;,'\"<>|&()".contains(it);
    let first = text[..start].rfind(is_separator).map_or(0, |at| at + 1);
    let last = text[end..].find(is_separator).map_or(text.len(), |at| end + at);
    [text, &text[first..last]].iter().any(|path| directory.join(path).symlink_metadata().is_ok())
}

fn parts(text: &str, secrets: &[(String, &String)]) -> Vec<Value> {
    let [(value, name), rest @ ..] = secrets else { return vec![text.into()] };
    let between: Vec<Vec<Value>> = text.split(value).map(|part| parts(part, rest)).collect();
    between.join(&json!({ "variable": name }))
}

/// The value of a variable, or of a password within one.
fn value_of(wanted: &str, variables: &[(String, String)]) -> Option<String> {
    variables.iter().find_map(|(name, value)| {
        let mut names = Names::new();
        add_value(&mut names, name, value);
        names.into_iter().find_map(|(value, name)| (name == wanted).then_some(value))
    })
}
