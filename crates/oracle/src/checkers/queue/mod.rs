//! A queue whose consumers acknowledge each element.

mod check;

use std::fmt;
use std::marker::PhantomData;

use crate::checkers::Checker;
use crate::checkers::error::CheckError;
use crate::recording::Recording;

/// Checks that a queue keeps each element until a consumer has finished it.
///
/// | [`Anomaly`](crate::Anomaly), the gravest first | Meaning |
/// |---|---|
/// | `Lost` | An element was confirmed or delivered before the last drain began. It has no ack, no drain has it, and it is not delivered later. |
/// | `Invented` | A call has an element whose enqueues are missing, were refused, or began after that call. Or an ack is confirmed before any call began that may have delivered its element. |
/// | `Duplicated` | Only with [`Self::forbid_duplicates`]. |
///
/// Elements may come in any order and any number of times, and a dequeue may find none at any time. An ack counts
/// unless it is refused, but it needs a delivery. A dequeue or a drain with an unknown outcome may have delivered any
/// element. The last drain is the confirmed drain that began last.
///
/// An enqueue must be confirmed. Each confirmed element needs an ack, a drain that has it, or a drain that begins after
/// its enqueue. Otherwise the result is [`CheckError::Incomplete`]. It is also incomplete if a drain with an unknown
/// outcome may have taken the missing elements. The time is O(n log n) for n calls and drained elements.
///
/// ```
/// use samestep_oracle::{Anomaly, Answer, Checker, Queue, QueueOperation, QueueOutcome, Recording};
///
/// let mut recording = Recording::new();
/// let enqueue = recording.invoke(0, QueueOperation::Enqueue("job"));
/// recording.answer(enqueue, Answer::Done(QueueOutcome::Changed));
/// // This consumer crashes before its ack, so the queue must keep the job.
/// let dequeue = recording.invoke(1, QueueOperation::Dequeue);
/// recording.answer(dequeue, Answer::Done(QueueOutcome::Delivered(Some("job"))));
/// let drain = recording.invoke(0, QueueOperation::Drain);
/// recording.answer(drain, Answer::Done(QueueOutcome::Drained(vec![])));
///
/// assert_eq!(Queue::new().check(&recording).unwrap_err().anomalies(), [Anomaly::Lost]);
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Queue<E = u64> {
    forbids_duplicates: bool,
    element: PhantomData<fn() -> E>,
}

/// An operation on a [`Queue`]. This enum is exhaustive.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum QueueOperation<E = u64> {
    /// Offers an element. A further call with the same element is a retry.
    Enqueue(E),
    /// Asks for an element to work on.
    Dequeue,
    /// Allows the queue to forget an element. Record it only after the work on the element is done.
    Ack(E),
    /// Reads or takes all elements without an ack, including those that consumers hold.
    Drain,
}

/// The outcome of a [`QueueOperation`]. This enum is exhaustive.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum QueueOutcome<E = u64> {
    /// The outcome of an enqueue or an ack.
    Changed,
    /// The outcome of a dequeue: the element, if there was one.
    Delivered(Option<E>),
    /// The outcome of a drain: the elements, in any order.
    Drained(Vec<E>),
}

impl<E> Queue<E> {
    /// Creates the checker of a queue that is empty at first.
    pub const fn new() -> Self {
        Self { forbids_duplicates: false, element: PhantomData }
    }

    /// Reports an element that is delivered or drained after a confirmed ack, or is twice in one drain.
    ///
    /// A redelivery before the ack still passes. If producers retry, the queue must remove their duplicates.
    pub const fn forbid_duplicates(mut self) -> Self {
        self.forbids_duplicates = true;
        self
    }
}

impl<E> Default for Queue<E> {
    fn default() -> Self {
        Self::new()
    }
}

impl<E: Clone + Ord + fmt::Debug> Checker for Queue<E> {
    type Operation = QueueOperation<E>;
    type Outcome = QueueOutcome<E>;

    fn check(&self, recording: &Recording<Self::Operation, Self::Outcome>) -> Result<(), CheckError> {
        check::check(recording, self.forbids_duplicates)
    }
}
