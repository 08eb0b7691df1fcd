//! A channel that sends every value to all receivers.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use crate::wait_list::WaitList;
use crate::wait_reason::WaitReason;

/// Creates a channel that sends every value to each receiver.
///
/// The channel keeps the last `capacity` values. A capacity of 0 counts as 1. Sending never waits. If a receiver is too
/// slow, it loses the oldest values, and [`BroadcastReceiver::recv`] returns the number of lost values.
pub fn broadcast<T: Clone>(capacity: usize) -> (BroadcastSender<T>, BroadcastReceiver<T>) {
    let shared = Rc::new(Shared {
        capacity: capacity.max(1),
        retained: RefCell::default(),
        senders: Cell::new(1),
        sent: WaitList::with_reason(WaitReason::Broadcast),
    });
    (BroadcastSender(Rc::clone(&shared)), BroadcastReceiver { shared, next: 0 })
}

/// The sending half of a `broadcast` channel. Clones send to the same channel.
#[derive(Debug)]
pub struct BroadcastSender<T>(Rc<Shared<T>>);

/// The receiving half of a `broadcast` channel. A clone starts at the position of the original.
#[derive(Clone, Debug)]
pub struct BroadcastReceiver<T> {
    shared: Rc<Shared<T>>,
    /// The number of the next value.
    next: u64,
}

#[derive(Debug)]
struct Shared<T> {
    capacity: usize,
    retained: RefCell<Retained<T>>,
    senders: Cell<usize>,
    sent: WaitList,
}

#[derive(Debug)]
struct Retained<T> {
    values: VecDeque<T>,
    /// The number of the first value.
    first: u64,
}

impl<T> Default for Retained<T> {
    fn default() -> Self {
        Self { values: VecDeque::new(), first: 0 }
    }
}

/// The reason why a `broadcast` channel returned no value. This enum is exhaustive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecvError {
    /// The receiver was too slow and lost values. Its next call returns the oldest value that the channel
    /// still holds.
    #[error(
        "the receiver was too slow and missed {missed} values: its next call returns the oldest value left"
    )]
    Lagged {
        /// Number of lost values.
        missed: u64,
    },
    /// All senders were dropped, and all values were received.
    #[error("the broadcast channel is closed: all senders were dropped")]
    Closed,
}

impl<T: Clone> BroadcastSender<T> {
    /// Sends a value to all current receivers. Never waits: if the channel is full, its oldest value is dropped, and
    /// receivers that did not get that value yet miss it.
    pub fn send(&self, value: T) {
        let dropped = {
            let mut retained = self.0.retained.borrow_mut();
            let is_full = retained.values.len() == self.0.capacity;
            let dropped = if is_full { retained.values.pop_front() } else { None };
            retained.first += u64::from(is_full);
            retained.values.push_back(value);
            dropped
        };
        // After the borrow has ended, because dropping the value may run any code.
        drop(dropped);
        self.0.sent.notify();
    }

    /// Creates a receiver for all values that are sent from now on.
    pub fn subscribe(&self) -> BroadcastReceiver<T> {
        BroadcastReceiver { shared: Rc::clone(&self.0), next: self.0.retained.borrow().end() }
    }
}

impl<T: Clone> BroadcastReceiver<T> {
    /// Waits for the next value. If this future is dropped, no value is lost.
    ///
    /// # Errors
    ///
    /// [`RecvError::Lagged`] if this receiver was too slow and lost values. [`RecvError::Closed`] if all senders were
    /// dropped and all values were received.
    pub async fn recv(&mut self) -> Result<T, RecvError> {
        let (shared, next) = (&self.shared, self.next);
        shared.sent.until_true(|| next < shared.retained.borrow().end() || shared.senders.get() == 0).await;
        take(shared, &mut self.next).expect("the channel must have a value or be closed")
    }

    /// Returns the next value, or `None` if no value has arrived yet.
    ///
    /// # Errors
    ///
    /// The errors of [`Self::recv`].
    pub fn try_recv(&mut self) -> Result<Option<T>, RecvError> {
        take(&self.shared, &mut self.next).transpose()
    }
}

fn take<T: Clone>(shared: &Shared<T>, next: &mut u64) -> Option<Result<T, RecvError>> {
    let retained = shared.retained.borrow();
    if *next < retained.first {
        let missed = retained.first - *next;
        *next = retained.first;
        return Some(Err(RecvError::Lagged { missed }));
    }
    let index = usize::try_from(*next - retained.first)
        .expect("the number of values in the channel must fit into a usize");
    match retained.values.get(index) {
        Some(value) => {
            *next += 1;
            Some(Ok(value.clone()))
        }
        None => (shared.senders.get() == 0).then_some(Err(RecvError::Closed)),
    }
}

impl<T> Retained<T> {
    fn end(&self) -> u64 {
        self.first + self.values.len() as u64
    }
}

impl<T> Clone for BroadcastSender<T> {
    fn clone(&self) -> Self {
        self.0.senders.set(self.0.senders.get() + 1);
        Self(Rc::clone(&self.0))
    }
}

impl<T> Drop for BroadcastSender<T> {
    fn drop(&mut self) {
        let left = self.0.senders.get() - 1;
        self.0.senders.set(left);
        if left == 0 {
            self.0.sent.notify();
        }
    }
}
