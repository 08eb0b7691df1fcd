//! Checks a jam without building its noun.

use crate::bits::BitReader;
use crate::cue::{CueLimits, MEMORY_PER_JAM_BYTE_MAX};

/// Validates the jams of tuples without building nouns, which is several times as fast as
/// [`Noun::cue`](crate::Noun::cue).
///
/// ```
/// use samestep_noun::{Noun, Skimmer};
///
/// let jam = Noun::from((7, (1, 2), 3)).jam();
/// assert_eq!(Skimmer::default().first_of_tuple(&jam, 3), Some(7));
/// ```
#[derive(Clone, Debug, Default)]
pub struct Skimmer {
    /// The start of each atom and cell, ascending.
    starts: Vec<u64>,
    /// The start of each incomplete cell, ascending, and whether its head is complete.
    open: Vec<(u64, bool)>,
}

impl Skimmer {
    /// Returns the first item of a tuple with at least `items` items, if that is an atom of at most 128 bits.
    ///
    /// `Some` proves that [`Noun::cue`](crate::Noun::cue) accepts the jam. `None` proves nothing, so call
    /// `cue` then: the jam may be corrupt, encode another shape, be longer than 1 MiB, or use a
    /// back-reference as a tail of the tuple.
    pub fn first_of_tuple(&mut self, jam: &[u8], items: usize) -> Option<u128> {
        if jam.len() > JAM_BYTES_MAX {
            return None;
        }
        self.starts.clear();
        self.open.clear();
        let mut bits = BitReader::new(jam);
        let mut first = None;
        for item in 1..items.max(2) {
            self.starts.push(bits.position());
            self.open.push((bits.position(), true));
            bits.cell_tag().then_some(())?;
            if item == 1 {
                first = Some(atom_at(bits.clone())?);
            }
            self.skip_noun(&mut bits)?;
        }
        self.skip_noun(&mut bits)?;
        first
    }

    fn skip_noun(&mut self, bits: &mut BitReader<'_>) -> Option<()> {
        let depth = self.open.len();
        loop {
            let start = bits.position();
            if bits.small_atom().is_some() {
                self.starts.push(start);
            } else if bits.cell_tag() {
                self.starts.push(start);
                self.open.push((start, false));
                continue;
            } else if bits.bit()? {
                bits.bit()?;
                let length = u32::try_from(length(bits)?).ok().filter(|length| *length <= u64::BITS)?;
                let to = bits.bits(length)?;
                self.starts.binary_search(&to).ok()?;
                self.open.binary_search_by_key(&to, |(start, _)| *start).err()?;
            } else {
                self.starts.push(start);
                let length = length(bits)?;
                *bits = bits.at_bit(bits.position() + length);
            }
            // The noun is a head, or it completes its cell, which is then the next noun.
            loop {
                let Some((_, has_head)) = self.open[depth..].last_mut() else { return Some(()) };
                if !std::mem::replace(has_head, true) {
                    break;
                }
                self.open.pop();
            }
        }
    }
}

/// Reads an atom of at most 128 bits, with its tag.
fn atom_at(mut bits: BitReader<'_>) -> Option<u128> {
    (!bits.bit()?).then_some(())?;
    let length = u32::try_from(length(&mut bits)?).ok().filter(|length| *length <= u128::BITS)?;
    let low = bits.bits(length.min(u64::BITS))?;
    Some(u128::from(low) | u128::from(bits.bits(length.saturating_sub(u64::BITS))?) << u64::BITS)
}

/// Reads the length of a number whose bits are all there.
fn length(bits: &mut BitReader<'_>) -> Option<u64> {
    let Some(low_bits) = bits.zeros()?.checked_sub(1) else { return Some(0) };
    let low_bits = u32::try_from(low_bits).ok().filter(|bits| *bits < u64::BITS)?;
    Some(1 << low_bits | bits.bits(low_bits)?).filter(|length| *length <= bits.bits_left())
}

/// No jam of this length exceeds the default limit on memory.
const JAM_BYTES_MAX: usize = 1 << 20;
const _: () = assert!(JAM_BYTES_MAX * MEMORY_PER_JAM_BYTE_MAX <= CueLimits::DEFAULT_BYTES);

#[cfg(test)]
mod tests {
    use super::Skimmer;
    use crate::{Atom, Noun};

    /// `cue` judges each prefix of a jam, and each flip of one or two of its bits.
    #[test]
    fn accepts_only_what_cue_accepts() {
        let (long, shared) = (Noun::cord("more than sixteen bytes"), Noun::from((5, (6, 700))));
        let date = Noun::from(Atom::from_u128(3 << 126 | 9));
        let jam = Noun::from((date, (shared.clone(), long.clone()), long, (shared, 700), 0)).jam();
        let mut skimmer = Skimmer::default();
        assert_eq!(skimmer.first_of_tuple(&jam, 5), Some(3 << 126 | 9));
        assert_eq!(skimmer.first_of_tuple(&jam, 6), None);

        let flipped = |bits: [usize; 2]| {
            let mut jam = [&jam[..], &[0]].concat();
            for bit in bits {
                jam[bit / 8] ^= 1 << (bit % 8);
            }
            jam
        };
        let bits = jam.len() * 8;
        let flips = (0..bits).flat_map(|one| (one..=bits).map(move |other| [one, other])).map(flipped);
        let mut accepted = 0;
        for jam in flips.chain((0..jam.len()).map(|len| jam[..len].to_vec())) {
            let Some(first) = skimmer.first_of_tuple(&jam, 4) else { continue };
            let noun = Noun::cue(&jam).unwrap();
            let (head, tail) = noun.as_pair().unwrap();
            assert_eq!(head.as_atom().and_then(Atom::as_u128), Some(first));
            assert!(tail.as_pair().unwrap().1.is_cell(), "{noun}");
            accepted += 1;
        }
        assert!(accepted > bits, "{accepted}");
    }
}
