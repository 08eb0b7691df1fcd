//! Faults that a test switches on and off: a full disk, and operations that block.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread;

use samestep_test_support::wait_until;
use samestep_wal::Op;

use crate::support::hooked::Hooked;

/// Switches a fault on and off.
#[derive(Default)]
pub(crate) struct Switch {
    pub(crate) is_on: AtomicBool,
    /// Number of operations that the fault has hit.
    pub(crate) hits: AtomicU64,
}

impl Switch {
    /// A disk that is full while the switch is on.
    pub(crate) fn full_disk() -> (Hooked, Arc<Self>) {
        let switch = Arc::new(Self::default());
        let full = Arc::clone(&switch);
        let disk = Hooked::new(move |op| {
            let is_hit = ["write", "zero-fill", "allocate"].contains(&op.name()) && full.hit();
            if is_hit { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
        });
        (disk, switch)
    }

    /// A disk on which the operations that `is_slow` selects do not end while the switch is on.
    pub(crate) fn slow_disk(is_slow: fn(&Op) -> bool) -> (Hooked, Arc<Self>) {
        let switch = Arc::new(Self::default());
        let slow = Arc::clone(&switch);
        let disk = Hooked::new(move |op| {
            if is_slow(op) && slow.hit() {
                wait_until("the slow operation may end", || !slow.is_on.load(SeqCst));
            }
            Ok(())
        });
        (disk, switch)
    }

    /// Runs `act` with the switch on.
    pub(crate) fn during<T>(&self, act: impl FnOnce() -> T) -> T {
        self.is_on.store(true, SeqCst);
        let result = act();
        self.is_on.store(false, SeqCst);
        result
    }

    /// Runs `quick` while another thread is inside a slow operation of `slow`.
    pub(crate) fn beside<T>(&self, slow: impl FnOnce() + Send, quick: impl FnOnce() -> T) -> T {
        let hits = self.hits.load(SeqCst);
        thread::scope(|scope| {
            self.during(|| {
                scope.spawn(slow);
                wait_until("a slow operation begins", || self.hits.load(SeqCst) > hits);
                quick()
            })
        })
    }

    fn hit(&self) -> bool {
        let is_on = self.is_on.load(SeqCst);
        self.hits.fetch_add(u64::from(is_on), SeqCst);
        is_on
    }
}
