//! The operations of a set.

use std::fmt;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Codec, Format, wrong_outcome};
use crate::checkers::set::{Set, SetOperation, SetOutcome};
use crate::jepsen::json::{parse, print};

impl<E> Format for Set<E> where E: Clone + Ord + fmt::Debug + Serialize + DeserializeOwned {}

impl<E> Codec for Set<E>
where
    E: Clone + Ord + fmt::Debug + Serialize + DeserializeOwned,
{
    const FUNCTIONS: &[&str] = &["add", "remove", "read"];

    fn function(operation: &Self::Operation) -> &'static str {
        match operation {
            SetOperation::Add(_) => "add",
            SetOperation::Remove(_) => "remove",
            SetOperation::Read => "read",
        }
    }

    fn parse_operation(f: &str, value: &str) -> Result<Self::Operation, String> {
        match f {
            "add" => parse(value, "an element").map(SetOperation::Add),
            "remove" => parse(value, "an element").map(SetOperation::Remove),
            _ => Ok(SetOperation::Read),
        }
    }

    fn parse_outcome(operation: &Self::Operation, value: &str) -> Result<Self::Outcome, String> {
        match operation {
            SetOperation::Add(_) | SetOperation::Remove(_) => Ok(SetOutcome::Changed),
            SetOperation::Read => parse(value, "[element, ..]").map(SetOutcome::Elements),
        }
    }

    fn print(operation: &Self::Operation, outcome: Option<&Self::Outcome>) -> Result<String, String> {
        match (operation, outcome) {
            (
                SetOperation::Add(element) | SetOperation::Remove(element),
                None | Some(SetOutcome::Changed),
            ) => print(element),
            (SetOperation::Read, None) => print(&()),
            (SetOperation::Read, Some(SetOutcome::Elements(elements))) => print(elements),
            _ => wrong_outcome(),
        }
    }

    fn is_same(left: &Self::Operation, right: &Self::Operation) -> bool {
        left == right
    }
}
