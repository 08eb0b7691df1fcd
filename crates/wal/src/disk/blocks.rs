//! The rules of the block operations that the drivers over `std` and over a provider share.

use std::io;
use std::ops::Range;

use samestep_provider_traits::{Metadata, Space};
use xxhash_rust::xxh3::xxh3_64;

use crate::format::{BLOCK_BYTES, BLOCK_END, to_usize};

/// The second descriptor of a segment, whose writes bypass the page cache and include their sync.
#[derive(Debug, Default)]
pub(super) enum Direct<F> {
    #[default]
    Untried,
    Open(F),
    /// The file's writes go through the page cache.
    Refused,
}

/// Whether a direct write failed because the file system or the device does not accept it.
pub(super) fn is_refusal(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported)
}

/// The error of a sync that is part of a write. Whatever its cause is, a retry must not follow it.
///
/// An error of the kind `Other` is not wrapped again, because the message of a poisoned log depends on its direct cause.
pub(super) fn failed_sync(error: io::Error) -> io::Error {
    if error.kind() == io::ErrorKind::Other { error } else { io::Error::other(error) }
}

/// Splits `range` into the bytes before its whole blocks, those blocks, and the bytes after them.
pub(super) fn split(range: Range<u64>) -> [Range<u64>; 3] {
    let start = range.start.next_multiple_of(BLOCK_END).min(range.end);
    let end = (range.end - range.end % BLOCK_END).max(start);
    [range.start..start, start..end, end..range.end]
}

/// The offsets and lengths of writes that cover `range`.
pub(super) fn parts(range: Range<u64>, part_bytes: u64) -> impl Iterator<Item = (u64, usize)> {
    let end = range.end;
    range.step_by(to_usize(part_bytes)).map(move |offset| (offset, to_usize(part_bytes.min(end - offset))))
}

/// A buffer with the zeros for each write to `range`, and their aligned position in it. They are never written, so they
/// usually need no memory.
pub(super) fn aligned_zeros(range: &Range<u64>) -> (Vec<u8>, usize) {
    let zeros = vec![0; to_usize(ZEROS_BYTES.min(range.end - range.start)) + BLOCK_BYTES];
    let first = zeros.as_ptr().addr().wrapping_neg() % BLOCK_BYTES;
    (zeros, first)
}

/// Contents for a reserve whose allocation has left a hole, as on ZFS. Such a file system may also compress zeros.
pub(super) fn incompressible(len: u64) -> Vec<u8> {
    let words = (0..len.div_ceil(8)).map(|number| xxh3_64(&number.to_le_bytes()));
    words.flat_map(u64::to_le_bytes).take(to_usize(len)).collect()
}

/// Fails if the disk with `space` is too full to keep a pruned file of `len` bytes beside `kept` others.
pub(super) fn check_space(len: u64, kept: u64, space: Space) -> io::Result<u64> {
    // The user may have pruned to make space for other files. A file system without a limit reports no size.
    let is_scarce = space.total > 0 && space.available < len.saturating_mul(kept + 2);
    if is_scarce { Err(io::ErrorKind::StorageFull.into()) } else { Ok(len) }
}

/// Fails unless a pruned file may be overwritten. `is_exclusive`: no other descriptor or mapping has it.
pub(super) fn check_unused(file: &Metadata, is_exclusive: bool) -> io::Result<()> {
    let is_writable = file.mode.is_none_or(|mode| mode & 0o200 != 0);
    let is_unused = is_writable && file.links == Some(1) && is_exclusive;
    if is_unused { Ok(()) } else { Err(io::ErrorKind::ResourceBusy.into()) }
}

/// Maximum size of one write of zeros. It is large, because each direct write includes a sync.
pub(super) const ZEROS_BYTES: u64 = 16 << 20;

#[cfg(test)]
mod tests {
    use samestep_provider_traits::Space;

    #[test]
    fn no_file_is_kept_on_a_nearly_full_disk() {
        let cases = [(0, 900, 199), (0, 900, 200), (3, 900, 499), (3, 900, 500), (0, 0, 0)];
        let are_kept =
            cases.map(|(kept, total, free)| super::check_space(100, kept, Space::new(total, free)).is_ok());
        assert_eq!(are_kept, [false, true, false, true, true]);
    }
}
