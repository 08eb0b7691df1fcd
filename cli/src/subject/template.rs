//! The texts of a saved command, which users upload. Each has the names of variables in place of their secret values, and
//! a replay fills in its own values.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::env;

use samestep_compose::{add_value, masked_values};
use serde_json::{Value, json};

use crate::{Result, variables};

/// A text has one character for each byte of a value, or for each of its characters.
pub(super) type Encoding = fn(&str) -> String;

/// Returns `text`, or a list of its parts in which `{"variable": NAME}` replaces each secret of `names`.
pub(super) fn of(text: &str, names: &BTreeMap<String, String>, encode: Encoding) -> Value {
    let mask = variables::mask();
    let mut secrets: Vec<_> = masked_values(names).map(|(value, name)| (encode(value), name)).collect();
    // A short value that is only a part of a word is no secret.
    let masked = mask.apply(text);
    secrets.retain(|(value, _)| text.contains(value) && (!value.is_ascii() || masked != text));
    secrets.sort_by_key(|(value, _)| Reverse(value.len()));
    if secrets.is_empty() { text.into() } else { parts(text, &secrets).into() }
}

/// The text of a result of [`of`]. `None` if `template` is none.
pub(super) fn fill(template: &Value, encode: Encoding) -> Result<Option<String>> {
    Ok(match template {
        Value::String(text) => Some(text.clone()),
        Value::Array(parts) => parts.iter().map(|part| fill(part, encode)).collect::<Result<_>>()?,
        _ => template["variable"].as_str().map(value_of).transpose()?.map(|value| encode(&value)),
    })
}

/// The variables of this process, by name.
pub(super) fn environment() -> BTreeMap<String, String> {
    env::vars_os()
        .map(|(name, value)| (name.to_string_lossy().into(), value.to_string_lossy().into()))
        .collect()
}

fn parts(text: &str, secrets: &[(String, &String)]) -> Vec<Value> {
    let [(value, name), rest @ ..] = secrets else { return vec![text.into()] };
    let between: Vec<Vec<Value>> = text.split(value).map(|part| parts(part, rest)).collect();
    between.join(&json!({ "variable": name }))
}

/// The value of a variable, or of a password within one.
fn value_of(wanted: &str) -> Result<String> {
    let found = environment().into_iter().find_map(|(name, value)| {
        let mut names = BTreeMap::new();
        add_value(&mut names, &name, &value);
        names.into_iter().find_map(|(value, name)| (name == wanted).then_some(value))
    });
    Ok(found.ok_or_else(|| {
        format!("the saved command needs the value of {wanted}: set that variable as in the search")
    })?)
}
