//! The variables of a search: the mask that keeps their values out of all results, and their record in a failure's directory.
//!
//! The process has one mask. Each text passes it on its way to a terminal or a report, in `terminal::printable` or in
//! [`masked_json`]. So a new message or format is masked unless it opts out, as the logs on a terminal do.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use samestep_sim::command::Mask;
use serde::Serialize;
use serde_json::Value;

/// An unset variable is `None`.
pub(crate) type Variables = BTreeMap<String, Option<String>>;

/// Sets the mask of this process. It runs one project or command, so only the first call counts.
pub(crate) fn install_mask(mask: &Mask) {
    MASK.get_or_init(|| mask.clone());
}

pub(crate) fn mask() -> Mask {
    MASK.get().cloned().unwrap_or_default()
}

/// The text of a JSON file that users may publish.
pub(crate) fn masked_json(report: &impl Serialize) -> String {
    let plain = serde_json::to_value(report).expect(STRING_KEYS);
    let mut masked = plain.clone();
    mask_strings(&mut masked, &mask());
    // A `Value` sorts its keys, so the report itself reads better.
    if masked == plain {
        serde_json::to_string_pretty(report).expect(STRING_KEYS) + "\n"
    } else {
        format!("{masked:#}\n")
    }
}

fn mask_strings(value: &mut Value, mask: &Mask) {
    match value {
        Value::String(text) => *text = mask.apply(text),
        Value::Array(items) => items.iter_mut().for_each(|item| mask_strings(item, mask)),
        Value::Object(fields) => {
            let texts = fields.iter_mut().filter(|(key, _)| !KEYS_FOR_TOOLS.split(' ').any(|it| it == *key));
            texts.for_each(|(_, value)| mask_strings(value, mask));
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// An object with the fingerprint of each variable, or `null` if it is unset.
pub(crate) fn record(variables: &Variables) -> Value {
    variables.iter().map(|(name, value)| (name.clone(), recorded(value.as_deref()))).collect()
}

/// A warning for each variable that `record` has with another value.
pub(crate) fn changes(record: &Value, variables: &Variables) -> Vec<String> {
    let describe = |(name, value): (&String, &Option<String>)| {
        let change = match (record.get(name)?, fingerprint(value.as_deref())) {
            (before, now) if *before == now || before.is_boolean() && !now.is_null() => return None,
            (Value::Null, _) => "is set, and was not set in the search",
            (_, Value::Null) => "is not set, and was set in the search",
            _ => "has another value than in the search",
        };
        Some(format!("warning: the variable {} {change}", name.escape_debug()))
    };
    variables.iter().filter_map(describe).collect()
}

/// A fingerprint would single out a short password in a dictionary, so the record says only that it is set.
fn recorded(value: Option<&str>) -> Value {
    let is_guessable = value.is_some_and(|it| it.len() < GUESSABLE_BYTES && mask().apply(it) != it);
    if is_guessable { true.into() } else { fingerprint(value) }
}

/// The low half of the CRC-32. A value may be a secret, and 16 bits do not identify a long one.
fn fingerprint(value: Option<&str>) -> Value {
    value.map(|value| crc32fast::hash(value.as_bytes()) & 0xffff).into()
}

const GUESSABLE_BYTES: usize = 12;
static MASK: OnceLock<Mask> = OnceLock::new();
/// A merge or a replay needs these values as they are. None has the output of a program, apart from the masked `regression`.
const KEYS_FOR_TOOLS: &str =
    "verdict kind master_seed replay regression regressions directory directory_from_report";
const STRING_KEYS: &str = "all keys of a report must be strings";
