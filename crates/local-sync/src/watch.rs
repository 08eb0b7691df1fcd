//! A channel that keeps only the newest value.

use std::cell::{Cell, Ref, RefCell};
use std::rc::Rc;

use crate::budget;
use crate::wait_list::WaitList;
use crate::wait_reason::WaitReason;

/// Creates a channel that holds a single value, which one task updates and other tasks read. Readers may miss
/// intermediate values, but always see the newest one.
pub fn watch<T>(value: T) -> (WatchSender<T>, WatchReceiver<T>) {
    let shared = Rc::new(Shared {
        value: RefCell::new(value),
        version: Cell::new(0),
        is_over: Cell::new(false),
        changed: WaitList::with_reason(WaitReason::Watch),
    });
    (WatchSender(Rc::clone(&shared)), WatchReceiver { shared, seen: 0 })
}

/// The sending half of a `watch` value, which changes it. After the sender is dropped, receivers can still read the
/// last value.
#[derive(Debug)]
pub struct WatchSender<T>(Rc<Shared<T>>);

/// The receiving half of a `watch` value, which reads it. A clone starts with the same unseen changes as the
/// original.
#[derive(Debug)]
pub struct WatchReceiver<T> {
    shared: Rc<Shared<T>>,
    seen: u64,
}

#[derive(Debug)]
struct Shared<T> {
    value: RefCell<T>,
    version: Cell<u64>,
    is_over: Cell<bool>,
    changed: WaitList,
}

/// The error of a `WatchReceiver` that waits for a change after the sender was dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the sender was dropped: the value will not change any more")]
pub struct SenderGone;

impl<T> WatchSender<T> {
    /// Replaces the value, and returns the previous one.
    ///
    /// # Panics
    ///
    /// If a [`Ref`] that `borrow` returned still exists.
    pub fn send(&self, value: T) -> T {
        let before = self.0.value.replace(value);
        self.notify();
        before
    }

    /// Changes the value in place.
    ///
    /// # Panics
    ///
    /// If a [`Ref`] that `borrow` returned still exists.
    pub fn modify(&self, change: impl FnOnce(&mut T)) {
        change(&mut self.0.value.borrow_mut());
        self.notify();
    }

    /// Reads the current value. Drop the [`Ref`] before the next `await`: while it exists, [`Self::send`] and
    /// [`Self::modify`] panic.
    pub fn borrow(&self) -> Ref<'_, T> {
        self.0.value.borrow()
    }

    /// Creates a receiver, for which the current value counts as already seen.
    pub fn subscribe(&self) -> WatchReceiver<T> {
        WatchReceiver { shared: Rc::clone(&self.0), seen: self.0.version.get() }
    }

    fn notify(&self) {
        self.0.version.set(self.0.version.get() + 1);
        self.0.changed.notify();
    }
}

impl<T> WatchReceiver<T> {
    /// Reads the current value. Drop the [`Ref`] before the next `await`: while it exists, [`WatchSender::send`] and
    /// [`WatchSender::modify`] panic.
    pub fn borrow(&self) -> Ref<'_, T> {
        self.shared.value.borrow()
    }

    /// Waits until the value has changed since the last call. The first call counts changes since this receiver was
    /// created.
    ///
    /// If this future is dropped, the change is reported to the next call.
    ///
    /// # Errors
    ///
    /// [`SenderGone`] if the value did not change and the sender was dropped.
    pub async fn changed(&mut self) -> Result<(), SenderGone> {
        let (shared, seen) = (&self.shared, self.seen);
        shared.changed.until_true(|| shared.version.get() != seen || shared.is_over.get()).await;
        self.seen = shared.version.get();
        if self.seen == seen { Err(SenderGone) } else { Ok(()) }
    }

    /// Waits until `condition` returns `true` for the value. Returns immediately if the current value meets the
    /// condition.
    ///
    /// # Errors
    ///
    /// [`SenderGone`] if `condition` does not hold and the sender was dropped.
    pub async fn wait_for(&mut self, mut condition: impl FnMut(&T) -> bool) -> Result<(), SenderGone> {
        let mut holds = condition(&self.borrow());
        if holds {
            let version = self.shared.version.get();
            budget::charge().await;
            holds = version == self.shared.version.get() || condition(&self.borrow());
        }
        while !holds {
            self.changed().await?;
            holds = condition(&self.borrow());
        }
        Ok(())
    }
}

impl<T> Clone for WatchReceiver<T> {
    fn clone(&self) -> Self {
        Self { shared: Rc::clone(&self.shared), seen: self.seen }
    }
}

impl<T> Drop for WatchSender<T> {
    fn drop(&mut self) {
        self.0.is_over.set(true);
        self.0.changed.notify();
    }
}
