//! The calls of all clients to a system, as input for a [`Checker`](crate::Checker).

use std::fmt;
use std::time::Duration;

use crate::clock::now;
use crate::history::{CallId, Times};

/// The result of a call, as its client observed it. This enum is exhaustive.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Answer<T> {
    /// The call took effect, with this outcome.
    Done(T),
    /// The call had no effect, and never will. An aborted transaction is refused; a timeout is not.
    Refused,
    /// The call may take effect at any later time, or not at all.
    Unknown,
}

/// The calls of all clients, in the order of their invocations and responses. `O` is an operation, and `T`
/// its outcome.
///
/// Record the invocation before the client sends its request, and the result after the client receives the
/// response. Threads can share a recording through a mutex.
#[derive(Clone, Debug)]
pub struct Recording<O, T> {
    calls: Vec<RecordedCall<O, T>>,
    /// Number of invocations and answers so far.
    events: u64,
}

/// One call of a [`Recording`].
#[derive(Clone, Debug)]
pub struct RecordedCall<O, T> {
    pub(crate) id: CallId,
    pub(crate) client: u64,
    pub(crate) operation: O,
    pub(crate) answer: Answer<T>,
    pub(crate) invoked: Event,
    /// Present even if the answer is [`Answer::Unknown`], unless the call is still open.
    pub(crate) answered: Option<Event>,
}

/// An invocation or an answer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Event {
    /// The number of events before this one. Only this order affects verdicts.
    pub(crate) position: u64,
    pub(crate) time: Option<Duration>,
}

impl<O, T> Recording<O, T> {
    /// Creates a recording without calls.
    pub const fn new() -> Self {
        Self { calls: Vec::new(), events: 0 }
    }

    /// Records that `client` starts `operation`. Until [`Self::answer`], its outcome is unknown.
    pub fn invoke(&mut self, client: u64, operation: O) -> CallId {
        self.invoke_at(client, operation, now())
    }

    /// Records the result of `call`.
    ///
    /// # Panics
    ///
    /// If a result was already recorded for the call, or if the call does not belong to this recording.
    pub fn answer(&mut self, call: CallId, answer: Answer<T>) {
        self.answer_at(call, answer, now());
    }

    /// All calls, in the order of their invocations.
    pub fn calls(&self) -> &[RecordedCall<O, T>] {
        &self.calls
    }

    pub(crate) fn call(&self, id: CallId) -> &RecordedCall<O, T> {
        &self.calls[usize::try_from(id.0).expect("an id is an index of the recording")]
    }

    pub(crate) fn invoke_at(&mut self, client: u64, operation: O, time: Option<Duration>) -> CallId {
        let id = CallId(self.calls.len() as u64);
        let invoked = self.next_event(time);
        self.calls.push(RecordedCall {
            id,
            client,
            operation,
            answer: Answer::Unknown,
            invoked,
            answered: None,
        });
        id
    }

    pub(crate) fn answer_at(&mut self, id: CallId, answer: Answer<T>, time: Option<Duration>) {
        let answered = self.next_event(time);
        let call = usize::try_from(id.0).ok().and_then(|index| self.calls.get_mut(index));
        let call = call.unwrap_or_else(|| panic!("call {id} is not of this recording"));
        assert!(call.answered.is_none(), "call {id} has an answer already");
        call.answer = answer;
        call.answered = Some(answered);
    }

    fn next_event(&mut self, time: Option<Duration>) -> Event {
        let position = self.events;
        self.events += 1;
        Event { position, time }
    }
}

impl<O, T> Default for Recording<O, T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<O, T> RecordedCall<O, T> {
    /// The id of the call. Ids count the invocations from 0.
    pub fn id(&self) -> CallId {
        self.id
    }

    /// The client that made the call.
    pub fn client(&self) -> u64 {
        self.client
    }

    /// The operation that the client called.
    pub fn operation(&self) -> &O {
        &self.operation
    }

    /// The result of the call. It is [`Answer::Unknown`] while the call is in flight.
    pub fn answer(&self) -> &Answer<T> {
        &self.answer
    }

    /// The position of the event by which the call had taken effect, if it is done.
    pub(crate) fn done_at(&self) -> Option<u64> {
        self.answered.filter(|_| matches!(self.answer, Answer::Done(_))).map(|event| event.position)
    }
}

/// `#3 client 1: Read -> Value(None)`, with its times if there is a [clock](crate::set_clock). A long operation or
/// outcome is shortened.
impl<O: fmt::Debug, T: fmt::Debug> fmt::Display for RecordedCall<O, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} client {}: {}", self.id, self.client, Brief(&self.operation))?;
        match &self.answer {
            Answer::Done(outcome) => write!(f, " -> {}", Brief(outcome))?,
            Answer::Refused => f.write_str(" -> refused")?,
            Answer::Unknown => f.write_str(" -> unknown")?,
        }
        Times(self.invoked.time, self.answered.and_then(|event| event.time)).fmt(f)
    }
}

/// The debug form of a value, without its middle if it is long. Control characters are escaped.
pub(crate) struct Brief<'a, T: ?Sized>(pub(crate) &'a T);

impl<T: fmt::Debug + ?Sized> fmt::Display for Brief<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = format!("{:?}", self.0);
        let length = text.chars().count();
        let omitted = BRIEF_CHARACTERS_MAX / 2..length.saturating_sub(BRIEF_CHARACTERS_MAX / 2);
        for (index, character) in text.chars().enumerate() {
            match character {
                _ if omitted.contains(&index) && index == omitted.start => f.write_str(" .. ")?,
                _ if omitted.contains(&index) => {}
                _ if character.is_control() => write!(f, "{}", character.escape_default())?,
                _ => write!(f, "{character}")?,
            }
        }
        Ok(())
    }
}

const BRIEF_CHARACTERS_MAX: usize = 160;
