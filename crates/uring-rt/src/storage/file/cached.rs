//! The calls on an open file that the shard makes itself, because they need not wait for the disk.

use std::cell::Cell;
use std::os::fd::OwnedFd;

use samestep_provider_traits::{Access, IoBufMut};

use super::State;
use crate::storage::close::is_linked;
use crate::sys::{AT_ONCE_BYTES_MAX, Stat, read_at_once};

/// Predicts whether reads of a file find all their bytes in the page cache. An attempt costs a system call. After a
/// miss one read skips the attempt. Each further miss doubles the number of reads that do, up to 255.
#[derive(Default)]
pub(super) struct CacheMissBackoff {
    /// Number of reads that still skip the attempt.
    skipped_left: Cell<u8>,
    skipped_last: Cell<u8>,
}

impl CacheMissBackoff {
    #[inline]
    fn should_try(&self) -> bool {
        let left = self.skipped_left.get();
        self.skipped_left.set(left.saturating_sub(1));
        left == 0
    }

    fn missed(&self) {
        let skipped = self.skipped_last.get().saturating_mul(2).max(1);
        self.skipped_last.set(skipped);
        self.skipped_left.set(skipped);
    }
}

impl State {
    /// Whether a read of `len` bytes should try the page cache first.
    #[inline]
    pub(super) fn may_be_cached(&self, len: usize) -> bool {
        !self.options.is_direct() && len <= AT_ONCE_BYTES_MAX && self.cache_backoff.should_try()
    }

    /// Whether the shard may close the file itself. Without writes, a close has no error to report.
    pub(super) fn may_close_inline(&self, fd: &OwnedFd) -> bool {
        let is_read_only = self.options.access() == Access::Read;
        self.is_local && is_read_only && is_linked(fd) && !self.core.slow_calls.is_paused()
    }

    /// Reads from the page cache, if it has all the bytes. So a read is short only at the end of the file.
    #[inline]
    pub(super) fn read_at_once(&self, buf: &mut impl IoBufMut, offset: u64) -> Option<usize> {
        let fd = self.fd.borrow();
        let fd = fd.as_ref()?;
        let is_end = |count| {
            self.is_local && Stat::cached(fd, false).is_some_and(|stat| offset + count as u64 >= stat.len())
        };
        let read = self.core.slow_calls.time(|| read_at_once(fd, buf, offset, is_end));
        if let Some(count) = read {
            self.cache_backoff.skipped_last.set(0);
            self.core.count_direct_call(count);
        } else {
            self.cache_backoff.missed();
        }
        read
    }
}
