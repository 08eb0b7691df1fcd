#![doc = include_str!("../README.md")]
#![deny(unsafe_code)]

use std::sync::{Mutex, MutexGuard, PoisonError};

mod changes;
mod lock;
mod per_process;
#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "only `fcntl` has leases, and locks of open file descriptions")]
mod sys;
mod watch;

pub use changes::{Change, Changes};
pub use lock::{Fence, Lock};
pub use per_process::PerProcess;
pub use sys::{honours_dsync, is_exclusive};
pub use watch::{FenceUpdates, FenceWatch};

/// No code of this crate panics while it holds a mutex.
fn unpoisoned<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Other systems answer none of the questions.
#[cfg(not(target_os = "linux"))]
mod sys {
    use std::fs::File;

    /// Whether no other descriptor or mapping has `file` open. Only Linux can answer yes.
    pub fn is_exclusive(_file: &File) -> bool {
        false
    }

    /// Whether the file system of `file` is known to honour `O_DSYNC`. Only those of Linux are.
    pub fn honours_dsync(_file: &File) -> bool {
        false
    }

    pub(crate) fn is_range_locked(_file: &File) -> bool {
        false
    }

    pub(crate) fn set_range_lock(_file: &File, _is_locked: bool) -> bool {
        false
    }
}
