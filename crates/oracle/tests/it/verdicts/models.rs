//! The models that have no checker, as specifications of a `History`.

use std::collections::BTreeMap;

use samestep_oracle::{History, Specification, Verdict};
use serde_json::Value;

/// A string with `get`, `put` and `append`.
#[derive(Clone, Copy)]
pub(super) struct Text;

impl Specification for Text {
    type State = String;
    type Operation = (String, String);
    type Outcome = String;

    fn initial(&self) -> String {
        String::new()
    }

    fn step(&self, text: &String, (f, value): &Self::Operation, outcome: Option<&String>) -> Option<String> {
        match f.as_str() {
            "get" => outcome.is_none_or(|read| read == text).then(|| text.clone()),
            "put" => Some(value.clone()),
            "append" => Some(text.clone() + value),
            _ => panic!("{f} is not an operation of a string"),
        }
    }

    fn is_read(&self, (f, _): &Self::Operation, _: Option<&String>) -> bool {
        f == "get"
    }
}

/// A lock with `acquire` and `release`.
#[derive(Clone, Copy)]
pub(super) struct Mutex;

impl Specification for Mutex {
    type State = bool;
    type Operation = (String, String);
    type Outcome = String;

    fn initial(&self) -> bool {
        false
    }

    fn step(&self, is_held: &bool, (f, _): &Self::Operation, outcome: Option<&String>) -> Option<bool> {
        let acquires = f == "acquire";
        (outcome.is_none() || *is_held != acquires).then_some(acquires)
    }

    fn is_read(&self, _: &Self::Operation, _: Option<&String>) -> bool {
        false
    }
}

/// Checks each `key` of the events alone. An operation is its `f` and its `value`.
pub(super) fn is_linearizable<S>(specification: S, events: &[Value]) -> bool
where
    S: Specification<Operation = (String, String), Outcome = String> + Copy,
{
    let mut histories = BTreeMap::new();
    let mut open = BTreeMap::new();
    for event in events {
        let Some(process) = event["process"].as_u64() else { continue };
        let text = |field: &str| event[field].as_str().unwrap_or_default().to_owned();
        match (text("type").as_str(), open.remove(&process)) {
            ("invoke", None) => {
                let history = histories.entry(text("key")).or_insert_with(|| History::new(specification));
                open.insert(process, history.invoke(process.to_string(), (text("f"), text("value"))));
            }
            ("ok", Some(call)) => call.returned(text("value")),
            ("fail", Some(call)) => call.refused(),
            ("info", Some(_)) => {}
            _ => panic!("{event} is out of turn"),
        }
    }
    // One key with a violation decides, so no key gets a long search before all had a short one.
    let mut undecided: Vec<History<S>> = histories.into_values().collect();
    for steps_max in [10_000, 100_000, 1_000_000, 10_000_000] {
        for history in std::mem::take(&mut undecided) {
            match history.check_within(steps_max) {
                Verdict::Linearizable => {}
                Verdict::Violation(_) => return false,
                Verdict::Undecided { .. } => undecided.push(history),
            }
        }
    }
    assert!(undecided.is_empty(), "{} keys are undecided", undecided.len());
    true
}
