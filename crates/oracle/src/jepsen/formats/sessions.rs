//! The operations of sessions, which are those of registers.

use std::fmt;

use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};

use super::registers::has_keys;
use super::{Codec, Format};
use crate::checkers::registers::Registers;
use crate::checkers::sessions::Sessions;
use crate::jepsen::json::parse;

impl<K, V> Format for Sessions<K, V>
where
    K: Clone + Ord + fmt::Debug + Serialize + DeserializeOwned,
    V: Clone + Ord + fmt::Debug + Serialize + DeserializeOwned,
{
}

impl<K, V> Codec for Sessions<K, V>
where
    K: Clone + Ord + fmt::Debug + Serialize + DeserializeOwned,
    V: Clone + Ord + fmt::Debug + Serialize + DeserializeOwned,
{
    const FUNCTIONS: &[&str] = Registers::<K, V>::FUNCTIONS;
    const HAS_SESSIONS: bool = true;

    fn function(operation: &Self::Operation) -> &'static str {
        Registers::<K, V>::function(operation)
    }

    fn parse_operation(f: &str, value: &str) -> Result<Self::Operation, String> {
        if has_keys::<K>() {
            // The error of registers would propose another checker.
            parse::<(K, IgnoredAny)>(value, "[key, value]")?;
        }
        Registers::<K, V>::parse_operation(f, value)
    }

    fn parse_outcome(operation: &Self::Operation, value: &str) -> Result<Self::Outcome, String> {
        Registers::<K, V>::parse_outcome(operation, value)
    }

    fn print(operation: &Self::Operation, outcome: Option<&Self::Outcome>) -> Result<String, String> {
        Registers::<K, V>::print(operation, outcome)
    }

    fn is_same(left: &Self::Operation, right: &Self::Operation) -> bool {
        left == right
    }

    fn mismatch(operation: &Self::Operation) -> Option<Self::Outcome> {
        Registers::<K, V>::mismatch(operation)
    }

    fn is_mismatch(operation: &Self::Operation, outcome: &Self::Outcome) -> bool {
        Registers::<K, V>::is_mismatch(operation, outcome)
    }
}
