//! Encodes nouns as bytes. If a noun repeats, its later copies are references to the first one.

use crate::atom::Atom;
use crate::bits::BitWriter;
use crate::distinct::{Distinct, Named, Part, distinct};
use crate::noun::Noun;
use crate::table::{Table, spread};

impl Noun {
    /// Encodes the noun as bytes, in the canonical form of Hoon's `jam`: equal nouns produce equal bytes.
    ///
    /// If structurally equal subtrees repeat, the later copies are encoded as back-references to the first
    /// one. An atom is repeated instead if it is no longer than the reference. The last byte is never 0. Time
    /// and memory are proportional to the cells in memory, not to the size of the fully expanded tree.
    ///
    /// ```
    /// use samestep_noun::Noun;
    ///
    /// assert_eq!(Noun::from((1, 1)).jam(), [0x31, 0x03]);
    /// # Ok::<(), samestep_noun::CueError>(())
    /// ```
    pub fn jam(&self) -> Vec<u8> {
        let Distinct { parts, root } = distinct(self);
        let mut out = BitWriter::new();
        // The position of each part in the output.
        let mut offsets = vec![None; parts.len()];
        let mut small = SmallAtoms { numbers: Table::new(), offsets: Vec::new() };
        let mut pending = vec![root];
        while let Some(name) = pending.pop() {
            let (part, offset) = match name.named() {
                Named::Small(number) => {
                    small.push(&mut out, number);
                    continue;
                }
                Named::Part(number) => (parts[number], &mut offsets[number]),
            };
            match (part, *offset) {
                (Part::Atom(atom), Some(offset)) if atom.bit_length() <= bit_length(offset) => {
                    push_atom(&mut out, atom);
                }
                (_, Some(offset)) => push_reference(&mut out, offset),
                (part, None) => {
                    *offset = Some(out.len());
                    match part {
                        Part::Atom(atom) => push_atom(&mut out, atom),
                        Part::Cell { head, tail } => {
                            out.push(0b01, 2);
                            pending.extend([tail, head]);
                        }
                    }
                }
            }
        }
        out.finish()
    }
}

/// The positions of small atoms that were longer than their position. Only for them a reference can be shorter.
struct SmallAtoms {
    /// The indices in `offsets`, by atom.
    numbers: Table,
    offsets: Vec<(u32, u64)>,
}

impl SmallAtoms {
    fn push(&mut self, out: &mut BitWriter, number: u32) {
        let atom = Atom::new(number.into());
        // If positions are now at least as long as the atom, and no earlier atom was recorded, a reference cannot be
        // shorter.
        if bit_length(number.into()) <= bit_length(out.len()) && self.offsets.is_empty() {
            return push_atom(out, &atom);
        }
        let hash = spread(number.into());
        let found = self.numbers.find(hash, |at| self.offsets[at as usize].0 == number);
        if let Some(at) = found {
            let (_, offset) = self.offsets[at as usize];
            return push_reference(out, offset);
        }
        if bit_length(number.into()) > bit_length(out.len()) {
            let at = u32::try_from(self.offsets.len()).expect("there must be fewer than 2^32 small atoms");
            self.offsets.push((number, out.len()));
            self.numbers.insert(hash, at);
        }
        push_atom(out, &atom);
    }
}

fn push_atom(out: &mut BitWriter, atom: &Atom) {
    out.push(0, 1);
    push_mat(out, atom);
}

fn push_reference(out: &mut BitWriter, offset: u64) {
    out.push(0b11, 2);
    push_mat(out, &Atom::new(offset));
}

/// Writes a number with its length before it: the bit length of the length as zeros, a one, the length without its
/// highest bit, and the bits of the number.
fn push_mat(out: &mut BitWriter, atom: &Atom) {
    if atom.is_zero() {
        return out.push(1, 1);
    }
    let length = atom.bit_length();
    let length_bits = length.bit_width();
    out.push(0, length_bits);
    out.push(1, 1);
    out.push(length & !(1 << (length_bits - 1)), length_bits - 1);
    out.push_atom(atom);
}

fn bit_length(number: u64) -> u64 {
    u64::from(number.bit_width())
}
