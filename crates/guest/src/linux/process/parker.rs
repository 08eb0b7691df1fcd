//! Parks and unparks the threads of a process, of which one runs at a time.
//!
//! An unpark passes the state of the process to the next thread, so the running thread needs no lock for it.

use std::hint::black_box;
use std::sync::{Condvar, Mutex, PoisonError};

use crate::linux::kernel::ThreadId;

/// The reason for which a thread of the machine wakes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WakeReason {
    /// The program continues.
    Run,
    /// The thread describes its wait for `lock`, and unparks `reporter`.
    Describe { reporter: ThreadId, lock: u64 },
}

/// Blocks one thread until another passes it a [`WakeReason`] and the state `T`.
pub(super) struct Parker<T> {
    token: Mutex<Option<(WakeReason, T)>>,
    has_token: Condvar,
}

impl<T> Parker<T> {
    pub(super) fn new() -> Self {
        Self { token: Mutex::new(None), has_token: Condvar::new() }
    }

    pub(super) fn unpark(&self, wake_reason: WakeReason, state: T) {
        without_traces(|| {
            *self.token.lock().unwrap_or_else(PoisonError::into_inner) = Some((wake_reason, state));
            self.has_token.notify_one();
        });
    }

    pub(super) fn park(&self) -> (WakeReason, T) {
        without_traces(|| {
            let mut token = self.token.lock().unwrap_or_else(PoisonError::into_inner);
            loop {
                if let Some(token) = token.take() {
                    return token;
                }
                token = self.has_token.wait(token).unwrap_or_else(PoisonError::into_inner);
            }
        })
    }
}

/// Calls `f`, and then overwrites the frames that it has left on the stack.
///
/// The machine's timing decides whether a lock waits, and so the contents of those frames. They would reappear in the
/// unused slots of the program's frames, which the detection of spin loops compares.
fn without_traces<R>(f: impl FnOnce() -> R) -> R {
    #[inline(never)]
    fn call<R>(f: impl FnOnce() -> R) -> R {
        f()
    }
    #[inline(never)]
    fn overwrite() {
        black_box(&mut [0_u8; FRAMES_BYTES_MAX]);
    }
    let result = call(f);
    overwrite();
    result
}

/// More than the unoptimized frames of a lock and a wait.
const FRAMES_BYTES_MAX: usize = 2048;
