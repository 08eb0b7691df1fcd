//! The reference count of a task's memory that all threads share.

use crate::base::atomics::{AtomicUsize, Ordering};

/// Counts references that any thread may hold. All references of the task's own thread together count as one, which
/// exists from the start.
#[derive(Debug)]
pub(crate) struct Refs(AtomicUsize);

impl Refs {
    /// Creates a count of one.
    pub(crate) fn new() -> Self {
        Self(AtomicUsize::new(1))
    }

    /// Counts another reference, cloned from one that is counted. Returns true once, for the first clone: from then on,
    /// references may remain after the task's thread has dropped its own.
    ///
    /// If references are leaked until the count overflows, the process aborts, as with `Arc`. To continue would free
    /// the task too early.
    pub(crate) fn retain(&self) -> bool {
        let before = self.0.fetch_add(1, Ordering::Relaxed);
        if before & !HAD_WAKERS > COUNT_MAX {
            std::process::abort();
        }
        before & HAD_WAKERS == 0 && self.0.fetch_or(HAD_WAKERS, Ordering::Relaxed) & HAD_WAKERS == 0
    }

    /// Whether [`Self::retain`] has ever been called.
    pub(crate) fn had_wakers(&self) -> bool {
        self.0.load(Ordering::Relaxed) & HAD_WAKERS != 0
    }

    /// Removes a reference. Returns true if it was the last: then the caller must free the memory.
    #[must_use = "no other reference frees it"]
    pub(crate) fn release(&self) -> bool {
        if self.0.fetch_sub(1, Ordering::Release) & !HAD_WAKERS > 1 {
            return false;
        }
        // Makes all writes visible that other threads did before they released. Not a fence, as ThreadSanitizer does
        // not support fences.
        self.0.load(Ordering::Acquire);
        true
    }

    /// Whether the caller's reference is the only one. If so, no other thread can get one, and the reference counts as
    /// [released](Self::release), without a read-modify-write.
    pub(crate) fn is_last(&self) -> bool {
        self.0.load(Ordering::Acquire) & !HAD_WAKERS == 1
    }
}

const HAD_WAKERS: usize = 1 << (usize::BITS - 1);
const COUNT_MAX: usize = HAD_WAKERS / 2;
