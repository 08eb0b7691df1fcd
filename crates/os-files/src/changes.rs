//! The operations that threads perform for a storage provider, and the fences that wait for them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::lock::{Fence, Lock};

/// The operations in flight that may change a file or a name. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Changes(Arc<Mutex<Running>>);

/// One operation. Drop this value when the operation has ended, or will never run.
#[derive(Debug)]
pub struct Change {
    changes: Changes,
    number: u64,
}

#[derive(Debug, Default)]
struct Running {
    begun_count: u64,
    /// For each operation, the fences of the locks that were dropped since it began.
    fences: BTreeMap<u64, Vec<Arc<Fence>>>,
}

impl Changes {
    /// Counts an operation. Call this before the operation is passed to its thread.
    pub fn begin(&self) -> Change {
        let mut running = self.running();
        running.begun_count += 1;
        let number = running.begun_count;
        running.fences.insert(number, Vec::new());
        Change { changes: self.clone(), number }
    }

    /// Keeps the fence of `lock` until all operations that are in flight now have ended.
    pub fn extend_fence(&self, lock: &Lock) {
        if let Some(fence) = lock.fence() {
            self.running().fences.values_mut().for_each(|fences| fences.push(Arc::clone(fence)));
        }
    }

    fn running(&self) -> MutexGuard<'_, Running> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Change {
    fn drop(&mut self) {
        let fences = self.changes.running().fences.remove(&self.number);
        drop(fences);
    }
}
