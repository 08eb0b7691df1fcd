//! The fences of this process, for the rings that must keep them open.
//!
//! A direct write on io_uring can outlive its process. The kernel frees the file table of a ring after the ring's last
//! operation, so a fence in that table lasts as long as those writes. Only a ring's own thread may change the table.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};

use crate::lock::Fence;
use crate::per_process::PerProcess;
use crate::unpoisoned;

/// Reports each fence of this process once when it exists, and once when it has ended.
#[derive(Debug)]
pub struct FenceWatch(Arc<Inbox>);

/// The fences that have changed, by their numbers. `None` for a fence that has ended.
pub type FenceUpdates = BTreeMap<u64, Option<Weak<Fence>>>;

#[derive(Debug)]
struct Inbox {
    has_updates: AtomicBool,
    updates: Mutex<FenceUpdates>,
}

#[derive(Debug, Default)]
struct Registry {
    fences: BTreeMap<u64, Weak<Fence>>,
    inboxes: Vec<Weak<Inbox>>,
}

impl FenceWatch {
    /// Whether [`Self::take_updates`] may return any. Costs one load.
    #[inline]
    pub fn has_updates(&self) -> bool {
        self.0.has_updates.load(Ordering::Acquire)
    }

    /// Returns the updates since the last call. A fence that has begun and ended in between is left out.
    pub fn take_updates(&self) -> FenceUpdates {
        let mut updates = unpoisoned(&self.0.updates);
        self.0.has_updates.store(false, Ordering::Relaxed);
        std::mem::take(&mut updates)
    }
}

impl Default for FenceWatch {
    fn default() -> Self {
        let mut registry = unpoisoned(REGISTRY.get());
        let updates = registry.fences.iter().map(|(number, fence)| (*number, Some(Weak::clone(fence))));
        let inbox =
            Arc::new(Inbox { has_updates: AtomicBool::new(true), updates: Mutex::new(updates.collect()) });
        registry.inboxes.retain(|inbox| inbox.strong_count() > 0);
        registry.inboxes.push(Arc::downgrade(&inbox));
        Self(inbox)
    }
}

impl Registry {
    fn publish(&self, update: impl Fn(&mut FenceUpdates)) {
        for inbox in self.inboxes.iter().filter_map(Weak::upgrade) {
            let mut updates = unpoisoned(&inbox.updates);
            update(&mut updates);
            inbox.has_updates.store(true, Ordering::Release);
        }
    }
}

/// Creates a fence with its number, and reports it to all watches.
pub(crate) fn add(create: impl FnOnce(u64) -> Fence) -> Arc<Fence> {
    let mut registry = unpoisoned(REGISTRY.get());
    let number = NEWEST_NUMBER.fetch_add(1, Ordering::AcqRel) + 1;
    let fence = Arc::new(create(number));
    registry.fences.insert(number, Arc::downgrade(&fence));
    registry.publish(|updates| _ = updates.insert(number, Some(Arc::downgrade(&fence))));
    fence
}

/// Reports that the fence `number` has ended.
pub(crate) fn remove(number: u64) {
    let mut registry = unpoisoned(REGISTRY.get());
    registry.fences.remove(&number);
    registry.publish(|updates| {
        if updates.remove(&number).is_none() {
            updates.insert(number, None);
        }
    });
}

/// The number of the fence that was created last. Numbers rise.
pub(crate) fn newest_number() -> u64 {
    NEWEST_NUMBER.load(Ordering::Acquire)
}

static NEWEST_NUMBER: AtomicU64 = AtomicU64::new(0);
static REGISTRY: PerProcess<Mutex<Registry>> = PerProcess::new();
