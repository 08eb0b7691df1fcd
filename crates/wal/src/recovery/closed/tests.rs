//! For any content of a segment, the walk returns either the same result as the examination in memory, or none.
#![expect(clippy::unwrap_used, reason = "a test may panic")]

use super::ClosedWalk;
use crate::format::{BLOCK_END, HeaderRead, Meta, SegmentHeader, nonzero_len, to_usize};
use crate::options::TailModel;
use crate::recovery::tail::{Recovered, recover};
use crate::{CommitPolicy, Index, LogId, Options, StateRecord, Wal};

/// The newest segment of a log, and the content of `wal.meta`.
struct Image {
    segment: Vec<u8>,
    header: SegmentHeader,
    meta: Meta,
}

/// Opens a log in `dir`, appends `count` records of various sizes and some other frames, and closes the log if
/// `is_closed`.
fn append(dir: &std::path::Path, count: usize, is_closed: bool) -> Image {
    let mut options = Options::create(LogId::new([7; 16])).commit(CommitPolicy::NoSync);
    options.segment_bytes = 64 << 10;
    let (wal, _) = Wal::open(dir, options).unwrap();
    for number in 0..count {
        wal.append(&vec![0xa5; number * 37 % 400]).unwrap();
    }
    wal.put_state(3, &StateRecord { index: Index::new(1), aux: 2, payload: vec![1; 50] }).unwrap();
    wal.append_batch(&[b"a".into(), b"batch".into()]).unwrap();
    wal.truncate_suffix(wal.last_index().and_then(Index::previous).unwrap()).unwrap();
    wal.flush().unwrap();
    if is_closed {
        wal.close().unwrap();
    }
    let segment = std::fs::read(dir.join("seg-00000000000000000001.wal")).unwrap();
    let HeaderRead::Valid(header) = SegmentHeader::decode(&segment[..to_usize(BLOCK_END)]) else {
        panic!("the segment has a header")
    };
    let meta = Meta::decode_best(&std::fs::read(dir.join("wal.meta")).unwrap()).best.unwrap();
    Image { segment, header, meta }
}

/// Walks through `image` in chunks of up to `chunk` bytes.
fn walk(image: &Image, chunk: usize) -> Option<Recovered> {
    let mut walk = ClosedWalk::new(&image.header, image.meta.durable)?;
    let goes_on = image.segment.chunks(chunk).all(|chunk| walk.take(chunk));
    let found = walk.finish();
    assert!(goes_on || found.is_none(), "what was refused stays refused");
    found
}

fn walk_closed(image: &Image) -> Option<Recovered> {
    let nonzero_end = nonzero_len(&image.segment);
    let found =
        recover(&image.segment, nonzero_end, &image.header, image.meta.durable, TailModel::Sector.into())
            .ok()?;
    found.is_clean().then_some(found)
}

/// Everything that determines how the log continues.
fn contents(found: Recovered) -> String {
    format!("{:?}", Recovered { nonzero_end: 0, evidence_end: 0, ..found })
}

const CHUNK_SIZES: [usize; 6] = [1, 7, 40, 333, 4096, 1 << 20];

#[test]
fn closed_segment_is_read_in_chunks_of_any_size() {
    let directory = tempfile::tempdir().unwrap();
    let image = append(directory.path(), 100, true);
    for chunk in CHUNK_SIZES {
        assert_eq!(contents(walk(&image, chunk).unwrap()), contents(walk_closed(&image).unwrap()));
    }
}

#[test]
fn appends_after_a_close_need_a_full_scan() {
    let directory = tempfile::tempdir().unwrap();
    append(directory.path(), 20, true);
    let image = append(directory.path(), 20, false);
    for chunk in CHUNK_SIZES {
        assert!(walk(&image, chunk).is_none());
    }
}

#[test]
fn every_changed_byte_is_detected() {
    let directory = tempfile::tempdir().unwrap();
    let mut image = append(directory.path(), 30, true);
    let end = nonzero_len(&image.segment);
    for at in (to_usize(BLOCK_END)..end + 100).chain([image.segment.len() - 1]) {
        image.segment[at] ^= 0x10;
        // Zeros between two frames have no checksum.
        let found = walk(&image, 1000 + at % 50).map(contents);
        assert_eq!(found, walk_closed(&image).map(contents), "byte {at}");
        image.segment[at] ^= 0x10;
    }
}

#[test]
fn short_segment_needs_a_full_scan() {
    let directory = tempfile::tempdir().unwrap();
    let mut image = append(directory.path(), 30, true);
    let end = to_usize(image.meta.durable.get() - image.header.base_lsn.get());
    while image.segment.len() > to_usize(BLOCK_END) {
        image.segment.truncate(image.segment.len() - if image.segment.len() > end + 50 { 977 } else { 1 });
        assert_eq!(walk(&image, 500).is_some(), image.segment.len() >= end, "{}", image.segment.len());
    }
}
