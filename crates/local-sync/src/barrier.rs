//! A barrier for groups of tasks.

use std::cell::Cell;

use crate::budget;
use crate::wait_list::WaitList;
use crate::wait_reason::WaitReason;

/// Makes tasks wait until a given number of them have arrived, and then releases them together.
#[derive(Debug)]
pub struct Barrier {
    size: usize,
    arrived: Cell<usize>,
    /// Number of complete groups.
    groups: Cell<u64>,
    changed: WaitList,
}

impl Barrier {
    /// Creates a barrier for groups of `size` tasks. If `size` is 0 or 1, no task waits.
    pub fn new(size: usize) -> Self {
        Self {
            size: size.max(1),
            arrived: Cell::new(0),
            groups: Cell::new(0),
            changed: WaitList::with_reason(WaitReason::Barrier),
        }
    }

    /// Waits until all tasks of the group have arrived. Returns `true` to the last one to arrive, and `false` to the
    /// others.
    ///
    /// If this future is dropped while it waits, the task does not count as arrived.
    pub async fn wait(&self) -> bool {
        let is_last = || self.arrived.get() + 1 == self.size;
        if is_last() {
            budget::charge().await;
        }
        if is_last() {
            self.arrived.set(0);
            self.groups.set(self.groups.get() + 1);
            self.changed.notify();
            return true;
        }
        self.arrived.set(self.arrived.get() + 1);
        let group = self.groups.get();
        let _arrival = Arrival { barrier: self, group };
        self.changed.until_true(|| self.groups.get() != group).await;
        false
    }
}

/// A task that waits for its group.
struct Arrival<'a> {
    barrier: &'a Barrier,
    group: u64,
}

impl Drop for Arrival<'_> {
    fn drop(&mut self) {
        if self.barrier.groups.get() == self.group {
            self.barrier.arrived.set(self.barrier.arrived.get() - 1);
        }
    }
}
