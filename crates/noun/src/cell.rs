//! Cells: pairs of nouns with reference counts.

use std::cell;
use std::fmt;
use std::mem;
use std::rc::Rc;

use crate::live;
use crate::noun::Noun;

/// A pair of nouns.
///
/// Clones share the pair in memory. Dropping the last clone frees the pair and all cells below it that are not shared.
/// This works at any depth, because dropping neither recurses nor allocates.
#[derive(Clone)]
pub struct Cell(Rc<Pair>);

struct Pair {
    head: Noun,
    tail: Noun,
    /// The cached mug, or 0 if it was not computed yet.
    mug: cell::Cell<u32>,
}

impl Cell {
    /// Creates a pair of `head` and `tail`.
    #[inline]
    pub fn new(head: impl Into<Noun>, tail: impl Into<Noun>) -> Self {
        live::taken(CELL_BYTES);
        Self(Rc::new(Pair { head: head.into(), tail: tail.into(), mug: cell::Cell::new(0) }))
    }

    /// The first half of the pair.
    #[inline]
    pub fn head(&self) -> &Noun {
        &self.0.head
    }

    /// The second half of the pair.
    #[inline]
    pub fn tail(&self) -> &Noun {
        &self.0.tail
    }

    /// Both halves of the pair.
    #[inline]
    pub fn parts(&self) -> (&Noun, &Noun) {
        (&self.0.head, &self.0.tail)
    }

    /// Whether both are the same cell in memory. Two equal cells can be at different locations in memory.
    #[inline]
    pub fn is_same(&self, other: &Self) -> bool {
        Rc::ptr_eq(&self.0, &other.0)
    }

    /// The cell's 31-bit hash. See [`Noun::mug`].
    pub fn mug(&self) -> u32 {
        match self.cached_mug() {
            0 => crate::mug::mug_cell(self),
            mug => mug,
        }
    }

    /// The cached mug, or 0 if it was not computed yet.
    #[inline]
    pub(crate) fn cached_mug(&self) -> u32 {
        self.0.mug.get()
    }

    pub(crate) fn set_mug(&self, mug: u32) {
        self.0.mug.set(mug);
    }

    /// Whether the cell has more than one owner. If not, a traversal reaches it only once and need not remember it.
    #[inline]
    pub(crate) fn is_shared(&self) -> bool {
        Rc::strong_count(&self.0) > 1
    }

    /// The address in memory. Use it only to distinguish live cells.
    pub(crate) fn address(&self) -> usize {
        Rc::as_ptr(&self.0).addr()
    }
}

impl PartialEq for Cell {
    fn eq(&self, other: &Self) -> bool {
        crate::equal::cells(self, other)
    }
}

impl Eq for Cell {}

impl std::hash::Hash for Cell {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        state.write_u32(self.mug());
    }
}

impl fmt::Debug for Cell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        crate::show::cell(self, f)
    }
}

impl fmt::Display for Cell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        crate::show::cell(self, f)
    }
}

impl Drop for Pair {
    fn drop(&mut self) {
        live::freed(CELL_BYTES);
        for half in [&mut self.head, &mut self.tail] {
            if let Noun::Cell(cell) = mem::take(half) {
                unlink(cell);
            }
        }
    }
}

/// Drops one reference to `cell`. If it was the last one, frees the cell and all cells below it that are not shared.
///
/// While the head of a cell is such a cell too, the cells are rotated to the right: `[[a b] c]` becomes `[a [b c]]`.
/// After that, the cell can be freed, and its tail is next. Each rotation makes a head shorter, so there are at most as
/// many rotations as cells. The cells themselves store the path, so no memory is needed.
fn unlink(cell: Cell) {
    let mut node = cell.0;
    loop {
        let Some(pair) = Rc::get_mut(&mut node) else { return };
        if let Noun::Cell(Cell(mut left)) = mem::take(&mut pair.head)
            && let Some(inner) = Rc::get_mut(&mut left)
        {
            pair.head = mem::take(&mut inner.tail);
            inner.tail = Noun::Cell(Cell(node));
            node = left;
            continue;
        }
        let tail = mem::take(&mut pair.tail);
        drop(node);
        match tail {
            Noun::Cell(Cell(next)) => node = next,
            Noun::Atom(_) => return,
        }
    }
}

/// Heap bytes of a cell: two reference counts and the pair.
pub(crate) const CELL_BYTES: usize = 2 * size_of::<usize>() + size_of::<Pair>();
