//! Recognizes the data of one file in another one, by a sample of its lines.

use std::collections::BTreeSet;

use aho_corasick::AhoCorasick;

/// A set of pieces, by their indices.
pub(super) type Set = BTreeSet<usize>;

/// The samples of several files.
pub(super) struct Pieces {
    all: AhoCorasick,
    /// One for each file.
    pub(super) samples: Vec<Set>,
}

impl Pieces {
    pub(super) fn of(files: impl Iterator<Item = Vec<u8>>) -> Self {
        let samples: Vec<BTreeSet<Vec<u8>>> = files.map(|bytes| sample(&bytes)).collect();
        let distinct: Vec<&Vec<u8>> = samples.iter().flatten().collect::<BTreeSet<_>>().into_iter().collect();
        let indices =
            |sample: &BTreeSet<_>| sample.iter().flat_map(|it| distinct.binary_search(&it)).collect();
        Self {
            all: AhoCorasick::new(&distinct).expect("the samples must have less than 2 GiB"),
            samples: samples.iter().map(indices).collect(),
        }
    }

    /// The pieces that `bytes` has.
    pub(super) fn find(&self, bytes: &[u8]) -> Set {
        let lines = [b"\n", bytes, b"\n"].concat();
        self.all.find_overlapping_iter(&lines).map(|it| it.pattern().as_usize()).collect()
    }
}

/// Parts of lines from all over the file. A short line could be a word of any text, so it includes both its line feeds.
fn sample(bytes: &[u8]) -> BTreeSet<Vec<u8>> {
    let piece = |offset: usize| {
        let (first, last) = (offset.saturating_sub(PIECE_BYTES), bytes.len().min(offset + PIECE_BYTES));
        let start =
            bytes[first..offset].iter().rposition(|it| *it == b'\n').map_or(first, |at| first + at + 1);
        let end = bytes[offset..last].iter().position(|it| *it == b'\n').map_or(last, |at| offset + at);
        let line = &bytes[start..end];
        let has_data = line.iter().any(|it| *it != 0 && !it.is_ascii_whitespace());
        has_data.then(|| if line.len() < WORD_BYTES { [b"\n", line, b"\n"].concat() } else { line.to_vec() })
    };
    (0..bytes.len()).step_by(bytes.len().div_ceil(PIECES_MAX).max(1)).filter_map(piece).collect()
}

const PIECES_MAX: usize = 64;
/// On each side of an offset.
const PIECE_BYTES: usize = 24;
const WORD_BYTES: usize = 8;
