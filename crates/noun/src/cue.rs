//! Decodes nouns from bytes, which may be hostile.

use crate::atom::Atom;
use crate::bits::BitReader;
use crate::cell::CELL_BYTES;
use crate::noun::Noun;

impl Noun {
    /// Decodes a noun from the bytes of [`jam`](Self::jam), with the default [`CueLimits`].
    ///
    /// Parts that are shared in the jam are shared in memory. So even a noun of 2^60 cells takes memory only in
    /// proportion to the bytes of its jam. Bits after the noun are ignored, because some writers add padding. A jam
    /// that is longer than necessary for its noun is accepted.
    ///
    /// # Errors
    ///
    /// The errors of [`cue_within`](Self::cue_within).
    pub fn cue(bytes: &[u8]) -> Result<Self, CueError> {
        Self::cue_within(bytes, &CueLimits::default())
    }

    /// Like [`cue`](Self::cue), with the given limits.
    ///
    /// # Errors
    ///
    /// [`CueError`], with the bit offset at which decoding stopped. All memory that decoding used is freed.
    pub fn cue_within(bytes: &[u8], limits: &CueLimits) -> Result<Self, CueError> {
        // Most jams are small. Their tables then never grow, and fit the allocator's thread cache.
        let has_room = limits.memory_bytes_max >= TABLE_LIMIT_BYTES_MIN;
        let capacity = if has_room && bytes.len() >= TABLE_ENTRIES { TABLE_ENTRIES } else { 0 };
        let mut cue = Cue {
            bits: BitReader::new(bytes),
            starts: Vec::with_capacity(capacity),
            atoms: Vec::with_capacity(capacity),
            open: Vec::with_capacity(capacity),
            bytes_left: limits.memory_bytes_max,
            bytes_max: limits.memory_bytes_max,
        };
        cue.run()
    }
}

/// Limits for decoding a noun.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CueLimits {
    /// Maximum memory for the noun and for the decoder's tables, in bytes. Default: 1 GiB.
    ///
    /// A cell can take as few as four bits of a jam. Such a cell needs at most 300 bytes of memory while it is decoded,
    /// and 64 bytes afterwards. So a jam of n bytes never needs more than about 600 n bytes.
    pub memory_bytes_max: usize,
}

/// Allows 1 GiB.
impl Default for CueLimits {
    fn default() -> Self {
        Self { memory_bytes_max: Self::DEFAULT_BYTES }
    }
}

impl CueLimits {
    pub(crate) const DEFAULT_BYTES: usize = 1 << 30;

    /// Limits with at most `memory_bytes_max` bytes of memory.
    pub const fn new(memory_bytes_max: usize) -> Self {
        Self { memory_bytes_max }
    }

    /// Sets the maximum memory for the noun and for the decoder, in bytes. Default: 1 GiB.
    #[must_use]
    pub const fn memory_bytes_max(mut self, bytes: usize) -> Self {
        self.memory_bytes_max = bytes;
        self
    }
}

/// Why bytes are not a valid jam.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CueError {
    /// The jam ends inside the noun. The bytes were truncated, or are not a jam.
    #[error("the jam ends inside the atom or cell that starts at bit {bit}")]
    UnexpectedEnd {
        /// The bit offset at which the incomplete atom or cell starts.
        bit: u64,
    },
    /// The length prefix of a number needs more than 64 bits.
    #[error("the number at bit {bit} is impossibly long: its length alone has {length_bits} bits")]
    LengthTooLong {
        /// The bit offset at which the number starts.
        bit: u64,
        /// Number of bits in which the length is encoded.
        length_bits: u64,
    },
    /// A back-reference does not point to the start of a noun.
    #[error("the reference at bit {bit} leads to bit {to}, where no noun begins")]
    BadReference {
        /// The bit offset at which the back-reference starts.
        bit: u64,
        /// The bit offset to which the back-reference points.
        to: u64,
    },
    /// A back-reference points to a cell that contains the reference.
    #[error("the reference at bit {bit} leads to bit {to}, to a cell that contains this reference")]
    CircularReference {
        /// The bit offset at which the back-reference starts.
        bit: u64,
        /// The bit offset to which the back-reference points.
        to: u64,
    },
    /// Decoding needs more memory than [`CueLimits::memory_bytes_max`]. If the source is trusted, raise the limit.
    #[error(
        "at bit {bit}, decoding exceeded the limit of {memory_bytes_max} bytes of memory: if the source is trusted, raise the limit"
    )]
    MemoryLimit {
        /// The bit offset at which decoding stopped.
        bit: u64,
        /// The limit that was exceeded, in bytes.
        memory_bytes_max: usize,
    },
}

/// The state of the decoder.
struct Cue<'a> {
    bits: BitReader<'a>,
    /// The start of each cell and of each atom of more than 64 bits, ascending, with the noun once it is complete.
    starts: Vec<(u64, Option<Noun>)>,
    /// The start of each other atom, ascending. If such an atom is referred to, which is rare, it is decoded again.
    atoms: Vec<u64>,
    /// The incomplete cells, outermost first.
    open: Vec<Open>,
    bytes_left: usize,
    bytes_max: usize,
}

/// A cell whose tail, or head and tail, are not decoded yet.
struct Open {
    /// Its index in `starts`.
    index: usize,
    head: Option<Noun>,
}

impl Cue<'_> {
    fn run(&mut self) -> Result<Noun, CueError> {
        loop {
            let start = self.bits.position();
            let mut noun = if let Some(number) = self.bits.small_atom() {
                self.charge(ATOM_START_COST)?;
                self.atoms.push(start);
                Noun::from(number)
            } else if self.bits.cell_tag() {
                self.charge(START_COST + OPEN_COST + CELL_COST)?;
                self.open.push(Open { index: self.starts.len(), head: None });
                self.starts.push((start, None));
                continue;
            } else {
                self.atom_or_reference(start)?
            };
            // The noun is the next half of the innermost incomplete cell. If it completes that cell, the cell is the
            // next noun.
            loop {
                let Some(open) = self.open.last_mut() else { return Ok(noun) };
                let Some(head) = open.head.take() else {
                    open.head = Some(noun);
                    break;
                };
                noun = Noun::cell(head, noun);
                self.starts[open.index].1 = Some(noun.clone());
                self.open.pop();
            }
        }
    }

    /// Decodes a noun that does not begin with the tag of a cell.
    fn atom_or_reference(&mut self, start: u64) -> Result<Noun, CueError> {
        let end = || CueError::UnexpectedEnd { bit: start };
        if self.bits.bit().ok_or_else(end)? {
            self.bits.bit().ok_or_else(end)?;
            return self.reference(start);
        }
        let atom = self.mat(start)?;
        if atom.as_u64().is_some() {
            self.charge(ATOM_START_COST)?;
            self.atoms.push(start);
            return Ok(atom.into());
        }
        self.charge(START_COST)?;
        let noun = Noun::Atom(atom);
        self.starts.push((start, Some(noun.clone())));
        Ok(noun)
    }

    fn reference(&mut self, start: u64) -> Result<Noun, CueError> {
        let to = self.mat(start)?.as_u64();
        // No noun begins after this position, so a target above 2^64 is invalid too.
        let to = to.unwrap_or(u64::MAX);
        if let Ok(index) = self.starts.binary_search_by_key(&to, |(begin, _)| *begin) {
            return self.starts[index].1.clone().ok_or(CueError::CircularReference { bit: start, to });
        }
        self.atoms.binary_search(&to).map_err(|_| CueError::BadReference { bit: start, to })?;
        let here = self.bits.position();
        // Skip the bit that marks an atom.
        self.bits = self.bits.at_bit(to + 1);
        let atom = self.mat(to)?;
        self.bits = self.bits.at_bit(here);
        Ok(atom.into())
    }

    /// Decodes a number that is preceded by its length.
    fn mat(&mut self, start: u64) -> Result<Atom, CueError> {
        let end = CueError::UnexpectedEnd { bit: start };
        let Some(length_bits) = self.bits.zeros() else { return Err(end) };
        if length_bits == 0 {
            return Ok(Atom::ZERO);
        }
        let Some(low_bits) = u32::try_from(length_bits - 1).ok().filter(|bits| *bits < u64::BITS) else {
            return Err(CueError::LengthTooLong { bit: start, length_bits });
        };
        let Some(low) = self.bits.bits(low_bits) else { return Err(end) };
        let length = (1 << low_bits) | low;
        if length > self.bits.bits_left() {
            return Err(end);
        }
        if length > u64::from(u64::BITS) {
            let bytes = usize::try_from(length.div_ceil(8)).expect("a number must fit into its slice");
            self.charge(ATOM_COST + 2 * bytes)?;
        }
        self.bits.atom(length).ok_or(end)
    }

    fn charge(&mut self, bytes: usize) -> Result<(), CueError> {
        let limit = CueError::MemoryLimit { bit: self.bits.position(), memory_bytes_max: self.bytes_max };
        self.bytes_left = self.bytes_left.checked_sub(bytes).ok_or(limit)?;
        Ok(())
    }
}

/// The most memory per byte of a jam: a byte can begin four cells.
pub(crate) const MEMORY_PER_JAM_BYTE_MAX: usize = 4 * (START_COST + OPEN_COST + CELL_COST);
/// The first capacity of the decoder's tables.
const TABLE_ENTRIES: usize = 32;
/// Below this memory limit, the tables start empty, because their first capacity is not charged.
const TABLE_LIMIT_BYTES_MIN: usize = 1 << 20;
/// Memory of a cell, as rounded by allocators.
const CELL_COST: usize = CELL_BYTES.next_multiple_of(16);
/// Memory of an atom of more than 64 bits, without its bytes. Those exist twice for a short time.
const ATOM_COST: usize = 96;
/// Memory of an entry in `starts`. While a vector grows, its items take up to three times their size.
const START_COST: usize = 3 * size_of::<(u64, Option<Noun>)>();
/// Memory of an entry in `atoms`, calculated in the same way.
const ATOM_START_COST: usize = 3 * size_of::<u64>();
/// Memory of an incomplete cell, calculated in the same way.
const OPEN_COST: usize = 3 * size_of::<Open>();

#[cfg(test)]
mod tests;
