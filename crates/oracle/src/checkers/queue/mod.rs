//! A queue whose consumers acknowledge each element.

mod check;

use std::fmt;
use std::marker::PhantomData;

use crate::checkers::Checker;
use crate::checkers::error::CheckError;
use crate::recording::Recording;

/// Checks that a queue retains each element until a consumer acknowledges it.
///
/// | [`Anomaly`](crate::Anomaly), most severe first | Meaning |
/// |---|---|
/// | `Lost` | An element was confirmed or delivered before the last drain began. It is not acknowledged, no drain returns it, and it is not delivered later. |
/// | `Invented` | A call returns or acknowledges an element whose enqueues are missing, were refused, or began after that call. Or an ack is confirmed before the start of every call that could have delivered its element. |
/// | `Duplicated` | Only with [`Self::forbid_duplicates`]. |
///
/// Elements may be delivered in any order and any number of times, and a dequeue may return nothing at any
/// time. An ack counts unless it is refused, but it needs a delivery. A dequeue or a drain with an unknown
/// outcome may have delivered any element. The last drain is the confirmed drain that began last.
///
/// At least one enqueue must be confirmed. Each confirmed element needs an ack, a drain that returns it, or a
/// drain that begins after its enqueue. Otherwise the result is [`CheckError::Incomplete`]. It is also
/// incomplete if a drain with an unknown outcome may have taken the missing elements. The check takes O(n log
/// n) time for n calls and drained elements.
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
    /// Enqueues an element. A further call with the same element is a retry.
    Enqueue(E),
    /// Requests an element to process.
    Dequeue,
    /// Acknowledges an element, so that the queue may delete it. Record this call only after the element is
    /// fully processed.
    Ack(E),
    /// Reads or takes all unacknowledged elements, including those that consumers hold.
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
    /// Creates the checker of a queue that is initially empty.
    pub const fn new() -> Self {
        Self { forbids_duplicates: false, element: PhantomData }
    }

    /// Reports an element that is delivered or drained after a confirmed ack, or that occurs twice in one
    /// drain.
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
