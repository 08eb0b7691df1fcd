//! Checks with loom the algorithms by which threads wake each other, in every interleaving and with weak memory
//! ordering.
//!
//! This test compiles the source files of uring-rt with loom's atomics, so it checks the code that runs.
#![cfg(target_os = "linux")]

mod channel;
#[path = "../../../crates/uring-rt/src/io_scheduler/device_budget.rs"]
mod device_budget;
#[path = "../../../crates/uring-rt/src/sys/wake/doorbell.rs"]
mod doorbell;
#[path = "../../../crates/uring-rt/src/sys/task/flags.rs"]
mod flags;
mod references;
#[path = "../../../crates/uring-rt/src/sys/task/refs.rs"]
mod refs;
mod shares;
#[path = "../../../crates/uring-rt/src/sys/wake/sleeper.rs"]
mod sleeper;
#[path = "../../../crates/uring-rt/src/sys/wake/spsc.rs"]
mod spsc;
#[path = "../../../crates/uring-rt/src/sys/wake/treiber_stack.rs"]
mod treiber_stack;
mod woken;

/// Loom's atomics, under the path that the source files use.
mod base {
    pub(crate) mod atomics {
        pub(crate) use loom::cell::UnsafeCell;
        pub(crate) use loom::sync::Mutex;
        use loom::sync::MutexGuard;
        pub(crate) use loom::sync::atomic::{AtomicBool, AtomicPtr, AtomicU64, AtomicUsize, Ordering, fence};

        pub(crate) fn fence_after_swap() {
            fence(Ordering::SeqCst);
        }

        pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
            mutex.lock().unwrap()
        }
    }
}

use loom::sync::{Arc, Condvar, Mutex};
use loom::thread;

use sleeper::Sleeper;

/// Runs `model` in every interleaving with at most two preemptions, or three in the long mode. More find no further
/// errors in algorithms of this size, and take far too long (M. Musuvathi and S. Qadeer, 2007).
fn explore(model: impl Fn() + Sync + Send + 'static) {
    let mut builder = loom::model::Builder::new();
    builder.preemption_bound = Some(samestep_test_support::size(2, 3));
    builder.check(model);
}

/// The eventfd of a shard, reduced to the part that the shard uses. Any thread may signal it, and one thread waits.
struct EventFd {
    has_rung: Mutex<bool>,
    rung: Condvar,
}

impl EventFd {
    fn new() -> Self {
        Self { has_rung: Mutex::new(false), rung: Condvar::new() }
    }

    fn ring(&self) {
        *self.has_rung.lock().unwrap() = true;
        self.rung.notify_one();
    }

    fn wait(&self) {
        let mut has_rung = self.has_rung.lock().unwrap();
        while !*has_rung {
            has_rung = self.rung.wait(has_rung).unwrap();
        }
        *has_rung = false;
    }
}

/// A queue between two threads keeps the order, loses nothing, and returns a value that does not fit.
#[test]
fn spsc_queue_keeps_order_and_loses_nothing() {
    explore(|| {
        let (mut producer, mut consumer) = spsc::queue(1);
        let putting = thread::spawn(move || {
            producer.push(Box::new(0)).unwrap();
            let mut next = Box::new(1);
            // The queue is full until the first value is taken.
            while let Err(back) = producer.push(next) {
                next = back;
                thread::yield_now();
            }
        });
        for number in 0..2 {
            let value = loop {
                match consumer.pop() {
                    Some(value) => break value,
                    None => thread::yield_now(),
                }
            };
            assert_eq!(*value, number);
        }
        putting.join().unwrap();
        assert!(consumer.pop().is_none());
    });
}

/// Values that are left in a queue when both ends are gone are dropped once.
#[test]
fn queue_drops_remaining_values() {
    explore(|| {
        let (mut producer, mut consumer) = spsc::queue(2);
        let values = std::sync::Arc::new(());
        for _ in 0..2 {
            producer.push(std::sync::Arc::clone(&values)).unwrap();
        }
        let taking = thread::spawn(move || drop(consumer.pop()));
        drop(producer);
        taking.join().unwrap();
        assert_eq!(std::sync::Arc::strong_count(&values), 1);
    });
}

/// A thread that found its queue empty and sleeps is woken by the next push.
#[test]
fn sleeping_consumer_is_woken() {
    explore(|| {
        let (mut producer, mut consumer) = spsc::queue(2);
        let (sleeper, bell) = (Arc::new(Sleeper::new()), Arc::new(EventFd::new()));
        let putting = {
            let (sleeper, bell) = (Arc::clone(&sleeper), Arc::clone(&bell));
            thread::spawn(move || {
                for number in 0..2 {
                    producer.push(number).unwrap();
                    if sleeper.claim() {
                        bell.ring();
                    }
                }
            })
        };
        let mut taken = 0;
        while taken < 2 {
            if let Some(number) = consumer.pop() {
                assert_eq!(number, taken);
                taken += 1;
            } else {
                sleeper.prepare_sleep();
                if consumer.is_empty() {
                    // Without a wake-up this would wait forever, which loom reports.
                    bell.wait();
                }
                sleeper.awake();
            }
        }
        putting.join().unwrap();
    });
}
