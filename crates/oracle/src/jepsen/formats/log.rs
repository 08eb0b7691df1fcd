//! The operations of a log.

use std::fmt;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{Codec, Format, wrong_outcome};
use crate::checkers::log::{Log, LogOperation, LogOutcome};
use crate::jepsen::json::{parse, print};

impl<R> Format for Log<R> where R: Clone + Ord + fmt::Debug + Serialize + DeserializeOwned {}

impl<R> Codec for Log<R>
where
    R: Clone + Ord + fmt::Debug + Serialize + DeserializeOwned,
{
    const FUNCTIONS: &[&str] = &["append", "read"];

    fn function(operation: &Self::Operation) -> &'static str {
        match operation {
            LogOperation::Append(_) => "append",
            LogOperation::Read { .. } => "read",
        }
    }

    fn parse_operation(f: &str, value: &str) -> Result<Self::Operation, String> {
        match f {
            "append" => parse(value, APPEND).map(|Append { record, .. }| LogOperation::Append(record)),
            _ => parse(value, r#"{"from": offset}"#).map(|Read { from }| LogOperation::Read { from }),
        }
    }

    fn parse_outcome(operation: &Self::Operation, value: &str) -> Result<Self::Outcome, String> {
        match operation {
            LogOperation::Append(_) => {
                let append: Option<Append<R>> = parse(value, APPEND)?;
                Ok(LogOutcome::Appended(append.and_then(|append| append.offset)))
            }
            LogOperation::Read { .. } => {
                let shape = r#"{"from": offset, "records": [[offset, record], ..]}"#;
                parse(value, shape).map(|Records { records, .. }| LogOutcome::Records(records))
            }
        }
    }

    fn print(operation: &Self::Operation, outcome: Option<&Self::Outcome>) -> Result<String, String> {
        match (operation, outcome) {
            (LogOperation::Append(record), None) => print(&Append { record, offset: None }),
            (LogOperation::Append(record), Some(&LogOutcome::Appended(offset))) => {
                print(&Append { record, offset })
            }
            (&LogOperation::Read { from }, None) => print(&Read { from }),
            (&LogOperation::Read { from }, Some(LogOutcome::Records(records))) => {
                print(&Records { from, records })
            }
            _ => wrong_outcome(),
        }
    }

    fn is_same(left: &Self::Operation, right: &Self::Operation) -> bool {
        left == right
    }
}

const APPEND: &str = r#"{"record": record} with an optional "offset""#;

#[derive(Serialize, Deserialize)]
struct Append<R> {
    record: R,
    #[serde(skip_serializing_if = "Option::is_none")]
    offset: Option<u64>,
}

#[derive(Serialize, Deserialize)]
struct Read {
    from: u64,
}

#[derive(Serialize, Deserialize)]
struct Records<T> {
    from: u64,
    records: T,
}
