//! Loads a segment into the page cache once it is often read by index.
//!
//! Direct writes leave nothing in that cache, and the kernel reads ahead only for sequential readers. So each random read
//! would wait for the disk.

use std::fs::File;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

/// The small reads of one segment while it stays open.
#[derive(Debug, Default)]
pub(super) struct Prefetch {
    reads: AtomicU64,
    /// The highest offset that was read. Only the bytes before it are known to be written.
    end: AtomicU64,
}

impl Prefetch {
    /// Counts a read of `file` that ends at `end`, and may start to load a part of the file. Does not wait for it.
    pub(super) fn handle_read(&self, file: &File, end: u64) {
        if let Some(offset) = self.next_part(end) {
            advise(file, offset);
        }
    }

    fn next_part(&self, end: u64) -> Option<u64> {
        // Once the file is loaded, concurrent readers share these counters without writing to them.
        if end > self.end.load(Relaxed) {
            self.end.fetch_max(end, Relaxed);
        }
        if self.reads.load(Relaxed) >= READS_MIN + self.end.load(Relaxed) / PART_BYTES {
            return None;
        }
        Some(self.reads.fetch_add(1, Relaxed).checked_sub(READS_MIN)? * PART_BYTES)
    }
}

#[cfg(target_os = "linux")]
fn advise(file: &File, offset: u64) {
    let len = std::num::NonZeroU64::new(PART_BYTES);
    let _only_a_hint = rustix::fs::fadvise(file, offset, len, rustix::fs::Advice::WillNeed);
}

#[cfg(not(target_os = "linux"))]
fn advise(_file: &File, _offset: u64) {}

/// This number of random reads takes about as long as a sequential read of a segment of the default size.
const READS_MIN: u64 = 1024;
/// By default, Linux loads no more in one call.
const PART_BYTES: u64 = 128 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_written_part_is_loaded_once_and_only_after_many_reads() {
        let prefetch = Prefetch::default();
        let parts = |reads, end| (0..reads).filter_map(|_| prefetch.next_part(end)).collect::<Vec<_>>();
        assert_eq!(parts(READS_MIN, 2 * PART_BYTES + 1), [0_u64; 0]);
        assert_eq!(parts(100, 1), [0, PART_BYTES]);
        assert_eq!(parts(100, 3 * PART_BYTES), [2 * PART_BYTES]);
    }
}
