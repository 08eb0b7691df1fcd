//! Tracks the users of a resource, and waits until all have finished.

use std::cell::Cell;
use std::rc::Rc;

use crate::wait_list::WaitList;
use crate::wait_reason::WaitReason;

/// Tracks the users of a resource, so that the resource can be shut down after its last user.
///
/// A task calls [`Self::enter`] before it uses the resource, and drops the [`Pass`] afterwards.
/// [`Self::close`] rejects new users, and waits until all passes are dropped. Clones are handles to the same
/// gate.
#[derive(Clone, Debug, Default)]
pub struct Gate(Rc<State>);

#[derive(Debug)]
struct State {
    inside: Cell<usize>,
    is_closed: Cell<bool>,
    changed: WaitList,
}

impl Default for State {
    fn default() -> Self {
        let (inside, is_closed) = (Cell::default(), Cell::default());
        Self { inside, is_closed, changed: WaitList::with_reason(WaitReason::Gate) }
    }
}

/// The right to use the resource that a `Gate` guards, until this pass is dropped.
#[derive(Debug)]
#[must_use = "dropping the pass leaves the gate"]
pub struct Pass(Rc<State>);

/// The error of `Gate::enter` after the gate was closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the gate is closed: no task can enter any more")]
pub struct GateClosed;

impl Gate {
    /// Creates an open gate without users.
    pub fn new() -> Self {
        Self::default()
    }

    /// Registers a user of the resource, until the returned [`Pass`] is dropped.
    ///
    /// # Errors
    ///
    /// `GateClosed` after [`Self::close`] was called.
    pub fn enter(&self) -> Result<Pass, GateClosed> {
        if self.0.is_closed.get() {
            return Err(GateClosed);
        }
        self.0.inside.set(self.0.inside.get() + 1);
        Ok(Pass(Rc::clone(&self.0)))
    }

    /// Closes the gate immediately, and returns a future that waits until all passes are dropped.
    ///
    /// The gate stays closed even if the future is dropped. Several tasks can call this method and wait.
    pub fn close(&self) -> impl Future<Output = ()> + use<> {
        self.0.is_closed.set(true);
        let state = Rc::clone(&self.0);
        async move { state.changed.until_true(|| state.inside.get() == 0).await }
    }

    /// Whether the gate is closed.
    pub fn is_closed(&self) -> bool {
        self.0.is_closed.get()
    }

    /// Number of passes that were not dropped yet.
    pub fn inside(&self) -> usize {
        self.0.inside.get()
    }
}

impl Drop for Pass {
    fn drop(&mut self) {
        let left = self.0.inside.get() - 1;
        self.0.inside.set(left);
        if left == 0 {
            self.0.changed.notify();
        }
    }
}
