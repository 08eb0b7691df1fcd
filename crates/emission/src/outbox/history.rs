//! A running hash that distinguishes logs with equal indices and terms.

use xxhash_rust::xxh64::xxh64;

/// A hash of all epochs and events of a log up to one entry. It detects accidents, not forgery.
///
/// Snapshots and resume tokens store these values, so the computation is part of their formats.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct History(pub(crate) u64);

impl History {
    /// No hash was computed. Every computed hash differs from this value.
    pub(crate) const UNKNOWN: Self = Self(0);

    /// The history after one more record: XXH64 of `numbers` in little-endian, seeded with the XXH64 of `bytes`, which
    /// is seeded with this history. A result of 0 becomes 1.
    #[inline]
    pub(crate) fn then<const N: usize>(self, numbers: [u64; N], bytes: &[u8]) -> Self {
        Self(xxh64(numbers.map(u64::to_le_bytes).as_flattened(), xxh64(bytes, self.0)).max(1))
    }
}
