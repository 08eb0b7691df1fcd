//! Operations as futures.

mod dropped;

use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};

use crate::base::contain;
use crate::base::slots::Key;
use crate::io_scheduler::{Class, DeviceScheduler, WaitingRequest};
use crate::shard::ShardCore;
use crate::sys::{AwaitMode, Closed, CompletionHandler, OnDrop, Outcome, Polled, RingId, Submission, Tag};

/// An operation in flight. Resolves to its outcome.
///
/// Holds only a key and no memory that the kernel may touch. If it is dropped early, the buffers stay with the driver,
/// and the outcome goes to the operation's owner.
pub(crate) struct OpFuture {
    core: Rc<ShardCore>,
    state: State,
    on_drop: OnDrop,
    /// The request at the device's scheduler, if the operation is scheduled.
    queued: Option<WaitingRequest>,
}

enum State {
    InFlight(Key),
    /// The driver was shut down, so the operation was not started.
    Refused(Box<Outcome>),
    Over,
}

impl OpFuture {
    /// Starts an operation on `ring`. `owner` is notified of its end, under `tag`. If this future is dropped earlier,
    /// `owner` also gets the outcome.
    #[expect(clippy::inline_always, reason = "a call would copy the submission")]
    #[inline(always)]
    pub(crate) fn start(
        core: &Rc<ShardCore>,
        ring: RingId,
        prepared: Submission,
        owner: Option<Rc<dyn CompletionHandler>>,
        tag: Tag,
        on_drop: OnDrop,
    ) -> Self {
        let started = core.driver.borrow_mut().start(ring, prepared, owner, tag, AwaitMode::Awaited);
        let state = match started {
            Ok(key) => State::InFlight(key),
            Err(Closed(outcome)) => State::Refused(outcome),
        };
        Self { core: Rc::clone(core), state, on_drop, queued: None }
    }

    /// Starts a read or write on the poll ring, in parts, see [`Driver::start_polled`](crate::sys::Driver).
    pub(crate) fn start_polled(
        core: &Rc<ShardCore>,
        prepared: Submission,
        part_bytes_max: u32,
        owner: Rc<dyn CompletionHandler>,
        tag: Tag,
    ) -> Self {
        let mut driver = core.driver.borrow_mut();
        let started = driver.start_polled(prepared, part_bytes_max, Some(owner), tag, AwaitMode::Awaited);
        drop(driver);
        Self::of(core, started)
    }

    /// Queues a read or write at the scheduler of its device, in parts of at most `part_bytes`. If the future is
    /// dropped, the parts that have not begun are cancelled.
    pub(crate) fn wait_for_turn(
        core: &Rc<ShardCore>,
        schedule: &Rc<DeviceScheduler>,
        class: Class,
        (ring, part_bytes): (RingId, u32),
        prepared: Submission,
        (owner, tag): (Rc<dyn CompletionHandler>, Tag),
    ) -> Self {
        let transfer = prepared.transfer().expect("the scheduled operation must be a read or a write");
        let mut driver = core.driver.borrow_mut();
        let held = driver.hold(ring, prepared, part_bytes, Some(owner), tag, AwaitMode::Awaited);
        drop(driver);
        let queued = held.as_ref().ok().map(|whole| {
            let ancestry = core.queues.ancestry(class.queue);
            schedule.wait(class, ancestry, transfer, part_bytes, *whole)
        });
        core.devices.start_due(&core.driver);
        let mut op = Self::of(core, held);
        op.queued = queued;
        op
    }

    /// Starts two linked operations and returns the first. The second begins when the first has succeeded in full, and
    /// its result goes to `owner`. If the first is refused, neither is started.
    pub(crate) fn start_linked(
        core: &Rc<ShardCore>,
        first: Submission,
        second: Submission,
        owner: &Rc<dyn CompletionHandler>,
        tags: (Tag, Tag),
    ) -> Self {
        let started = core.driver.borrow_mut().start_linked(first, second, owner, tags);
        Self::of(core, started)
    }

    /// Creates a future that lets its operation continue if it is dropped.
    fn of(core: &Rc<ShardCore>, started: Result<Key, Closed>) -> Self {
        let state = match started {
            Ok(key) => State::InFlight(key),
            Err(Closed(outcome)) => State::Refused(outcome),
        };
        Self { core: Rc::clone(core), state, on_drop: OnDrop::Leave, queued: None }
    }

    /// The key of the operation while it is in flight.
    pub(crate) fn key(&self) -> Option<Key> {
        if let State::InFlight(key) = self.state { Some(key) } else { None }
    }

    /// Whether the operation was started.
    pub(crate) fn is_started(&self) -> bool {
        !matches!(self.state, State::Refused(_))
    }

    #[cold]
    fn take_refusal(&mut self) -> Outcome {
        match std::mem::replace(&mut self.state, State::Over) {
            State::Refused(outcome) => *outcome,
            State::InFlight(_) | State::Over => panic!("an operation was polled after its end"),
        }
    }
}

impl Future for OpFuture {
    type Output = Outcome;

    #[expect(
        clippy::inline_always,
        reason = "the caller then moves the buffer once, and not the whole outcome"
    )]
    #[inline(always)]
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Outcome> {
        let this = &mut *self;
        let State::InFlight(key) = this.state else { return Poll::Ready(this.take_refusal()) };
        let mut driver = this.core.driver.borrow_mut();
        if let Polled::InFlight(replaced) = driver.poll_ended(key, cx) {
            drop(driver);
            if let Some(waker) = replaced {
                contain::discard(waker);
            }
            return Poll::Pending;
        }
        this.state = State::Over;
        Poll::Ready(driver.take(key))
    }
}
