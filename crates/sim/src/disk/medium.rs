//! The bytes on a medium. Bytes that were never written are zeros.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// Stores bytes in pieces of equal length, so that holes use no memory. Clones share each piece until they write to it.
#[derive(Clone, Debug, Default)]
pub(super) struct Media {
    pieces: BTreeMap<u64, Arc<[u8; PIECE_LEN]>>,
}

impl Media {
    /// Fills `out` with the bytes at `offset`.
    pub(super) fn read(&self, offset: u64, out: &mut [u8]) {
        each_piece(offset, out.len(), |piece, within, range| match self.pieces.get(&piece) {
            Some(bytes) => {
                let count = range.len();
                out[range].copy_from_slice(&bytes[within..within + count]);
            }
            None => out[range].fill(0),
        });
    }

    /// Like [`Self::read`], as if the medium were truncated to `len`.
    pub(super) fn read_below(&self, len: u64, offset: u64, out: &mut [u8]) {
        let count =
            usize::try_from(len.saturating_sub(offset)).map_or(out.len(), |count| count.min(out.len()));
        self.read(offset, &mut out[..count]);
        out[count..].fill(0);
    }

    /// Writes `bytes` at `offset`. Returns whether this changed any byte.
    pub(super) fn write(&mut self, offset: u64, bytes: &[u8]) -> bool {
        let mut differs = false;
        each_piece(offset, bytes.len(), |piece, within, range| {
            let (bytes, part) = (&bytes[range.clone()], within..within + range.len());
            let stored = match self.pieces.get_mut(&piece) {
                Some(stored) if stored[part.clone()] != *bytes => stored,
                None if ZEROS[part.clone()] != *bytes => self.pieces.entry(piece).or_insert(Arc::new(ZEROS)),
                _ => return,
            };
            Arc::make_mut(stored)[part].copy_from_slice(bytes);
            differs = true;
        });
        differs
    }

    /// Flips bit number `bit`. Returns `false` if that part of the medium was never written.
    pub(super) fn flip(&mut self, bit: u64) -> bool {
        let (piece, within) = locate(bit / 8);
        let Some(bytes) = self.pieces.get_mut(&piece) else { return false };
        Arc::make_mut(bytes)[within] ^= 1 << (bit % 8);
        true
    }

    /// Replaces all bytes from `len` on with zeros.
    pub(super) fn truncate(&mut self, len: u64) {
        let (piece, within) = locate(len);
        // In most calls there are no pieces beyond `len`.
        if self.pieces.last_key_value().is_none_or(|(last, _)| *last < piece) {
            return;
        }
        self.pieces.split_off(&(piece + u64::from(within > 0)));
        if let Some(bytes) = self.pieces.get_mut(&piece).filter(|bytes| bytes[within..] != ZEROS[within..]) {
            Arc::make_mut(bytes)[within..].fill(0);
        }
    }

    /// The pieces that a truncation to `len` changes.
    pub(super) fn tail(&self, len: u64) -> Self {
        let pieces = self.pieces.range(len / PIECE_BYTES..);
        Self { pieces: pieces.map(|(piece, bytes)| (*piece, Arc::clone(bytes))).collect() }
    }

    /// Puts back the pieces that [`Self::tail`] returned for `len`.
    pub(super) fn restore_tail(&mut self, len: u64, tail: Self) {
        self.pieces.split_off(&(len / PIECE_BYTES));
        self.pieces.extend(tail.pieces);
    }

    /// The numbers of the stored pieces that overlap `range`.
    pub(super) fn pieces_in(&self, range: &Range<u64>) -> impl Iterator<Item = u64> {
        let pieces = self.pieces.range(range.start / PIECE_BYTES..).map(|(piece, _)| *piece);
        pieces.take_while(|piece| piece * PIECE_BYTES < range.end)
    }

    /// An offset beyond which there are only zeros.
    pub(super) fn end(&self) -> u64 {
        self.pieces.last_key_value().map_or(0, |(last, _)| (last + 1) * PIECE_BYTES)
    }
}

/// Calls `visit` for each piece that overlaps the `len` bytes from `offset`. Passes the number of the piece, the offset
/// within it, and the range within the `len` bytes.
fn each_piece(offset: u64, len: usize, mut visit: impl FnMut(u64, usize, Range<usize>)) {
    let mut done = 0;
    while done < len {
        let (piece, within) = locate(offset + done as u64);
        let count = (PIECE_LEN - within).min(len - done);
        visit(piece, within, done..done + count);
        done += count;
    }
}

/// The number of the piece with this offset, and the offset within it.
fn locate(offset: u64) -> (u64, usize) {
    (offset / PIECE_BYTES, usize::try_from(offset % PIECE_BYTES).expect("a piece must fit into memory"))
}

/// Four pages, and the largest sector. Small files use little memory, and large files need few pieces.
const PIECE_LEN: usize = 16 << 10;
pub(super) const PIECE_BYTES: u64 = PIECE_LEN as u64;
static ZEROS: [u8; PIECE_LEN] = [0; PIECE_LEN];

#[cfg(test)]
mod tests {
    use super::Media;
    use crate::random::stream::{Stream, scale};

    /// Compares random writes, truncations, flips and reads across pieces with a vector.
    #[test]
    fn it_is_a_vector_with_zeros_behind() {
        const LEN: usize = 100_000;
        let mut random = Stream::from_seed(1);
        let mut draw = |bound: usize| usize::try_from(scale(random.next_u64(), bound as u64)).unwrap();
        let (mut media, mut vector) = (Media::default(), vec![0_u8; LEN]);
        for _ in 0..2000 {
            let (start, len) = (draw(LEN), draw(20_000));
            let range = start..LEN.min(start + len);
            match draw(8) {
                0 => {
                    media.truncate(start as u64);
                    vector[start..].fill(0);
                }
                1 => {
                    let is_there = media.flip(start as u64 * 8 + 3);
                    assert!(is_there || vector[start] == 0);
                    vector[start] ^= if is_there { 8 } else { 0 };
                }
                2..5 => {
                    let bytes = vec![u8::try_from(draw(3)).unwrap(); range.len()];
                    assert_eq!(media.write(start as u64, &bytes), vector[range.clone()] != bytes);
                    vector[range].copy_from_slice(&bytes);
                }
                _ => {
                    let mut bytes = vec![9; range.len()];
                    media.read(start as u64, &mut bytes);
                    assert_eq!(bytes, vector[range]);
                }
            }
            let last = vector.iter().rposition(|byte| *byte != 0);
            assert!(last.is_none_or(|last| (last as u64) < media.end()));
        }
    }

    #[test]
    fn holes_take_no_memory() {
        let mut media = Media::default();
        assert!(media.write(1 << 40, b"far"));
        assert!(!media.write(5, &[0; 100]), "zeros over zeros");
        assert_eq!(media.pieces.len(), 1);
        media.truncate(1 << 40);
        assert_eq!((media.pieces.len(), media.end()), (0, 0));
    }
}
