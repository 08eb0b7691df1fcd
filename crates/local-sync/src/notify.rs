//! Signals without a value.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::task::{Context, Poll, Waker};

use crate::budget;
use crate::wait_list::wake;
use crate::wait_reason::WaitReason;

/// Notifies one waiting task, or all of them.
///
/// Notifications are not counted. If no task waits, several calls of [`notify_one`](Self::notify_one) release
/// only one later waiter.
#[derive(Debug, Default)]
pub struct Notify(RefCell<State>);

#[derive(Debug, Default)]
struct State {
    /// The waiting tasks by ticket. Tickets ascend.
    waiting: BTreeMap<u64, Waker>,
    /// The notified tasks that were not polled since.
    notified: BTreeMap<u64, NotifiedBy>,
    next_ticket: u64,
    /// A signal was sent when no task waited. The next task takes it.
    is_kept: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NotifiedBy {
    One,
    All,
}

impl Notify {
    /// Creates a notifier without a stored notification.
    pub fn new() -> Self {
        Self::default()
    }

    /// Waits for a notification, in FIFO order. Returns immediately if an earlier [`Self::notify_one`] found no waiting
    /// task.
    ///
    /// If this future is dropped after `notify_one` chose it, the next task is notified.
    pub async fn notified(&self) {
        let mut waiter = Notified { notify: self, ticket: None };
        poll_fn(|cx| waiter.poll(cx)).await;
    }

    /// Notifies the task that has waited longest. If no task waits, the next call of [`Self::notified`] returns
    /// immediately.
    pub fn notify_one(&self) {
        let waker = {
            let state = &mut *self.0.borrow_mut();
            let first = state.waiting.pop_first();
            match &first {
                Some((ticket, _)) => _ = state.notified.insert(*ticket, NotifiedBy::One),
                None => state.is_kept = true,
            }
            first.map(|(_, waker)| waker)
        };
        waker.into_iter().for_each(wake);
    }

    /// Notifies all tasks that wait now. Tasks that begin to wait later are not notified.
    pub fn notify_all(&self) {
        let wakers = {
            let state = &mut *self.0.borrow_mut();
            let waiting = std::mem::take(&mut state.waiting);
            state.notified.extend(waiting.keys().map(|ticket| (*ticket, NotifiedBy::All)));
            waiting
        };
        wakers.into_values().for_each(wake);
    }
}

/// A waiting task, until it is dropped.
struct Notified<'a> {
    notify: &'a Notify,
    ticket: Option<u64>,
}

impl Notified<'_> {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let is_ready = self.ticket.is_none() && self.notify.0.borrow().is_kept;
        let must_yield = is_ready && budget::poll_spend(cx).is_pending();
        let waker = cx.waker().clone();
        let before = {
            let state = &mut *self.notify.0.borrow_mut();
            match self.ticket {
                None if std::mem::take(&mut state.is_kept) => {
                    if !must_yield {
                        return Poll::Ready(());
                    }
                    // A signal that stayed in place would merge with the next one. A drop passes this one on.
                    self.ticket = Some(state.next_ticket);
                    state.notified.insert(state.next_ticket, NotifiedBy::One);
                    state.next_ticket += 1;
                    return Poll::Pending;
                }
                None => {
                    self.ticket = Some(state.next_ticket);
                    state.next_ticket += 1;
                    state.waiting.insert(state.next_ticket - 1, waker)
                }
                Some(ticket) if state.notified.remove(&ticket).is_some() => {
                    self.ticket = None;
                    return Poll::Ready(());
                }
                Some(ticket) => state.waiting.insert(ticket, waker),
            }
        };
        // After the borrow has ended, because dropping a waker may run any code.
        drop(before);
        WaitReason::Notify.note(cx.waker());
        Poll::Pending
    }
}

impl Drop for Notified<'_> {
    fn drop(&mut self) {
        let Some(ticket) = self.ticket else { return };
        let (waker, notified) = {
            let state = &mut *self.notify.0.borrow_mut();
            (state.waiting.remove(&ticket), state.notified.remove(&ticket))
        };
        drop(waker);
        if notified == Some(NotifiedBy::One) {
            self.notify.notify_one();
        }
    }
}
