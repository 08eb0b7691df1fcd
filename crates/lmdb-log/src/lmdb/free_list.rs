//! A list of free pages, as LMDB stores it: a count and that many page numbers, 8 bytes each.

use crate::lmdb::format::u64_at;

/// The pages in `list`. If the list is shorter than its count, only those that it has.
pub(crate) fn pages(list: &[u8]) -> impl Iterator<Item = u64> {
    let count = if list.len() < 8 { 0 } else { u64_at(list, 0) };
    let capacity = list.len() / 8;
    let count = usize::try_from(count).unwrap_or(usize::MAX).min(capacity.saturating_sub(1));
    (1..=count).map(|at| u64_at(list, 8 * at))
}
