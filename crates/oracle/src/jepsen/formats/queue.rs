//! The operations of a queue.

use std::fmt;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Codec, Format, wrong_outcome};
use crate::checkers::queue::{Queue, QueueOperation, QueueOutcome};
use crate::jepsen::json::{parse, print};

impl<E> Format for Queue<E> where E: Clone + Ord + fmt::Debug + Serialize + DeserializeOwned {}

impl<E> Codec for Queue<E>
where
    E: Clone + Ord + fmt::Debug + Serialize + DeserializeOwned,
{
    const FUNCTIONS: &[&str] = &["enqueue", "dequeue", "ack", "drain"];

    fn function(operation: &Self::Operation) -> &'static str {
        match operation {
            QueueOperation::Enqueue(_) => "enqueue",
            QueueOperation::Dequeue => "dequeue",
            QueueOperation::Ack(_) => "ack",
            QueueOperation::Drain => "drain",
        }
    }

    fn parse_operation(f: &str, value: &str) -> Result<Self::Operation, String> {
        match f {
            "enqueue" => parse(value, "an element").map(QueueOperation::Enqueue),
            "dequeue" => Ok(QueueOperation::Dequeue),
            "ack" => parse(value, "an element").map(QueueOperation::Ack),
            _ => Ok(QueueOperation::Drain),
        }
    }

    fn parse_outcome(operation: &Self::Operation, value: &str) -> Result<Self::Outcome, String> {
        match operation {
            QueueOperation::Enqueue(_) | QueueOperation::Ack(_) => Ok(QueueOutcome::Changed),
            QueueOperation::Dequeue => parse(value, "an element or null").map(QueueOutcome::Delivered),
            QueueOperation::Drain => parse(value, "[element, ..]").map(QueueOutcome::Drained),
        }
    }

    fn print(operation: &Self::Operation, outcome: Option<&Self::Outcome>) -> Result<String, String> {
        match (operation, outcome) {
            (
                QueueOperation::Enqueue(element) | QueueOperation::Ack(element),
                None | Some(QueueOutcome::Changed),
            ) => print(element),
            (QueueOperation::Dequeue | QueueOperation::Drain, None) => print(&()),
            (QueueOperation::Dequeue, Some(QueueOutcome::Delivered(element))) => print(element),
            (QueueOperation::Drain, Some(QueueOutcome::Drained(elements))) => print(elements),
            _ => wrong_outcome(),
        }
    }

    fn is_same(left: &Self::Operation, right: &Self::Operation) -> bool {
        left == right
    }
}
