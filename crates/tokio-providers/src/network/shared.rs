//! A socket that several calls can wait for at once, and that any handle can close for all.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::mem;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker, ready};

use crate::budget;

/// The direction of a transfer.
#[derive(Clone, Copy, Debug)]
pub(super) enum Direction {
    /// Receiving or accepting.
    In,
    /// Sending.
    Out,
}

/// A socket, until it is closed.
///
/// Tokio's `readable` borrows the socket while a call waits. Then `close` would have to wait for calls that may never
/// be polled again. The `poll_*` functions borrow it only during the poll, but store only one waker per direction.
/// The stored waker therefore wakes all waiting calls.
#[derive(Debug)]
pub(super) struct Shared<S> {
    socket: RefCell<Option<S>>,
    incoming: Arc<Waiting>,
    outgoing: Arc<Waiting>,
}

impl<S> Shared<S> {
    pub(super) fn new(socket: S) -> Self {
        Self { socket: RefCell::new(Some(socket)), incoming: Arc::default(), outgoing: Arc::default() }
    }

    /// Polls `operation` on the socket until it is ready. `operation` keeps no state between polls, so a dropped call
    /// loses nothing.
    ///
    /// # Errors
    ///
    /// The error of the operation, or [`NotConnected`](io::ErrorKind::NotConnected) if the socket is closed.
    pub(super) async fn when_ready<T>(
        &self,
        direction: Direction,
        mut operation: impl FnMut(&S, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> io::Result<T> {
        let call = Call::begin(self.waiting(direction));
        poll_fn(|cx| self.poll_as(call.number, direction, cx, &mut operation)).await
    }

    /// Polls `operation` once, for a caller without a future. Such callers share one waker per direction.
    pub(super) fn poll<T>(
        &self,
        direction: Direction,
        cx: &mut Context<'_>,
        operation: impl FnOnce(&S, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        self.poll_as(0, direction, cx, operation)
    }

    fn poll_as<T>(
        &self,
        number: u64,
        direction: Direction,
        cx: &mut Context<'_>,
        operation: impl FnOnce(&S, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if self.socket.borrow().is_none() {
            ready!(budget::poll_spend(cx));
        }
        let wakes_all = self.waiting(direction).wait(number, cx.waker());
        self.with(|socket| Ok(operation(socket, &mut Context::from_waker(&wakes_all))))?
    }

    fn waiting(&self, direction: Direction) -> &Arc<Waiting> {
        match direction {
            Direction::In => &self.incoming,
            Direction::Out => &self.outgoing,
        }
    }

    /// Calls `ask` on the socket, which must return at once.
    ///
    /// # Errors
    ///
    /// The same as for [`Self::when_ready`].
    pub(super) fn with<T>(&self, ask: impl FnOnce(&S) -> io::Result<T>) -> io::Result<T> {
        match &*self.socket.borrow() {
            Some(socket) => ask(socket),
            None => Err(io::Error::new(
                io::ErrorKind::NotConnected,
                "the socket is closed: `close` was called on one of its handles",
            )),
        }
    }

    /// Takes the socket away from all handles, and wakes all waiting calls.
    pub(super) fn take(&self) -> Option<S> {
        let socket = self.socket.borrow_mut().take();
        self.incoming.wake_by_ref();
        self.outgoing.wake_by_ref();
        socket
    }
}

/// The calls that wait for one direction.
#[derive(Debug, Default)]
struct Waiting {
    calls: Mutex<Calls>,
}

#[derive(Debug, Default)]
struct Calls {
    /// By number. There are few, mostly one. Futures have numbers from 1.
    wakers: Vec<(u64, Waker)>,
    begun_count: u64,
}

impl Waiting {
    /// Stores `waker` for the call with this number, and returns the waker that wakes all calls.
    fn wait(self: &Arc<Self>, number: u64, waker: &Waker) -> Waker {
        let waker = waker.clone();
        let mut calls = self.lock();
        let known = calls.wakers.iter_mut().find(|(other, _)| *other == number);
        let former = if let Some((_, known)) = known {
            Some(mem::replace(known, waker))
        } else {
            calls.wakers.push((number, waker));
            None
        };
        drop(calls);
        // Outside the lock: the last waker of a task may drop the task, and with it other calls that wait here.
        drop(former);
        Waker::from(Arc::clone(self))
    }

    fn wake_all(&self) {
        let mut wakers = mem::take(&mut self.lock().wakers);
        // Outside the lock: a waker may run code that waits for this socket.
        wakers.drain(..).for_each(|(_, waker)| waker.wake());
        let mut calls = self.lock();
        if calls.wakers.is_empty() {
            // Keep the allocation, so that waiting does not allocate.
            calls.wakers = wakers;
        }
    }

    fn lock(&self) -> MutexGuard<'_, Calls> {
        self.calls.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Wake for Waiting {
    fn wake(self: Arc<Self>) {
        self.wake_all();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.wake_all();
    }
}

/// One waiting call. It leaves the list when it is dropped.
///
/// Each call has one entry, which holds its latest waker. A list of all wakers would grow with every poll, because
/// two wakers of one task need not be equal.
struct Call<'a> {
    waiting: &'a Arc<Waiting>,
    number: u64,
}

impl<'a> Call<'a> {
    fn begin(waiting: &'a Arc<Waiting>) -> Self {
        let mut calls = waiting.lock();
        calls.begun_count += 1;
        Self { waiting, number: calls.begun_count }
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        let waker = {
            let mut calls = self.waiting.lock();
            let index = calls.wakers.iter().position(|(number, _)| *number == self.number);
            index.map(|index| calls.wakers.remove(index))
        };
        // Outside the lock, as above.
        drop(waker);
    }
}

#[cfg(test)]
mod tests {
    use std::future::Future;
    use std::io;
    use std::pin::pin;
    use std::sync::Arc;
    use std::task::{Context, Poll, Wake, Waker};

    use super::{Direction, Shared};

    /// A call that is polled with a different waker each time, as by a set of futures, keeps one entry.
    #[test]
    fn call_registers_one_waker_and_removes_it() {
        let shared = Shared::new(());
        {
            let never = || shared.when_ready(Direction::In, |(), _| Poll::<io::Result<()>>::Pending);
            let (mut one, mut two) = (pin!(never()), pin!(never()));
            for _ in 0..100 {
                let waker = Waker::from(Arc::new(Other));
                let mut cx = Context::from_waker(&waker);
                assert!(one.as_mut().poll(&mut cx).is_pending());
                assert!(two.as_mut().poll(&mut cx).is_pending());
            }
            assert_eq!(shared.incoming.lock().wakers.len(), 2);
        }
        assert_eq!(shared.incoming.lock().wakers.len(), 0);
    }

    struct Other;

    #[expect(clippy::manual_noop_waker, reason = "the waker must differ from `Waker::noop`")]
    impl Wake for Other {
        fn wake(self: Arc<Self>) {}
    }
}
