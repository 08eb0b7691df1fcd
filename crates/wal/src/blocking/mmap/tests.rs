#![expect(clippy::unwrap_used, reason = "a test may panic")]

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;

use crate::{CommitPolicy, FileName, Index, LogId, Options, ReadError, SegmentId, Wal};

/// Index and payload of an entry.
type Seen = (u64, Vec<u8>);

fn index(number: u64) -> Index {
    Index::new(number)
}

fn options() -> Options {
    let mut options = Options::create(LogId::new([5; 16]));
    options.segment_bytes = 8192;
    options.commit = CommitPolicy::NoSync;
    options.force_rotate_every = Some(7);
    options
}

fn payload(seed: u8, len: usize) -> Vec<u8> {
    (0..=255_u8).cycle().skip(seed.into()).take(len).collect()
}

/// A hundred entries in segments of seven, some with truncations.
fn log(dir: &Path) -> Wal {
    let (wal, _) = Wal::open(dir, options()).unwrap();
    for number in 1..=100_u8 {
        if number % 9 == 0 {
            wal.append(&payload(200, 50)).unwrap();
            wal.truncate_suffix(index(number.into())).unwrap();
        }
        wal.append(&payload(number, usize::from(number) * 3)).unwrap();
    }
    wal.flush().unwrap();
    wal
}

fn sequential(wal: &mut Wal, from: u64) -> (Vec<Seen>, Result<(), ReadError>) {
    let mut seen = Vec::new();
    let mut reader = wal.reader(index(from)).unwrap();
    loop {
        match reader.next_entry() {
            Ok(Some(entry)) => seen.push((entry.index.get(), entry.payload.to_vec())),
            Ok(None) => return (seen, Ok(())),
            Err(error) => return (seen, Err(error)),
        }
    }
}

fn segment(dir: &Path, number: u64) -> PathBuf {
    dir.join(FileName::Segment(SegmentId::new(number)).to_string())
}

#[test]
fn mapping_grants_no_permission() {
    let directory = tempfile::tempdir().unwrap();
    let dir = directory.path().join("log");
    let wal = log(&dir);
    let first = segment(&dir, 1);
    fs::set_permissions(&first, fs::Permissions::from_mode(0o640)).unwrap();
    // SAFETY: no other process knows the directory.
    unsafe { wal.map_sealed() }.unwrap();
    assert_eq!(fs::metadata(first).unwrap().permissions().mode() & 0o777, 0o440);
}

/// All ways of reading return the same entries. Only sealed segments are mapped, and their files are read-only.
#[test]
fn mapped_segments_return_the_same_entries() {
    let directory = tempfile::tempdir().unwrap();
    let dir = directory.path().join("log");
    let mut wal = log(&dir);
    let before = sequential(&mut wal, 1).0;
    // SAFETY: no other process knows the directory.
    let count = unsafe { wal.map_sealed() }.unwrap();
    assert!(count > 10);
    // SAFETY: as above.
    assert_eq!(unsafe { wal.map_sealed() }.unwrap(), 0, "each is mapped once");
    let mode = |number| fs::metadata(segment(&dir, number)).unwrap().permissions().mode() & 0o777;
    let newest = wal.segment_count() as u64;
    let read_only = (1..=newest).filter(|&number| mode(number) & 0o222 == 0).count();
    assert_eq!(read_only, count, "segments of dead entries only are of no use");
    assert_ne!(mode(newest) & 0o222, 0, "the newest is written to");
    assert_eq!(sequential(&mut wal, 1).0, before);
    let mut kept: Vec<Bytes> = Vec::new();
    let mut reader = wal.reader(index(1)).unwrap();
    while let Some(entry) = reader.next_entry_owned().unwrap() {
        assert_eq!(wal.read(entry.index).unwrap().payload, entry.payload);
        kept.push(entry.payload);
    }
    wal.append(&payload(101, 9)).unwrap();
    wal.prune_through(index(95)).unwrap();
    assert!(!segment(&dir, 1).exists());
    wal.close().unwrap();
    for ((_, expected), bytes) in before.iter().zip(&kept) {
        assert_eq!(bytes, expected, "slices of a map outlive the file's name and the log");
    }
    let (mut wal, _) = Wal::open(&dir, options()).unwrap();
    assert_eq!(sequential(&mut wal, 0).0.len(), 6);
}

/// Corruption is found before a segment is mapped, even in dead entries. The file's mode then stays unchanged.
#[test]
fn a_corrupt_segment_is_not_mapped() {
    let directory = tempfile::tempdir().unwrap();
    let dir = directory.path().join("log");
    let mut wal = log(&dir);
    let mut bytes = fs::read(segment(&dir, 2)).unwrap();
    let at = bytes.windows(50).position(|window| *window == payload(200, 50)[..]).unwrap();
    bytes[at] ^= 1;
    fs::write(segment(&dir, 2), bytes).unwrap();
    // SAFETY: no other process knows the directory.
    let error = unsafe { wal.map_sealed() }.unwrap_err();
    assert!(matches!(error, ReadError::Corrupt(corruption) if corruption.segment == SegmentId::new(2)));
    assert_ne!(fs::metadata(segment(&dir, 2)).unwrap().permissions().mode() & 0o222, 0);
    assert_eq!(sequential(&mut wal, 1).0.len(), 100, "the dead entry is not read");
}

/// A payload keeps its map, even after the log that has made it is closed.
#[test]
fn a_mapped_file_is_not_recycled() {
    let options = || options().commit(CommitPolicy::StrictSync);
    for reopens in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        log(dir.path()).close().unwrap();
        let (mut wal, _) = Wal::open(dir.path(), options()).unwrap();
        // SAFETY: no other process knows the directory.
        unsafe { wal.map_sealed() }.unwrap();
        let held = wal.reader(index(1)).unwrap().next_entry_owned().unwrap().unwrap().payload;
        if reopens {
            wal.close().unwrap();
            (wal, _) = Wal::open(dir.path(), options()).unwrap();
        }
        wal.prune_through(index(100)).unwrap();
        for _ in 0..20 {
            wal.append(&[0xff; 100]).unwrap();
        }
        assert_eq!(held, payload(1, 3));
    }
}
