//! Data files whose pages are well-formed, but do not belong together. Each reader gets each file.

use std::fs;
use std::sync::Arc;

use samestep_lmdb_log::lock::{self, ProcessIds};
use samestep_lmdb_log::{
    DataFile, EpochWriter, Layout, Limits, MetaChoice, PageProblem, ReadError, WriteError, WriteOptions,
    page_scan, structure,
};

use crate::crafted_pages::{file, leaf, record};

/// A change of the file, and the problem that it is.
type Row = (fn(&mut Vec<u8>), PageProblem);

const ROWS: [Row; 22] = [
    (|file| file[TABLE + 8] = 1, PageProblem::Counts),
    (|file| file[TABLE + 16] = 2, PageProblem::Counts),
    (|file| file[TABLE + 24] = 1, PageProblem::Counts),
    (|file| file[TABLE + 32] = 4, PageProblem::Entries { found: 3, expected: 4 }),
    (|file| file[TABLE + 40] = 6, PageProblem::Record),
    (|file| file[LEAF] = 2, PageProblem::Number { found: 2 }),
    (|file| file[LEAF + 10] = 1, PageProblem::Kind { flags: 1 }),
    (|file| file[LEAF + 10] |= 0x10, PageProblem::Kind { flags: 0x12 }),
    (|file| file[LEAF + 14] -= 2, PageProblem::Bounds),
    (|file| file[NODES[0]] = 99, PageProblem::Node { at: 0 }),
    (|file| file[NODES[0] + 4] = 2, PageProblem::EntryFlags { at: 0, flags: 2 }),
    (|file| file[NODES[2] + 8] = 8, PageProblem::Order { at: 2 }),
    (|file| file[NODES[1] + 16] = 3, PageProblem::Shared),
    (|file| file[NODES[1] + 16] = 5, PageProblem::Outside),
    (|file| file[4 * PAGE + 12] = 1, PageProblem::Overflow { value_bytes: 4097, pages: 1 }),
    (|file| file[PAGE + 144] = 2, PageProblem::Transaction { found: 2 }),
    (|file| file[PAGE + 44] = 0, PageProblem::TableFlags { flags: 0 }),
    (|file| file[PAGE + 93] = 1, PageProblem::TableFlags { flags: 0x100 }),
    (|file| add_free_list(file, 1, &[1, 3]), PageProblem::Free),
    (|file| add_free_list(file, 2, &[0]), PageProblem::FreeList),
    (|file| add_free_list(file, 1, &[1]), PageProblem::FreeList),
    (|file| add_free_list(file, 1, &[2, 7, 8]), PageProblem::FreeList),
];

#[test]
fn each_mismatch_is_reported_and_invents_no_event() {
    let sound = events(&open(file(PAGE))).unwrap();
    assert!(open_writer(&file(PAGE)).is_ok());
    for (row, (change, problem)) in ROWS.into_iter().enumerate() {
        let mut bytes = file(PAGE);
        change(&mut bytes);
        let damages = structure::check(&open(bytes.clone())).unwrap().damages;
        assert_eq!(damages.first().map(|damage| damage.problem), Some(problem), "row {row}");
        assert!(matches!(open_writer(&bytes), Err(WriteError::Damaged { .. })), "row {row}");
        assert!(events(&open(bytes.clone())).ok().is_none_or(|events| events == sound), "row {row}");
        let found = page_scan::scan(&bytes, PAGE, &[7..=9], |_| true).unwrap();
        for (number, value) in &sound {
            assert!(found.value(&bytes, *number).is_none_or(|found| found == *value), "row {row}");
        }
    }
}

#[test]
fn a_scan_returns_no_value_that_has_changed_or_has_two_versions() {
    let scan = |bytes: &Vec<u8>| page_scan::scan(bytes, PAGE, &[7..=9], |_| true).unwrap();
    let (mut bytes, found) = (file(PAGE), scan(&file(PAGE)));
    bytes[NODES[0] + 16] ^= 1;
    assert_eq!((found.value(&bytes, 7), found.value(&bytes, 9)), (None, Some(vec![])));
    // An earlier copy of the leaf, in which only event 7 differs.
    bytes.extend(&file(PAGE)[LEAF..][..PAGE]);
    bytes[6 * PAGE] = 6;
    assert_eq!(scan(&bytes).ambiguous().collect::<Vec<_>>(), [7]);
}

#[test]
fn a_value_may_be_as_long_as_the_limit() {
    let read = |value_bytes_max| events(&open(file(PAGE)).with_limits(Limits { value_bytes_max }));
    assert!(read(4097).is_ok() && matches!(read(4096), Err(ReadError::TooLong { .. })));
}

/// Adds the free tree as page 6, with one list of the given `words`.
fn add_free_list(file: &mut Vec<u8>, transaction: u64, words: &[u64]) {
    let list: Vec<u8> = words.iter().flat_map(|word| word.to_le_bytes()).collect();
    file.extend(leaf(PAGE, 6, &[(0, transaction.to_le_bytes().to_vec(), list.len(), list)]));
    file[PAGE + 40..][..48].copy_from_slice(&record(4096, 8, [1, 1, 0, 1], Some(6)));
    file[PAGE + 136] = 6;
}

fn open(bytes: Vec<u8>) -> DataFile<Vec<u8>> {
    DataFile::with_reader(Arc::new(bytes), MetaChoice::Newest).unwrap()
}

fn events(file: &DataFile<Vec<u8>>) -> Result<Vec<(u64, Vec<u8>)>, ReadError> {
    let (mut reader, mut events) = (file.events(file.table(b"EVENTS")?.unwrap())?, Vec::new());
    while let Some(event) = reader.next_event()? {
        events.push((event.number, event.value.to_vec()));
    }
    Ok(events)
}

fn open_writer(bytes: &[u8]) -> Result<(), WriteError> {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("data.mdb"), bytes).unwrap();
    let guard = lock::write(&dir.path().join("lock"), ProcessIds::Honour).unwrap();
    EpochWriter::open(dir.path(), 6, Layout::VERE, WriteOptions::default().map_bytes(1 << 20), &guard)
        .map(drop)
}

const PAGE: usize = 4096;
/// The offsets of the record of the table of events, of its leaf, and of the entries in that leaf.
const TABLE: usize = 3 * PAGE - 48;
const LEAF: usize = 3 * PAGE;
const NODES: [usize; 3] = [4 * PAGE - 22, 4 * PAGE - 46, 4 * PAGE - 62];
