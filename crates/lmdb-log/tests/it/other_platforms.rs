//! Files of hosts with another word size or byte order are not reported as corrupt.

use std::sync::Arc;

use samestep_lmdb_log::{DataFile, MetaChoice, OpenError};

/// `mdb_load` wrote the file, compiled with `cc -m32`. It has one table with one pair.
const NARROW: &[u8] = include_bytes!("../golden/32-bit.mdb");
const WIDE: &[u8] = include_bytes!("../golden/unnamed.mdb");

/// Reverses the page number, the flags and the magic number of both meta pages.
fn big_endian(file: &[u8], word_bytes: usize) -> Vec<u8> {
    let mut file = file.to_vec();
    for page in file.as_chunks_mut::<4096>().0.iter_mut().take(2) {
        for (at, len) in [(0, word_bytes), (word_bytes + 2, 2), (word_bytes + 8, 4)] {
            page[at..at + len].reverse();
        }
    }
    file
}

#[test]
fn the_host_is_named_if_both_meta_pages_agree() {
    for (mut file, expected) in [
        (NARROW.to_vec(), "32-bit little-endian"),
        (big_endian(NARROW, 4), "32-bit big-endian"),
        (big_endian(WIDE, 8), "64-bit big-endian"),
    ] {
        for choice in [MetaChoice::Newest, MetaChoice::Surviving, MetaChoice::Only(1)] {
            let error = DataFile::with_reader(Arc::new(file.clone()), choice).unwrap_err();
            assert!(
                matches!(error, OpenError::OtherPlatform { platform } if platform == expected),
                "{error}"
            );
        }
        file[4096..8192].fill(0);
        let error = DataFile::with_reader(Arc::new(file), MetaChoice::Newest).unwrap_err();
        assert!(matches!(error, OpenError::Meta { page: 0, .. }), "{error}");
    }
}
