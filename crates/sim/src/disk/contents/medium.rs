//! The bytes on a medium. Bytes that were never written are zeros.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// Stores bytes in chunks of equal length, so that holes use no memory. Clones share each chunk until they write to it.
#[derive(Clone, Debug, Default)]
pub(super) struct Media {
    chunks: BTreeMap<u64, Arc<[u8; CHUNK_LEN]>>,
}

impl Media {
    /// Fills `out` with the bytes at `offset`.
    pub(super) fn read(&self, offset: u64, out: &mut [u8]) {
        each_chunk(offset, out.len(), |chunk, within, range| match self.chunks.get(&chunk) {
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
        each_chunk(offset, bytes.len(), |chunk, within, range| {
            let (bytes, part) = (&bytes[range.clone()], within..within + range.len());
            let stored = match self.chunks.get_mut(&chunk) {
                Some(stored) if stored[part.clone()] != *bytes => stored,
                None if ZEROS[part.clone()] != *bytes => self.chunks.entry(chunk).or_insert(Arc::new(ZEROS)),
                _ => return,
            };
            Arc::make_mut(stored)[part].copy_from_slice(bytes);
            differs = true;
        });
        differs
    }

    /// Flips bit number `bit`. Returns `false` if that part of the medium was never written.
    pub(super) fn flip(&mut self, bit: u64) -> bool {
        let (chunk, within) = locate(bit / 8);
        let Some(bytes) = self.chunks.get_mut(&chunk) else { return false };
        Arc::make_mut(bytes)[within] ^= 1 << (bit % 8);
        true
    }

    /// Replaces all bytes from `len` on with zeros.
    pub(super) fn truncate(&mut self, len: u64) {
        let (chunk, within) = locate(len);
        // In most calls there are no chunks beyond `len`.
        if self.chunks.last_key_value().is_none_or(|(last, _)| *last < chunk) {
            return;
        }
        self.chunks.split_off(&(chunk + u64::from(within > 0)));
        if let Some(bytes) = self.chunks.get_mut(&chunk).filter(|bytes| bytes[within..] != ZEROS[within..]) {
            Arc::make_mut(bytes)[within..].fill(0);
        }
    }

    /// The chunks that a truncation to `len` changes.
    pub(super) fn tail(&self, len: u64) -> Self {
        let chunks = self.chunks.range(len / CHUNK_BYTES..);
        Self { chunks: chunks.map(|(chunk, bytes)| (*chunk, Arc::clone(bytes))).collect() }
    }

    /// Puts back the chunks that [`Self::tail`] returned for `len`.
    pub(super) fn restore_tail(&mut self, len: u64, tail: Self) {
        self.chunks.split_off(&(len / CHUNK_BYTES));
        self.chunks.extend(tail.chunks);
    }

    /// The numbers of the stored chunks that overlap `range`.
    pub(super) fn chunks_in(&self, range: &Range<u64>) -> impl Iterator<Item = u64> {
        let chunks = self.chunks.range(range.start / CHUNK_BYTES..).map(|(chunk, _)| *chunk);
        chunks.take_while(|chunk| chunk * CHUNK_BYTES < range.end)
    }

    /// An offset beyond which there are only zeros.
    pub(super) fn end(&self) -> u64 {
        self.chunks.last_key_value().map_or(0, |(last, _)| (last + 1) * CHUNK_BYTES)
    }
}

/// Calls `visit` for each chunk that overlaps the `len` bytes from `offset`. Passes the number of the chunk, the offset
/// within it, and the range within the `len` bytes.
fn each_chunk(offset: u64, len: usize, mut visit: impl FnMut(u64, usize, Range<usize>)) {
    let mut done = 0;
    while done < len {
        let (chunk, within) = locate(offset + done as u64);
        let count = (CHUNK_LEN - within).min(len - done);
        visit(chunk, within, done..done + count);
        done += count;
    }
}

/// The number of the chunk with this offset, and the offset within it.
fn locate(offset: u64) -> (u64, usize) {
    (offset / CHUNK_BYTES, usize::try_from(offset % CHUNK_BYTES).expect("a chunk must fit into memory"))
}

/// Four pages, and the largest sector. Small files use little memory, and large files need few chunks.
const CHUNK_LEN: usize = 16 << 10;
pub(super) const CHUNK_BYTES: u64 = CHUNK_LEN as u64;
static ZEROS: [u8; CHUNK_LEN] = [0; CHUNK_LEN];

#[cfg(test)]
mod tests {
    use super::Media;
    use crate::random::stream::{Stream, scale};

    /// Compares random writes, truncations, flips and reads across chunks with a vector.
    #[test]
    fn medium_matches_a_zero_extended_vector() {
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
        assert_eq!(media.chunks.len(), 1);
        media.truncate(1 << 40);
        assert_eq!((media.chunks.len(), media.end()), (0, 0));
    }
}
