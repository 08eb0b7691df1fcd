//! A channel from many tasks to one.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use crate::permits::PermitQueue;
use crate::wait_list::WaitList;
use crate::wait_reason::WaitReason;

/// Creates a channel between tasks of one thread. It holds up to `capacity` values. A capacity of 0 counts as 1.
///
/// The [front page](crate) has an example.
pub fn channel<T>(capacity: usize) -> (LocalSender<T>, LocalReceiver<T>) {
    make(capacity.max(1))
}

/// Creates a channel without a capacity limit. Use it only if something else limits the number of values.
pub fn unbounded_channel<T>() -> (LocalSender<T>, LocalReceiver<T>) {
    make(usize::MAX)
}

fn make<T>(capacity: usize) -> (LocalSender<T>, LocalReceiver<T>) {
    let shared = Rc::new(Shared {
        free: PermitQueue::new(capacity, WaitReason::ChannelCapacity),
        values: RefCell::default(),
        senders: Cell::new(1),
        sent: WaitList::with_reason(WaitReason::ChannelValue),
    });
    (LocalSender(Rc::clone(&shared)), LocalReceiver(shared))
}

/// The sending half of a channel between tasks of one thread. Clones send to the same channel.
#[derive(Debug)]
pub struct LocalSender<T>(Rc<Shared<T>>);

/// The receiving half of a channel between tasks of one thread. Dropping it closes the channel, and drops all values
/// that were not received.
#[derive(Debug)]
pub struct LocalReceiver<T>(Rc<Shared<T>>);

#[derive(Debug)]
struct Shared<T> {
    /// One permit for each free slot.
    free: PermitQueue,
    values: RefCell<VecDeque<T>>,
    senders: Cell<usize>,
    sent: WaitList,
}

/// The error of `try_send`, which returns the unsent value. This enum is exhaustive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TrySendError<T> {
    /// The channel is full, or other tasks already wait to send.
    #[error("the channel is full: wait with `send`")]
    Full(T),
    /// The receiver was dropped.
    #[error("the channel is closed: its receiver was dropped")]
    Closed(T),
}

impl<T> LocalSender<T> {
    /// Sends a value. If the channel is full, waits for capacity, in FIFO order.
    ///
    /// The value enters the channel when this future completes. So concurrent sends can arrive in any order, even from one
    /// task. To keep an order, await each send before the next one.
    ///
    /// If this future is dropped before it completes, it drops the value and sends nothing.
    ///
    /// # Errors
    ///
    /// Returns the value if the receiver was dropped.
    pub async fn send(&self, value: T) -> Result<(), T> {
        // The receiver may have been dropped after the permit was granted.
        if self.0.free.acquire(1).await.is_err() || self.0.free.is_closed() {
            return Err(value);
        }
        self.0.put(value);
        Ok(())
    }

    /// Sends a value, unless the channel is full or other tasks already wait to send.
    ///
    /// # Errors
    ///
    /// [`TrySendError`], which contains the value.
    pub fn try_send(&self, value: T) -> Result<(), TrySendError<T>> {
        match self.0.free.try_acquire(1) {
            Ok(true) => {
                self.0.put(value);
                Ok(())
            }
            Ok(false) => Err(TrySendError::Full(value)),
            Err(_) => Err(TrySendError::Closed(value)),
        }
    }

    /// Whether the receiver was dropped.
    pub fn is_closed(&self) -> bool {
        self.0.free.is_closed()
    }
}

impl<T> LocalReceiver<T> {
    /// Waits for the next value. Returns `None` after all senders were dropped and all values were received.
    /// If this future is dropped, no value is lost. This call may yield even if a value is ready, so to drain
    /// a channel, use [`Self::try_recv`].
    pub async fn recv(&mut self) -> Option<T> {
        self.0.sent.until_true(|| !self.is_empty() || self.0.senders.get() == 0).await;
        self.0.take()
    }

    /// Returns the next value, or `None` if the channel is empty, whether or not a sender still exists.
    pub fn try_recv(&mut self) -> Option<T> {
        self.0.take()
    }

    /// Number of values in the channel.
    pub fn len(&self) -> usize {
        self.0.values.borrow().len()
    }

    /// Whether there is no value in the channel.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl<T> Shared<T> {
    fn put(&self, value: T) {
        self.values.borrow_mut().push_back(value);
        self.sent.notify();
    }

    fn take(&self) -> Option<T> {
        let value = self.values.borrow_mut().pop_front()?;
        self.free.release(1);
        Some(value)
    }
}

impl<T> Clone for LocalSender<T> {
    fn clone(&self) -> Self {
        self.0.senders.set(self.0.senders.get() + 1);
        Self(Rc::clone(&self.0))
    }
}

impl<T> Drop for LocalSender<T> {
    fn drop(&mut self) {
        let left = self.0.senders.get() - 1;
        self.0.senders.set(left);
        if left == 0 {
            self.0.sent.notify();
        }
    }
}

impl<T> Drop for LocalReceiver<T> {
    fn drop(&mut self) {
        self.0.free.close();
        let values = self.0.values.take();
        // After the borrow has ended, because dropping the values may run any code.
        drop(values);
    }
}
