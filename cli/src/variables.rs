//! The record of a search's variables in a failure's directory.

use std::collections::BTreeMap;

use samestep_secrets::mask;
use serde_json::Value;

/// An unset variable is `None`.
pub(crate) type Variables = BTreeMap<String, Option<String>>;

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

/// The record has no hash of a value that may be a secret, and says only that its variable is set.
fn recorded(value: Option<&str>) -> Value {
    if value.is_some_and(|it| mask(it) != it) { true.into() } else { fingerprint(value) }
}

/// The low half of the CRC-32.
fn fingerprint(value: Option<&str>) -> Value {
    value.map(|value| crc32fast::hash(value.as_bytes()) & 0xffff).into()
}
