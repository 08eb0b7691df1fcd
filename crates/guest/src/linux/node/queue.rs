//! A queue between tasks of one thread.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

/// Has one reader. Clones are handles to the same queue.
pub(super) struct Queue<T> {
    inner: Rc<RefCell<Inner<T>>>,
}

struct Inner<T> {
    items: VecDeque<T>,
    reader: Option<Waker>,
}

impl<T> Queue<T> {
    pub(super) fn push(&self, item: T) {
        let mut inner = self.inner.borrow_mut();
        inner.items.push_back(item);
        let reader = inner.reader.take();
        drop(inner);
        if let Some(reader) = reader {
            reader.wake();
        }
    }

    /// Whether there is a newest item, and it satisfies `is_wanted`.
    pub(super) fn ends_with(&self, is_wanted: impl FnOnce(&T) -> bool) -> bool {
        self.inner.borrow().items.back().is_some_and(is_wanted)
    }

    /// Waits for the oldest item.
    pub(super) async fn next(&self) -> T {
        poll_fn(|cx| {
            let mut inner = self.inner.borrow_mut();
            if let Some(item) = inner.items.pop_front() {
                return Poll::Ready(item);
            }
            inner.reader = Some(cx.waker().clone());
            Poll::Pending
        })
        .await
    }

    /// All items, once there are any.
    pub(super) fn poll_all(&self, cx: &mut Context<'_>) -> Poll<Vec<T>> {
        let mut inner = self.inner.borrow_mut();
        if inner.items.is_empty() {
            inner.reader = Some(cx.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(inner.items.drain(..).collect())
    }
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Self { inner: Rc::new(RefCell::new(Inner { items: VecDeque::new(), reader: None })) }
    }
}

impl<T> Clone for Queue<T> {
    fn clone(&self) -> Self {
        Self { inner: Rc::clone(&self.inner) }
    }
}
