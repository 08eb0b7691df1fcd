//! Tasks that are woken by other threads: their flags, the stack of woken tasks, and the sleeping shard.

use std::ptr::NonNull;

use loom::sync::Arc;
use loom::sync::atomic::{AtomicPtr, AtomicUsize, Ordering};
use loom::thread;

use crate::flags::Flags;
use crate::sleeper::Sleeper;
use crate::treiber_stack::{Node, Stack};
use crate::{EventFd, explore};

/// The part of a task that wakers use.
struct Task {
    flags: Flags,
    link: AtomicPtr<Task>,
    /// Data that wakers write for the task.
    updates: AtomicUsize,
    /// References that the stack has released.
    released: AtomicUsize,
}

// SAFETY: the link is a field that nothing else uses.
unsafe impl Node for Task {
    fn link(&self) -> &AtomicPtr<Self> {
        &self.link
    }
}

struct Shard {
    woken: Stack<Task>,
    sleeper: Sleeper,
    bell: EventFd,
    task: Task,
}

impl Shard {
    fn new() -> Arc<Self> {
        let task = Task {
            flags: Flags::new(),
            link: AtomicPtr::new(std::ptr::null_mut()),
            updates: AtomicUsize::new(0),
            released: AtomicUsize::new(0),
        };
        Arc::new(Self { woken: Stack::new(), sleeper: Sleeper::new(), bell: EventFd::new(), task })
    }

    /// Does the same as `Waker::wake` on another thread.
    fn wake(&self) {
        if !self.task.flags.notify() {
            return;
        }
        // SAFETY: the task lives as long as the shard, and is in no stack: the flag that was just set is cleared after
        // it was taken out.
        match unsafe { self.woken.push(NonNull::from(&self.task)) } {
            Ok(()) => {
                if self.sleeper.claim() {
                    self.bell.ring();
                }
            }
            Err(task) => {
                assert_eq!(task, NonNull::from(&self.task));
                self.task.released.fetch_add(1, Ordering::Relaxed);
            }
        }
    }
}

/// A poll sees all data that two wakers have written, and the sleeping thread is woken.
#[test]
fn no_wake_is_lost() {
    explore(|| {
        let shard = Shard::new();
        let wakers: Vec<_> = (0..2)
            .map(|_| {
                let shard = Arc::clone(&shard);
                thread::spawn(move || {
                    shard.task.updates.fetch_add(1, Ordering::Relaxed);
                    shard.wake();
                })
            })
            .collect();
        let mut seen = 0;
        while seen < 2 {
            let mut is_polled = false;
            shard.woken.take(|_| {
                shard.task.flags.acknowledge();
                is_polled = true;
            });
            if is_polled {
                seen = shard.task.updates.load(Ordering::Relaxed);
                continue;
            }
            shard.sleeper.prepare_sleep();
            if shard.woken.is_empty() {
                // Without a wake-up this would wait forever, which loom reports.
                shard.bell.wait();
            }
            shard.sleeper.awake();
        }
        for waker in wakers {
            waker.join().unwrap();
        }
    });
}

/// A shard ends while another thread wakes its task. Either the shard or the waker releases the reference, and only
/// once.
#[test]
fn a_wake_of_an_ending_shard_leaks_nothing() {
    explore(|| {
        let shard = Shard::new();
        let waker = {
            let shard = Arc::clone(&shard);
            thread::spawn(move || shard.wake())
        };
        let mut taken = 0;
        shard.woken.close(|_| taken += 1);
        waker.join().unwrap();
        // A second close finds nothing.
        shard.woken.close(|_| taken += 1);
        assert_eq!(taken + shard.task.released.load(Ordering::Relaxed), 1);
    });
}

/// A task ends while it is woken. If its reference reached the stack, it is found there. A waker that knows of the end
/// does not wake the shard.
#[test]
fn waking_a_finished_task_has_no_effect() {
    explore(|| {
        let shard = Shard::new();
        let waker = {
            let shard = Arc::clone(&shard);
            thread::spawn(move || shard.wake())
        };
        shard.task.flags.finish();
        let mut taken = 0;
        let take = |taken: &mut i32| {
            shard.woken.take(|_| {
                shard.task.flags.acknowledge();
                *taken += 1;
            });
        };
        take(&mut taken);
        waker.join().unwrap();
        take(&mut taken);
        assert!(taken <= 1 && !shard.task.flags.is_notified());
        // After the join, this thread has seen the end.
        shard.wake();
        assert!(shard.woken.is_empty());
    });
}
