//! The operations of one register, or of a register per key.

use std::fmt;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use super::{Codec, Format, wrong_outcome};
use crate::checkers::registers::Registers;
use crate::jepsen::json::{parse, print};
use crate::specification::{RegisterOperation, RegisterOutcome};

impl<K, V> Format for Registers<K, V>
where
    K: Clone + Ord + fmt::Debug + Serialize + DeserializeOwned,
    V: Clone + Ord + fmt::Debug + Serialize + DeserializeOwned,
{
}

impl<K, V> Codec for Registers<K, V>
where
    K: Clone + Ord + fmt::Debug + Serialize + DeserializeOwned,
    V: Clone + Ord + fmt::Debug + Serialize + DeserializeOwned,
{
    const FUNCTIONS: &[&str] = &["read", "write", "cas"];

    fn function((_, operation): &Self::Operation) -> &'static str {
        match operation {
            RegisterOperation::Read => "read",
            RegisterOperation::Write(_) => "write",
            RegisterOperation::CompareAndSet { .. } => "cas",
        }
    }

    fn parse_operation(f: &str, value: &str) -> Result<Self::Operation, String> {
        let (key, value) = split_key(value)?;
        let operation = match f {
            "read" => RegisterOperation::Read,
            "write" => RegisterOperation::Write(parse(value, "a value of the register")?),
            _ => {
                let (expected, new) = parse(value, "[expected, new]")?;
                RegisterOperation::CompareAndSet { expected, new }
            }
        };
        Ok((key, operation))
    }

    fn parse_outcome((_, operation): &Self::Operation, value: &str) -> Result<Self::Outcome, String> {
        match operation {
            RegisterOperation::Read => {
                parse(split_key::<K>(value)?.1, "a value of the register").map(RegisterOutcome::Value)
            }
            RegisterOperation::Write(_) | RegisterOperation::CompareAndSet { .. } => {
                Ok(RegisterOutcome::Done)
            }
        }
    }

    fn print((key, operation): &Self::Operation, outcome: Option<&Self::Outcome>) -> Result<String, String> {
        let value = match (operation, outcome) {
            (RegisterOperation::Read, None) => print(&()),
            (RegisterOperation::Read, Some(RegisterOutcome::Value(value)))
            | (RegisterOperation::Write(value), None | Some(RegisterOutcome::Done)) => print(value),
            (RegisterOperation::CompareAndSet { expected, new }, None | Some(RegisterOutcome::Done)) => {
                print(&(expected, new))
            }
            _ => wrong_outcome(),
        }?;
        Ok(if has_keys::<K>() { format!("[{},{value}]", print(key)?) } else { value })
    }

    fn mismatch((_, operation): &Self::Operation) -> Option<Self::Outcome> {
        matches!(operation, RegisterOperation::CompareAndSet { .. }).then_some(RegisterOutcome::Mismatch)
    }

    fn is_mismatch(operation: &Self::Operation, outcome: &Self::Outcome) -> bool {
        Self::mismatch(operation).as_ref() == Some(outcome)
    }

    fn is_same(left: &Self::Operation, right: &Self::Operation) -> bool {
        left == right
    }
}

/// The type decides, because `[1, 2]` could be a key and a value, or the arguments of a `cas`.
pub(super) const fn has_keys<K>() -> bool {
    size_of::<K>() > 0
}

/// Returns the key and the text of the rest.
fn split_key<K: DeserializeOwned>(value: &str) -> Result<(K, &str), String> {
    if has_keys::<K>() {
        let (key, rest): (K, &RawValue) =
            parse(value, "[key, value] (for one register, use the key type `()` or the checker `register`)")?;
        Ok((key, rest.get()))
    } else {
        Ok((parse("null", "a key")?, value))
    }
}
