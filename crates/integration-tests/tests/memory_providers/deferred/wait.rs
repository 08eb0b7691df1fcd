//! Single-threaded waiting for a change, and a check whether a future still exists.

use std::cell::{Cell, RefCell};
use std::future::{Future, poll_fn};
use std::rc::Rc;
use std::task::{Poll, Waker};

/// Tasks that wait for a change.
#[derive(Debug, Default)]
pub(crate) struct Waiters(RefCell<Vec<Waker>>);

impl Waiters {
    /// Wakes all waiting tasks, because something changed.
    pub(crate) fn notify(&self) {
        let wakers = self.0.take();
        wakers.into_iter().for_each(Waker::wake);
    }

    /// Waits until `condition` holds. It is checked again after each [`Self::notify`].
    pub(crate) fn until(&self, mut condition: impl FnMut() -> bool) -> impl Future<Output = ()> {
        poll_fn(move |cx| {
            if condition() {
                return Poll::Ready(());
            }
            self.0.borrow_mut().push(cx.waker().clone());
            Poll::Pending
        })
    }
}

/// Lets an operation check whether its future still exists.
#[derive(Clone, Default)]
pub(crate) struct Liveness(Rc<Cell<bool>>);

impl Liveness {
    /// Held by the future; the operation keeps a clone of the liveness flag.
    pub(crate) fn guard(&self) -> LivenessGuard {
        self.0.set(true);
        LivenessGuard(self.clone())
    }

    pub(crate) fn is_alive(&self) -> bool {
        self.0.get()
    }
}

pub(crate) struct LivenessGuard(Liveness);

impl Drop for LivenessGuard {
    fn drop(&mut self) {
        self.0.0.set(false);
    }
}
