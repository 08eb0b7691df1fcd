//! The operations in flight on one open file, and the errors of dropped ones.

use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use tokio::sync::{Notify, oneshot};

/// The operations of one open file that have begun and not ended, including those whose futures were dropped.
#[derive(Clone, Debug, Default)]
pub(super) struct InFlight {
    state: Arc<Mutex<State>>,
    /// Notified whenever an operation ends.
    ended: Arc<Notify>,
}

#[derive(Debug, Default)]
struct State {
    begun_count: u64,
    /// By number, in the order in which they began.
    running: BTreeMap<u64, Effect>,
    /// The first error of a change whose future was dropped, until it is reported.
    unseen_error: Option<io::Error>,
}

/// The effect of an operation on the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    /// Changes its bytes or its length. A sync waits for it.
    Change,
    /// Changes nothing that a sync would make durable.
    Read,
}

impl InFlight {
    /// Starts `work` on a blocking thread. It runs to its end, even if the result is dropped.
    pub(super) fn begin<T: Send + 'static>(
        &self,
        effect: Effect,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> Operation<T> {
        let ticket = Ticket::take(self, effect);
        let (outcome, receiver) = oneshot::channel();
        let operation = Operation { in_flight: self.clone(), effect, outcome: Some(receiver) };
        tokio::task::spawn_blocking(move || {
            if let Err(unseen) = outcome.send(work()) {
                ticket.in_flight.note_unseen(ticket.effect, unseen);
            }
            // Dropped last, so that tasks that wait for the ticket find the error stored.
            drop(ticket);
        });
        operation
    }

    /// Waits for all changes that began before the first poll.
    pub(super) async fn earlier_changes(&self) {
        self.ended(|effect| effect == Effect::Change).await;
    }

    /// Waits for all operations that began before the first poll.
    pub(super) async fn all_earlier(&self) {
        self.ended(|_| true).await;
    }

    /// Whether a sync would have no change to wait for, and no error to report.
    pub(super) fn is_settled(&self) -> bool {
        let state = self.lock();
        state.unseen_error.is_none() && state.running.values().all(|effect| *effect == Effect::Read)
    }

    /// Returns the error of a change whose future was dropped, once.
    pub(super) fn take_unseen_error(&self) -> io::Result<()> {
        self.lock().unseen_error.take().map_or(Ok(()), Err)
    }

    async fn ended(&self, matters: impl Fn(Effect) -> bool) {
        let last = self.lock().begun_count;
        loop {
            let mut ended = pin!(self.ended.notified());
            // Registered before the check, so that no notification after it is missed.
            ended.as_mut().enable();
            if !self.lock().running.range(..=last).any(|(_, effect)| matters(*effect)) {
                return;
            }
            ended.await;
        }
    }

    fn note_unseen<T>(&self, effect: Effect, outcome: io::Result<T>) {
        if let (Effect::Change, Err(error)) = (effect, outcome) {
            self.lock().unseen_error.get_or_insert(error);
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// An operation that has begun. Dropping it drops its result, but does not stop the operation.
#[derive(Debug)]
pub(super) struct Operation<T> {
    in_flight: InFlight,
    effect: Effect,
    /// `None` once the result was taken.
    outcome: Option<oneshot::Receiver<io::Result<T>>>,
}

impl<T> Future for Operation<T> {
    type Output = io::Result<T>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let receiver = self.outcome.as_mut().expect("a future must not be polled after it has completed");
        Pin::new(receiver).poll(cx).map(|received| {
            self.outcome = None;
            received.unwrap_or_else(|_| {
                Err(io::Error::other(
                    "the file operation did not complete: its runtime was shut down, or the operation panicked",
                ))
            })
        })
    }
}

impl<T> Drop for Operation<T> {
    fn drop(&mut self) {
        let Some(mut receiver) = self.outcome.take() else { return };
        // After this, the thread cannot send its result and stores its error itself. A result that was already sent
        // is taken here.
        receiver.close();
        if let Ok(unseen) = receiver.try_recv() {
            self.in_flight.note_unseen(self.effect, unseen);
        }
    }
}

/// Keeps an operation in the list until it has ended, or will never run.
struct Ticket {
    in_flight: InFlight,
    effect: Effect,
    number: u64,
}

impl Ticket {
    fn take(in_flight: &InFlight, effect: Effect) -> Self {
        let mut state = in_flight.lock();
        state.begun_count += 1;
        let number = state.begun_count;
        state.running.insert(number, effect);
        drop(state);
        Self { in_flight: in_flight.clone(), effect, number }
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.in_flight.lock().running.remove(&self.number);
        self.in_flight.ended.notify_waiters();
    }
}
