//! Transactions on lists.

use std::fmt;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use super::{Codec, Format, wrong_outcome};
use crate::checkers::transactions::{ListOperation, Transactions};
use crate::jepsen::json::{parse, print};

impl<K, V> Format for Transactions<K, V>
where
    K: Clone + Ord + fmt::Debug + Serialize + DeserializeOwned,
    V: Clone + Ord + fmt::Debug + Serialize + DeserializeOwned,
{
}

impl<K, V> Codec for Transactions<K, V>
where
    K: Clone + Ord + fmt::Debug + Serialize + DeserializeOwned,
    V: Clone + Ord + fmt::Debug + Serialize + DeserializeOwned,
{
    const FUNCTIONS: &[&str] = &["txn"];

    fn function(_: &Self::Operation) -> &'static str {
        "txn"
    }

    fn parse_operation(_: &str, value: &str) -> Result<Self::Operation, String> {
        let steps: Vec<(Step, K, &RawValue)> = parse(value, STEPS)?;
        let mut operation = Vec::with_capacity(steps.len());
        for (step, key, value) in steps {
            operation.push(match step {
                Step::Append => ListOperation::Append(key, parse(value.get(), "a value of a list")?),
                Step::Read => ListOperation::Read(key),
            });
        }
        Ok(operation)
    }

    fn parse_outcome(operation: &Self::Operation, value: &str) -> Result<Self::Outcome, String> {
        if !operation.iter().any(|step| matches!(step, ListOperation::Read(_))) {
            return Ok(Vec::new());
        }
        let steps: Vec<(Step, K, &RawValue)> = parse(value, STEPS)?;
        let reads = steps.into_iter().filter(|(step, ..)| matches!(step, Step::Read));
        reads.map(|(.., list)| parse(list.get(), "[value, ..]").map(Option::unwrap_or_default)).collect()
    }

    fn print(operation: &Self::Operation, outcome: Option<&Self::Outcome>) -> Result<String, String> {
        let reads = operation.iter().filter(|step| matches!(step, ListOperation::Read(_))).count();
        if outcome.is_some_and(|lists| lists.len() != reads) {
            return wrong_outcome();
        }
        let mut lists = outcome.into_iter().flatten();
        let steps = operation.iter().map(|step| match step {
            ListOperation::Append(key, value) => print(&(Step::Append, key, value)),
            ListOperation::Read(key) => print(&(Step::Read, key, lists.next())),
        });
        Ok(format!("[{}]", steps.collect::<Result<Vec<_>, _>>()?.join(",")))
    }

    fn is_same(left: &Self::Operation, right: &Self::Operation) -> bool {
        left == right
    }
}

const STEPS: &str = r#"[["append", key, value], ["r", key, list], ..]"#;

#[derive(Serialize, serde::Deserialize)]
enum Step {
    #[serde(rename = "append")]
    Append,
    #[serde(rename = "r")]
    Read,
}
