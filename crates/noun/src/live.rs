//! Measures the memory of this thread's nouns.

use std::cell::Cell;
use std::collections::BTreeSet;

use crate::cell::CELL_BYTES;
use crate::noun::Noun;

/// Heap memory of all live nouns of this thread, in bytes, as requested from the allocator.
///
/// A shared cell counts once. An atom below 2^64 does not count. The allocator's rounding is not included.
///
/// ```
/// use samestep_noun::{Noun, live_bytes};
///
/// let before = live_bytes();
/// let pair = Noun::from((1, 2));
/// assert!(live_bytes() > before);
/// drop(pair);
/// assert_eq!(live_bytes(), before);
/// ```
pub fn live_bytes() -> usize {
    LIVE.get()
}

/// Heap memory of `nouns`, in bytes. Shared parts count once.
///
/// The result equals the increase of [`live_bytes`] when these nouns were created. If [`live_bytes`] is
/// larger, the thread holds other nouns, too.
pub fn reachable_bytes<'a>(nouns: impl IntoIterator<Item = &'a Noun>) -> usize {
    let mut seen = BTreeSet::new();
    let mut pending: Vec<&Noun> = nouns.into_iter().collect();
    let mut bytes = 0;
    while let Some(noun) = pending.pop() {
        match noun {
            Noun::Atom(atom) => {
                if let Some((address, atom_bytes)) = atom.heap()
                    && seen.insert(address)
                {
                    bytes += atom_bytes;
                }
            }
            Noun::Cell(cell) => {
                if seen.insert(cell.address()) {
                    bytes += CELL_BYTES;
                    pending.extend([cell.tail(), cell.head()]);
                }
            }
        }
    }
    bytes
}

/// Records an allocation of `bytes`.
#[inline]
pub(crate) fn taken(bytes: usize) {
    LIVE.set(LIVE.get() + bytes);
}

/// Records that `bytes` were freed.
#[inline]
pub(crate) fn freed(bytes: usize) {
    LIVE.set(LIVE.get() - bytes);
}

thread_local! {
    // Nouns stay on their thread, so the count is per thread.
    static LIVE: Cell<usize> = const { Cell::new(0) };
}
