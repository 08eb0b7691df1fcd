//! Tasks that wait until a condition holds.

use std::cell::RefCell;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::task::{Poll, Waker};

use crate::budget;
use crate::wait_reason::WaitReason;

/// Lets tasks wait until a condition on shared data is true. Like a condition variable, but for tasks of one thread and
/// without a lock.
///
/// Call [`Self::notify`] after each change of the data. If the future of a waiting task is dropped, the task leaves the
/// list.
///
/// ```
/// use std::cell::Cell;
/// use samestep_local_sync::WaitList;
///
/// async fn drained(in_flight: &Cell<usize>, changed: &WaitList) {
///     changed.until_true(|| in_flight.get() == 0).await;
/// }
/// ```
#[derive(Debug)]
pub struct WaitList {
    slots: RefCell<Slots>,
    reason: WaitReason,
    has_budget: bool,
}

/// The wakers, each in a slot of its own. A free slot names the next free one. The slots with a waker are linked too, so
/// that a notification costs nothing for the others.
#[derive(Debug)]
struct Slots {
    entries: Vec<Slot>,
    free: Option<u32>,
    /// The slot that got its waker last.
    armed: Option<u32>,
    len: u32,
}

#[derive(Debug)]
enum Slot {
    Armed {
        waker: Waker,
        before: Option<u32>,
        after: Option<u32>,
    },
    /// The task was notified, and not polled since.
    Notified,
    Free(Option<u32>),
}

impl Default for WaitList {
    fn default() -> Self {
        Self::new()
    }
}

impl WaitList {
    /// Creates an empty list. Does not allocate.
    pub const fn new() -> Self {
        Self::with_reason(WaitReason::Condition)
    }

    /// Like [`Self::new`], but waits on this list ignore the [budget](crate::set_budget). Use it for an
    /// executor's own operations, which already charge the budget themselves.
    pub const fn unbudgeted() -> Self {
        let mut list = Self::new();
        list.has_budget = false;
        list
    }

    pub(crate) const fn with_reason(reason: WaitReason) -> Self {
        Self {
            slots: RefCell::new(Slots { entries: Vec::new(), free: None, armed: None, len: 0 }),
            reason,
            has_budget: true,
        }
    }

    /// Calls `visit` with the waker of each waiting task.
    ///
    /// # Panics
    ///
    /// If `visit` changes this list, for example with [`Self::notify`].
    pub fn each(&self, mut visit: impl FnMut(&Waker)) {
        let slots = self.slots.borrow();
        let mut next = slots.armed;
        while let Some(Slot::Armed { waker, after, .. }) = next.map(|index| &slots.entries[index as usize]) {
            visit(waker);
            next = *after;
        }
    }

    /// Whether no task waits.
    pub fn is_empty(&self) -> bool {
        self.slots.borrow().len == 0
    }

    /// Wakes all waiting tasks, which then test their conditions again. If a waker panics, the panic is
    /// ignored, so that the other tasks are still woken.
    pub fn notify(&self) {
        // The wakers are called after the borrow has ended, because they may use this list. Mostly one task waits, for
        // which no memory is allocated.
        let mut slots = self.slots.borrow_mut();
        let Some(first) = slots.take_armed() else { return };
        if slots.armed.is_none() {
            drop(slots);
            return wake(first.1);
        }
        let mut all: Vec<_> =
            std::iter::once(first).chain(std::iter::from_fn(|| slots.take_armed())).collect();
        drop(slots);
        all.sort_unstable_by_key(|(index, _)| *index);
        for (_, waker) in all {
            wake(waker);
        }
    }

    /// Waits until `check` returns `Some`, and returns the value. Calls `check` immediately, and again after each
    /// [`Self::notify`].
    ///
    /// `check` may consume a resource. So if the [budget](crate::set_budget) is exhausted, the task joins the
    /// list and yields before the first call of `check`.
    pub async fn until<T>(&self, mut check: impl FnMut() -> Option<T>) -> T {
        let must_yield =
            self.has_budget && poll_fn(|cx| Poll::Ready(budget::poll_spend(cx))).await.is_pending();
        if !must_yield && let Some(found) = check() {
            return found;
        }
        self.wait(must_yield, check).await
    }

    /// Waits until `condition` returns `true`. Calls `condition` immediately, and again after each [`Self::notify`].
    pub async fn until_true(&self, condition: impl Fn() -> bool) {
        // After a yield, the condition may be false again.
        if !condition() || self.has_budget && budget::charge().await {
            self.wait(false, || condition().then_some(())).await;
        }
    }

    async fn wait<T>(&self, mut skips_check: bool, mut check: impl FnMut() -> Option<T>) -> T {
        let waiting = Waiting { list: self, index: self.slots.borrow_mut().insert() };
        poll_fn(|cx| {
            if !std::mem::take(&mut skips_check)
                && let Some(found) = check()
            {
                return Poll::Ready(found);
            }
            let waker = cx.waker().clone();
            let before = self.slots.borrow_mut().replace(waiting.index, waker);
            drop(before);
            self.reason.note(cx.waker());
            Poll::Pending
        })
        .await
    }
}

impl Slots {
    fn insert(&mut self) -> u32 {
        self.len = self.len.checked_add(1).expect("fewer than 2^32 tasks must wait");
        let Some(index) = self.free else {
            self.entries.push(Slot::Notified);
            return self.len - 1;
        };
        let Slot::Free(next) = std::mem::replace(&mut self.entries[index as usize], Slot::Notified) else {
            unreachable!("a used slot is on the free list");
        };
        self.free = next;
        index
    }

    /// Returns the waker that the slot had.
    fn replace(&mut self, index: u32, waker: Waker) -> Option<Waker> {
        let replaced = self.disarm(index);
        let after = self.armed.replace(index);
        if let Some(Slot::Armed { before, .. }) = self.slot(after) {
            *before = Some(index);
        }
        self.entries[index as usize] = Slot::Armed { waker, before: None, after };
        replaced
    }

    fn remove(&mut self, index: u32) -> Option<Waker> {
        let waker = self.disarm(index);
        self.len -= 1;
        self.entries[index as usize] = Slot::Free(self.free.replace(index));
        if self.len == 0 && self.entries.len() > SLOTS_KEPT_MAX {
            self.entries = Vec::new();
            self.free = None;
        }
        waker
    }

    fn take_armed(&mut self) -> Option<(u32, Waker)> {
        let index = self.armed?;
        Some((index, self.disarm(index).expect("a linked slot must have a waker")))
    }

    /// Takes the waker out of a used slot.
    fn disarm(&mut self, index: u32) -> Option<Waker> {
        let slot = std::mem::replace(&mut self.entries[index as usize], Slot::Notified);
        let Slot::Armed { waker, before, after } = slot else { return None };
        match self.slot(before) {
            Some(Slot::Armed { after: link, .. }) => *link = after,
            _ => self.armed = after,
        }
        if let Some(Slot::Armed { before: link, .. }) = self.slot(after) {
            *link = before;
        }
        Some(waker)
    }

    fn slot(&mut self, index: Option<u32>) -> Option<&mut Slot> {
        Some(&mut self.entries[index? as usize])
    }
}

/// A task in the list, until it is dropped.
struct Waiting<'a> {
    list: &'a WaitList,
    index: u32,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        let waker = self.list.slots.borrow_mut().remove(self.index);
        // After the borrow has ended, because dropping a waker may run any code.
        drop(waker);
    }
}

/// Ignores a panic of the waker, because the tasks that wait behind it must be woken too.
pub(crate) fn wake(waker: Waker) {
    let _printed_by_the_hook = catch_unwind(AssertUnwindSafe(|| waker.wake()));
}

/// An empty list with more slots frees them.
const SLOTS_KEPT_MAX: usize = 1024;

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering};
    use std::task::{Context, Wake, Waker};

    use super::{SLOTS_KEPT_MAX, WaitList};

    #[derive(Default)]
    struct Wakes(AtomicU32);

    impl Wake for Wakes {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn a_burst_leaves_only_its_remaining_waiters_and_then_no_memory() {
        let (list, is_over) = (WaitList::new(), Cell::new(false));
        let wait = |_| {
            let (mut future, wakes) = (Box::pin(list.until_true(|| is_over.get())), Arc::<Wakes>::default());
            for _ in 0..2 {
                assert!(
                    future
                        .as_mut()
                        .poll(&mut Context::from_waker(&Waker::from(Arc::clone(&wakes))))
                        .is_pending()
                );
            }
            (Some(future), wakes)
        };
        let mut waiters: Vec<_> = (0..2 * SLOTS_KEPT_MAX).map(wait).collect();
        let stays = |number: usize| [1, 2, 700].contains(&number);
        for (_, (future, _)) in waiters.iter_mut().enumerate().filter(|(number, _)| !stays(*number)) {
            *future = None;
        }
        list.notify();
        list.notify();
        for (number, (_, wakes)) in waiters.iter().enumerate() {
            assert_eq!(wakes.0.load(Ordering::Relaxed), u32::from(stays(number)), "{number}");
        }
        drop(waiters);
        assert_eq!(list.slots.borrow().entries.capacity(), 0);
    }
}
