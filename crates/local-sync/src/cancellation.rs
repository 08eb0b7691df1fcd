//! Cancels tasks.

use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};

use crate::budget;
use crate::wait_list::WaitList;
use crate::wait_reason::WaitReason;

/// A token for the cooperative cancellation of any number of tasks. Each task must check the token itself,
/// with [`Self::run`], [`Self::cancelled`] or [`Self::is_cancelled`].
///
/// Clones are handles to the same token. Cancelling a token also cancels all its descendants, but not its
/// parent. Cancellation reaches a descendant even if an intermediate token was dropped.
#[derive(Clone, Debug, Default)]
pub struct CancelToken(Rc<Token>);

#[derive(Debug)]
struct Token {
    is_cancelled: Cell<bool>,
    cancelled: WaitList,
    parent: RefCell<Weak<Token>>,
    children: RefCell<Vec<Weak<Token>>>,
}

impl Default for Token {
    fn default() -> Self {
        let (is_cancelled, parent, children) = (Cell::default(), RefCell::default(), RefCell::default());
        Self { is_cancelled, cancelled: WaitList::with_reason(WaitReason::Cancellation), parent, children }
    }
}

impl Token {
    fn add_child(&self, child: &Rc<Self>) {
        let mut children = self.children.borrow_mut();
        // Remove dropped children, so that a token with many short-lived children stays small. Then reserve capacity
        // for as many children as are left, so that the next removal is far away.
        if children.len() == children.capacity() {
            children.retain(|child| child.strong_count() > 0);
            let left = children.len();
            children.reserve(left);
        }
        children.push(Rc::downgrade(child));
    }
}

/// Gives the children to the parent, which must still be able to cancel them.
impl Drop for Token {
    fn drop(&mut self) {
        let Some(parent) = self.parent.get_mut().upgrade() else { return };
        for child in self.children.take().iter().filter_map(Weak::upgrade) {
            *child.parent.borrow_mut() = Rc::downgrade(&parent);
            parent.add_child(&child);
        }
    }
}

impl CancelToken {
    /// Creates a token that is not cancelled.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a child token, which is cancelled when this token is cancelled. The child can also be cancelled earlier.
    pub fn child(&self) -> Self {
        let child = Self::default();
        child.0.is_cancelled.set(self.is_cancelled());
        *child.0.parent.borrow_mut() = Rc::downgrade(&self.0);
        self.0.add_child(&child.0);
        child
    }

    /// Cancels this token and all its children. This cannot be undone.
    pub fn cancel(&self) {
        // Without recursion, because chains of children may be long.
        let mut tokens = vec![Rc::clone(&self.0)];
        while let Some(token) = tokens.pop() {
            if !token.is_cancelled.replace(true) {
                tokens.extend(token.children.take().iter().filter_map(Weak::upgrade));
                token.cancelled.notify();
            }
        }
    }

    /// Whether the token was cancelled.
    pub fn is_cancelled(&self) -> bool {
        self.0.is_cancelled.get()
    }

    /// Waits until the token is cancelled.
    pub fn cancelled(&self) -> impl Future<Output = ()> + use<> {
        let token = Rc::clone(&self.0);
        async move { token.cancelled.until_true(|| token.is_cancelled.get()).await }
    }

    /// Runs `future` until it completes or the token is cancelled. On cancellation, drops `future` and returns `None`.
    pub async fn run<F: Future>(&self, future: F) -> Option<F::Output> {
        budget::repay().await;
        let mut is_first_poll = true;
        let mut cancelled = std::pin::pin!(self.cancelled());
        let mut future = std::pin::pin!(future);
        std::future::poll_fn(|cx| {
            // If the future completes, its output counts, even if the token was cancelled meanwhile.
            if let std::task::Poll::Ready(output) = future.as_mut().poll(cx) {
                if is_first_poll {
                    budget::charge_afterwards();
                }
                return std::task::Poll::Ready(Some(output));
            }
            is_first_poll = false;
            cancelled.as_mut().poll(cx).map(|()| None)
        })
        .await
    }
}

#[cfg(test)]
impl CancelToken {
    pub(super) fn children(&self) -> usize {
        self.0.children.borrow().len()
    }
}
