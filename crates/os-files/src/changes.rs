//! The operations in flight that may change a file, and the fences that wait for them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};

use crate::lock::Fence;
use crate::per_process::PerProcess;
use crate::{unpoisoned, watch};

/// The changes in flight of one shard or provider. Clones share them. If any thread of the process drops a lock, its
/// fence lasts until those have ended that began under the lock.
#[derive(Clone, Debug)]
pub struct Changes(Arc<Running>);

/// One operation. Drop this value when the operation has ended, or will never run.
#[derive(Debug)]
pub struct Change {
    running: Arc<Running>,
    slot: usize,
}

#[derive(Debug)]
struct Running {
    slots: Mutex<Slots>,
    /// The list that contains this value, and the key there.
    all: &'static Mutex<All>,
    number: u64,
}

#[derive(Debug, Default)]
struct Slots {
    /// `None` in a free slot.
    operations: Vec<Option<Operation>>,
    free: Vec<usize>,
}

#[derive(Debug)]
struct Operation {
    /// The number of the newest fence when the operation began.
    newest_fence: u64,
    /// The fences of dropped locks that wait for the operation.
    fences: Vec<Arc<Fence>>,
}

/// The changes of all shards and providers of a process.
#[derive(Debug, Default)]
struct All {
    created_count: u64,
    members: BTreeMap<u64, Weak<Running>>,
}

impl Changes {
    /// Counts an operation. Call this before the operation is passed to a thread or to the kernel.
    pub fn begin(&self) -> Change {
        let mut slots = unpoisoned(&self.0.slots);
        let slot = slots.free.pop().unwrap_or_else(|| {
            slots.operations.push(None);
            slots.operations.len() - 1
        });
        slots.operations[slot] = Some(Operation { newest_fence: watch::newest_number(), fences: Vec::new() });
        Change { running: Arc::clone(&self.0), slot }
    }
}

impl Default for Changes {
    fn default() -> Self {
        let list = ALL.get();
        let mut all = unpoisoned(list);
        all.created_count += 1;
        let running = Arc::new(Running { slots: Mutex::default(), all: list, number: all.created_count });
        all.members.insert(running.number, Arc::downgrade(&running));
        Self(running)
    }
}

impl Drop for Change {
    fn drop(&mut self) {
        let mut slots = unpoisoned(&self.running.slots);
        let operation = slots.operations[self.slot].take();
        slots.free.push(self.slot);
        drop(slots);
        drop(operation);
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // A forked child must not take the mutex of its parent.
        if std::ptr::eq(self.all, ALL.get()) {
            unpoisoned(self.all).members.remove(&self.number);
        }
    }
}

/// Keeps `fence` until the changes in flight have ended: all of its `holder`, and those of the process that began after
/// the fence did. So a write that hangs does not affect the later locks of other shards.
pub(crate) fn extend(fence: &Arc<Fence>, holder: &Changes) {
    // The drop of a member takes the list's mutex, so the members are used after its release.
    let members: Vec<_> = unpoisoned(ALL.get()).members.values().filter_map(Weak::upgrade).collect();
    for running in members {
        for operation in unpoisoned(&running.slots).operations.iter_mut().flatten() {
            if operation.newest_fence >= fence.number() || Arc::ptr_eq(&running, &holder.0) {
                operation.fences.push(Arc::clone(fence));
            }
        }
    }
}

static ALL: PerProcess<Mutex<All>> = PerProcess::new();
