//! Two threads that share one word. Either both spin on it, or each wakes the other.

use std::hint::spin_loop;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use samestep_bench_harness::{Sample, Stopwatch};

use crate::cross_core::WaitMode;
use crate::system;

/// One thread makes the word odd, and the other makes it even.
pub(super) fn ping_pong(waiting: WaitMode, count: u64) -> Sample {
    system::pin(0);
    let word = Arc::new(PaddedAtomic(AtomicU64::new(0)));
    let asking = thread::current();
    let answering = {
        let word = Arc::clone(&word);
        thread::spawn(move || {
            system::pin(1);
            for value in 0..count {
                word.wait_for(2 * value + 1, waiting);
                word.0.store(2 * value + 2, Ordering::Release);
                if waiting == WaitMode::Asleep {
                    asking.unpark();
                }
            }
        })
    };
    let clock = Stopwatch::start();
    for value in 0..count {
        word.0.store(2 * value + 1, Ordering::Release);
        if waiting == WaitMode::Asleep {
            answering.thread().unpark();
        }
        word.wait_for(2 * value + 2, waiting);
    }
    let figures = clock.stop(count);
    answering.join().expect("it does not panic");
    assert_eq!(word.0.load(Ordering::Acquire), 2 * count, "each was answered");
    figures
}

/// A word on its own cache line.
#[repr(align(128))]
struct PaddedAtomic(AtomicU64);

impl PaddedAtomic {
    fn wait_for(&self, value: u64, waiting: WaitMode) {
        while self.0.load(Ordering::Acquire) != value {
            match waiting {
                WaitMode::Awake => spin_loop(),
                WaitMode::Asleep => thread::park(),
            }
        }
    }
}
