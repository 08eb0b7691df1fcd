//! The reference count of a task. The last reference frees its memory, once, and after all other uses.

use loom::cell::UnsafeCell;
use loom::sync::Arc;
use loom::sync::atomic::{AtomicUsize, Ordering};
use loom::thread;

use crate::explore;
use crate::refs::Refs;

/// A task whose memory accesses loom checks.
struct Task {
    refs: Refs,
    memory: UnsafeCell<usize>,
    freed: AtomicUsize,
    /// How many times a waker reported that it was the first. It must be once per task.
    kept: AtomicUsize,
}

impl Task {
    fn new() -> Arc<Self> {
        Arc::new(Self {
            refs: Refs::new(),
            memory: UnsafeCell::new(0),
            freed: AtomicUsize::new(0),
            kept: AtomicUsize::new(0),
        })
    }

    /// Clones a waker.
    fn retain(&self) {
        self.check();
        if self.refs.retain() {
            self.kept.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Drops a waker.
    fn release(&self) {
        self.check();
        if self.refs.release() {
            self.free();
        }
    }

    /// Drops the reference of the task's own thread.
    fn release_local(&self) {
        self.check();
        if self.refs.is_last() || self.refs.release() {
            self.free();
        }
    }

    fn check(&self) {
        self.memory.with(|memory| {
            // SAFETY: loom fails if another thread writes it at the same time.
            assert_eq!(unsafe { *memory }, 0, "used after it was freed");
        });
    }

    fn free(&self) {
        self.memory.with_mut(|memory| {
            // SAFETY: loom fails if another thread accesses it at the same time.
            unsafe { *memory = 1 };
        });
        self.freed.fetch_add(1, Ordering::Relaxed);
    }
}

/// Two wakers on other threads are dropped, and one of them is cloned before, while the task's thread drops its
/// reference.
#[test]
fn last_reference_frees_the_task() {
    explore(|| {
        let task = Task::new();
        task.retain();
        task.retain();
        let wakers: Vec<_> = (0..2)
            .map(|number| {
                let task = Arc::clone(&task);
                thread::spawn(move || {
                    if number == 1 {
                        task.retain();
                        task.release();
                    }
                    task.release();
                })
            })
            .collect();
        task.release_local();
        for waker in wakers {
            waker.join().unwrap();
        }
        assert_eq!((task.freed.load(Ordering::Relaxed), task.kept.load(Ordering::Relaxed)), (1, 1));
        assert!(task.refs.had_wakers());
    });
}

/// Two threads clone the borrowed waker during a poll. Exactly one is reported as the first.
#[test]
fn exactly_one_concurrent_waker_clone_is_the_first() {
    explore(|| {
        let task = Task::new();
        let wakers: Vec<_> = (0..2)
            .map(|_| {
                let task = Arc::clone(&task);
                thread::spawn(move || {
                    task.retain();
                    task.release();
                })
            })
            .collect();
        for waker in wakers {
            waker.join().unwrap();
        }
        task.release_local();
        assert_eq!((task.freed.load(Ordering::Relaxed), task.kept.load(Ordering::Relaxed)), (1, 1));
    });
}
