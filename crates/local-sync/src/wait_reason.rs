//! The reasons why tasks wait, for executors that list their tasks.

use std::cell::Cell;
use std::task::Waker;

/// The reason why a task waits, as passed to the observer of [`observe_waits`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum WaitReason {
    /// Waits for permits of a [`Semaphore`](crate::Semaphore).
    Semaphore,
    /// Waits to lock a [`Mutex`](crate::Mutex).
    Mutex,
    /// Waits for access to an [`RwLock`](crate::RwLock).
    RwLock,
    /// Waits until the last task has left a [`Gate`](crate::Gate).
    Gate,
    /// Waits for a notification from [`Notify`](crate::Notify).
    Notify,
    /// Waits for the task that creates the value of a [`OnceCell`](crate::OnceCell).
    OnceCell,
    /// Waits for the other tasks at a [`Barrier`](crate::Barrier).
    Barrier,
    /// Waits for a change of a [`watch`](crate::watch()) value.
    Watch,
    /// Waits for a value from a [`broadcast`](crate::broadcast()) channel.
    Broadcast,
    /// Waits for the cancellation of a [`CancelToken`](crate::CancelToken).
    Cancellation,
    /// Waits for a value from a [`channel`](crate::channel()).
    ChannelValue,
    /// Waits for free capacity in a [`channel`](crate::channel()).
    ChannelCapacity,
    /// Waits for a condition of a [`WaitList`](crate::WaitList).
    Condition,
}

/// A function for [`observe_waits`]. It gets the task's waker, and the reason why the task waits.
pub type WaitObserver = fn(&Waker, WaitReason);

/// Sets the observer of this thread: a function that is called each time a task must wait at a lock, channel or other
/// type of this crate. `None` removes the observer. Returns the previous one.
///
/// An executor can use the observer to show the state of its tasks. The waker that the observer gets may belong to
/// another executor.
pub fn observe_waits(observer: Option<WaitObserver>) -> Option<WaitObserver> {
    OBSERVER.replace(observer)
}

impl WaitReason {
    /// Reports that the task of `waker`, which is being polled, waits for this reason.
    #[inline]
    pub(crate) fn note(self, waker: &Waker) {
        if let Some(observe) = OBSERVER.get() {
            observe(waker, self);
        }
    }
}

thread_local! {
    static OBSERVER: Cell<Option<WaitObserver>> = const { Cell::new(None) };
}
