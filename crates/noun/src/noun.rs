//! Nouns, which are atoms or pairs of nouns.

use crate::atom::Atom;
use crate::cell::Cell;

/// An atom or a cell. There will be no other variants.
///
/// Cloning is cheap: it copies a number or increments a reference count. Nouns are equal if they have the same
/// structure. [The crate's page](crate) states the cost of a comparison.
///
/// ```
/// use samestep_noun::Noun;
///
/// let formula = Noun::from((2, (0, 3), 0, 2)); // [2 [0 3] 0 2]
/// assert_eq!(formula.to_string(), "[2 [0 3] 0 2]");
/// assert_eq!(formula.mug(), 0x65f2_ae0b);
/// let Some([opcode, subject, formula]) = formula.as_tuple() else { panic!("not three") };
/// assert_eq!(opcode.as_u64(), Some(2));
/// assert!(subject.is_cell() && formula.is_cell());
/// ```
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Noun {
    /// A natural number.
    Atom(Atom),
    /// A pair.
    Cell(Cell),
}

impl Noun {
    /// The atom 0.
    pub const ZERO: Self = Self::Atom(Atom::ZERO);

    /// Creates a pair of `head` and `tail`.
    #[inline]
    pub fn cell(head: impl Into<Self>, tail: impl Into<Self>) -> Self {
        Self::Cell(Cell::new(head, tail))
    }

    /// Creates an atom from a text. The first byte of the text is the least significant byte of the number.
    pub fn cord(text: &str) -> Self {
        Self::Atom(Atom::from_cord(text))
    }

    /// Creates a list from the items, which ends with 0: `[a b c 0]`.
    pub fn list<I: Into<Self>>(items: impl IntoIterator<Item = I, IntoIter: DoubleEndedIterator>) -> Self {
        items.into_iter().rev().fold(Self::ZERO, |rest, item| Self::cell(item, rest))
    }

    /// Creates a list with one atom per byte of `text`. In Hoon, this is a tape. [`Self::cord`] stores a text in one
    /// atom.
    pub fn tape(text: &str) -> Self {
        Self::list(text.bytes().map(u64::from))
    }

    /// The atom, or `None` for a cell.
    #[inline]
    pub fn as_atom(&self) -> Option<&Atom> {
        match self {
            Self::Atom(atom) => Some(atom),
            Self::Cell(_) => None,
        }
    }

    /// The cell, or `None` for an atom.
    #[inline]
    pub fn as_cell(&self) -> Option<&Cell> {
        match self {
            Self::Cell(cell) => Some(cell),
            Self::Atom(_) => None,
        }
    }

    /// Both halves of a cell, or `None` for an atom.
    #[inline]
    pub fn as_pair(&self) -> Option<(&Self, &Self)> {
        self.as_cell().map(Cell::parts)
    }

    /// The number, or `None` for a cell or an atom of 2^64 or more.
    #[inline]
    pub fn as_u64(&self) -> Option<u64> {
        self.as_atom()?.as_u64()
    }

    /// Whether the noun is a cell.
    #[inline]
    pub fn is_cell(&self) -> bool {
        matches!(self, Self::Cell(_))
    }

    /// Whether the noun is the atom that [`Self::cord`] creates from `text`.
    pub fn is_cord(&self, text: &str) -> bool {
        self.as_atom().is_some_and(|atom| *atom.as_le_bytes() == *text.trim_end_matches('\0').as_bytes())
    }

    /// The text of an atom, or `None` if the noun is a cell or its bytes are not UTF-8.
    pub fn to_cord(&self) -> Option<String> {
        self.as_atom()?.to_cord()
    }

    /// The text of a list of bytes. `None` if the noun is not a list of bytes, or if these are not UTF-8.
    pub fn to_tape(&self) -> Option<String> {
        let mut items = self.items();
        let bytes: Option<Vec<u8>> =
            items.by_ref().map(|item| item.as_u64().and_then(|byte| u8::try_from(byte).ok())).collect();
        items.is_proper().then(|| String::from_utf8(bytes?).ok())?
    }

    /// Splits the noun into `N` parts: the first `N - 1` heads and the rest. `[a b c]` has the three parts `a`, `b` and
    /// `c`, or the two parts `a` and `[b c]`. Returns `None` if the noun has fewer than `N` parts.
    pub fn as_tuple<const N: usize>(&self) -> Option<[&Self; N]> {
        let mut parts = [self; N];
        for at in 1..N {
            (parts[at - 1], parts[at]) = parts[at - 1].as_pair()?;
        }
        Some(parts)
    }

    /// Iterates over the items of a list, up to the atom at its end. For an atom, the iterator is empty.
    pub fn items(&self) -> Items<'_> {
        Items { rest: self }
    }

    /// The subtree at `axis`, which is a tree address. Axis 1 is the noun itself. If a subtree is at axis n,
    /// its head is at axis 2n, and its tail at axis 2n + 1.
    ///
    /// Returns `None` if `axis` is 0 or leads into an atom.
    pub fn at(&self, axis: u64) -> Option<&Self> {
        let steps = axis.checked_ilog2()?;
        (0..steps).rev().try_fold(self, |noun, bit| step(noun, (axis >> bit) & 1 == 1))
    }

    /// Like [`at`](Self::at), with an axis of any size.
    pub fn at_axis(&self, axis: &Atom) -> Option<&Self> {
        if let Some(axis) = axis.as_u64() {
            return self.at(axis);
        }
        let bytes = axis.as_le_bytes();
        (0..axis.bit_length() - 1).rev().try_fold(self, |noun, bit| {
            step(
                noun,
                (bytes[usize::try_from(bit / 8).expect("an axis must fit in memory")] >> (bit % 8)) & 1 == 1,
            )
        })
    }

    /// The noun's mug, which is Urbit's 31-bit hash. A mug is never 0, and equal nouns have equal mugs. The mug of a
    /// cell, or of an atom of 2^64 or more, is cached.
    ///
    /// The mug of an atom is the MurmurHash3 (x86, 32 bits) of its bytes with seed `0xcafebabe`. The mug of a cell is
    /// the MurmurHash3 of the mugs of its halves, with seed `0xdeadbeef`. Both are folded to 31 bits. If the result is
    /// 0, the next seed is tried, up to eight in all.
    pub fn mug(&self) -> u32 {
        match self {
            Self::Atom(atom) => atom.mug(),
            Self::Cell(cell) => cell.mug(),
        }
    }
}

#[inline]
fn step(noun: &Noun, is_tail: bool) -> Option<&Noun> {
    let cell = noun.as_cell()?;
    Some(if is_tail { cell.tail() } else { cell.head() })
}

/// An iterator over the items of a list. Created by [`Noun::items`].
#[derive(Clone, Debug)]
pub struct Items<'a> {
    rest: &'a Noun,
}

impl<'a> Items<'a> {
    /// The part of the list that was not returned yet. At the end, this is the final atom.
    pub fn rest(&self) -> &'a Noun {
        self.rest
    }

    /// Whether all items were returned, and the list ends with 0 as it should.
    pub fn is_proper(&self) -> bool {
        self.rest.as_u64() == Some(0)
    }
}

impl<'a> Iterator for Items<'a> {
    type Item = &'a Noun;

    fn next(&mut self) -> Option<&'a Noun> {
        let (head, tail) = self.rest.as_pair()?;
        self.rest = tail;
        Some(head)
    }
}

impl std::iter::FusedIterator for Items<'_> {}

impl Default for Noun {
    fn default() -> Self {
        Self::ZERO
    }
}

impl From<Atom> for Noun {
    fn from(atom: Atom) -> Self {
        Self::Atom(atom)
    }
}

impl From<Cell> for Noun {
    fn from(cell: Cell) -> Self {
        Self::Cell(cell)
    }
}

impl From<&Self> for Noun {
    fn from(noun: &Self) -> Self {
        noun.clone()
    }
}

// No other integer type has a conversion, so that literals in tuples need no suffix.
impl From<u64> for Noun {
    fn from(number: u64) -> Self {
        Self::Atom(Atom::new(number))
    }
}

/// Creates a cord.
impl From<&str> for Noun {
    fn from(text: &str) -> Self {
        Self::cord(text)
    }
}

/// Creates a loobean: 0 for `true`, 1 for `false`.
impl From<bool> for Noun {
    fn from(is_yes: bool) -> Self {
        Self::from(u64::from(!is_yes))
    }
}

impl<A: Into<Noun>, B: Into<Noun>> From<(A, B)> for Noun {
    fn from((a, b): (A, B)) -> Self {
        Self::cell(a, b)
    }
}

impl<A: Into<Noun>, B: Into<Noun>, C: Into<Noun>> From<(A, B, C)> for Noun {
    fn from((a, b, c): (A, B, C)) -> Self {
        Self::cell(a, (b, c))
    }
}

impl<A: Into<Noun>, B: Into<Noun>, C: Into<Noun>, D: Into<Noun>> From<(A, B, C, D)> for Noun {
    fn from((a, b, c, d): (A, B, C, D)) -> Self {
        Self::cell(a, (b, c, d))
    }
}

impl<A: Into<Noun>, B: Into<Noun>, C: Into<Noun>, D: Into<Noun>, E: Into<Noun>> From<(A, B, C, D, E)>
    for Noun
{
    fn from(parts: (A, B, C, D, E)) -> Self {
        Self::cell(parts.0, (parts.1, parts.2, parts.3, parts.4))
    }
}

impl<A, B, C, D, E, F> From<(A, B, C, D, E, F)> for Noun
where
    A: Into<Noun>,
    B: Into<Noun>,
    C: Into<Noun>,
    D: Into<Noun>,
    E: Into<Noun>,
    F: Into<Noun>,
{
    fn from(parts: (A, B, C, D, E, F)) -> Self {
        Self::cell(parts.0, (parts.1, parts.2, parts.3, parts.4, parts.5))
    }
}

// A noun is a number or a pointer, and one word for the variant. So a cell with two nouns, a mug and two reference
// counts fits in one cache line.
const _: () = assert!(size_of::<Noun>() == 16 || size_of::<usize>() != 8);
