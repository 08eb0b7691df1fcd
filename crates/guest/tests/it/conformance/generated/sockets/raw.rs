//! A handler that notes SIGPIPE.

use std::sync::atomic::{AtomicBool, Ordering};

pub(super) fn catch_sigpipe() {
    extern "C" fn note(_: i32) {
        HAS_SIGPIPE.store(true, Ordering::Relaxed);
    }
    // SAFETY: the handler only stores a flag.
    unsafe { libc::signal(libc::SIGPIPE, note as extern "C" fn(i32) as libc::sighandler_t) };
}

/// Whether the signal has arrived since the last call.
pub(super) fn take_sigpipe() -> bool {
    HAS_SIGPIPE.swap(false, Ordering::Relaxed)
}

static HAS_SIGPIPE: AtomicBool = AtomicBool::new(false);
