//! Reads data files of other programs: logs with other keys, in other tables, beside indexes. Files that are sound for
//! LMDB are not reported as corrupt, and a table that is not a log is never read as an empty one.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use samestep_lmdb_log::lock::{self, ProcessIds};
use samestep_lmdb_log::{
    DataFile, EpochDir, EpochLog, EpochWriter, Index, Layout, Limits, LogError, MetaChoice, OpenError,
    PageProblem, ReadError, WriteError, WriteOptions, structure,
};
use samestep_test_support::lmdb::{value, write_epoch};

/// Both files were written by LMDB, with `tests/c/other_tables.c`.
const TABLES: &[u8] = include_bytes!("../golden/tables.mdb");
const UNNAMED: &[u8] = include_bytes!("../golden/unnamed.mdb");

fn open(bytes: &[u8]) -> DataFile<Vec<u8>> {
    DataFile::with_reader(Arc::new(bytes.to_vec()), MetaChoice::Newest).unwrap()
}

/// The log in table `table` of an epoch with the data file `bytes`.
fn log(dir: &Path, bytes: &[u8], table: &'static str) -> EpochLog {
    let path = dir.join("year-0");
    fs::create_dir_all(&path).unwrap();
    fs::write(path.join("data.mdb"), bytes).unwrap();
    EpochLog::from_epochs(vec![EpochDir { number: 0, path }], Layout::new("year-", "data.mdb", table))
        .unwrap()
}

/// Indexes with several values per key are sound, in each order and form of LMDB.
#[test]
fn indexes_beside_a_log_pass_the_structure_check() {
    for (bytes, tables) in [(TABLES, 8), (UNNAMED, 0)] {
        let file = open(bytes);
        let structure = structure::check(&file).unwrap();
        assert_eq!(structure.damages, []);
        assert_eq!((structure.tables.len(), structure.leaked_pages), (tables, 0));
        assert_eq!(file.tables().unwrap().len(), tables);
    }
    // An index is refused as a log.
    let file = open(TABLES);
    let index = file.table(b"by-name").unwrap().unwrap();
    assert!(matches!(file.events(index), Err(ReadError::Flags { flags: 4 })));
    assert!(matches!(file.pairs(index), Err(ReadError::Flags { flags: 4 })));
}

/// Corruption in the values of an index is found.
#[test]
fn corruption_in_an_index_is_found() {
    let mut found = 0;
    for page in 2..TABLES.len() / 4096 {
        let mut bytes = TABLES.to_vec();
        bytes[page * 4096..][..4096].fill(0);
        let file = open(&bytes);
        found += usize::from(!structure::check(&file).unwrap().damages.is_empty());
    }
    // All pages except the free ones.
    let free = usize::try_from(structure::check(&open(TABLES)).unwrap().free_pages).unwrap();
    assert_eq!(found, TABLES.len() / 4096 - 2 - free);
}

/// The values of a key cannot have several values themselves. So no file can nest trees without end.
#[test]
fn nested_duplicates_are_corruption() {
    let mut bytes = TABLES.to_vec();
    // The flags of the entry, the length of its key, and the key. The record of its tree follows.
    let entry = [&[6, 0, 8, 0], &b"name-300"[..]].concat();
    let offsets: Vec<usize> = (0..bytes.len()).filter(|at| bytes[*at..].starts_with(&entry)).collect();
    assert_eq!(offsets.len(), 3);
    for at in offsets {
        bytes[at + entry.len() + 4] |= 4;
    }
    let damages = structure::check(&open(&bytes)).unwrap().damages;
    let problems: Vec<PageProblem> = damages.iter().map(|corruption| corruption.problem).collect();
    assert_eq!(problems, [PageProblem::Record; 3]);
}

/// If a leaf of events is corrupt, the check reports the events on it, for each form of keys. An index has no events.
#[test]
fn lost_events_are_found_for_every_form_of_keys() {
    let whole = open(TABLES);
    for (name, table) in whole.tables().unwrap() {
        let name = String::from_utf8(name).unwrap();
        let is_log = !name.starts_with("by-");
        let mut lost = BTreeSet::new();
        for page in 2..TABLES.len() / 4096 {
            let mut bytes = TABLES.to_vec();
            bytes[page * 4096..][..4096].fill(0);
            let file = open(&bytes);
            for corruption in structure::check(&file).unwrap().damages {
                // Without the root, big-endian numbers cannot be distinguished from names.
                let is_unknown = Some(corruption.page) == table.record.root && table.record.flags == 0;
                if corruption.table.as_ref() != Some(&name) || is_unknown {
                    continue;
                }
                assert_eq!(file.events(table).is_ok(), is_log, "{name}, page {page}");
                assert_eq!(corruption.lost.is_events, is_log, "{name}, page {page}: {corruption:?}");
                if is_log && Some(corruption.page) != table.record.root {
                    let all = 1..=300;
                    let events = corruption.lost.first.unwrap_or(1)..=corruption.lost.last.unwrap_or(300);
                    assert_ne!(events, all, "{name}, page {page}: {corruption:?}");
                    lost.extend(events);
                }
            }
        }
        assert_eq!(lost.len(), if is_log { 300 } else { 0 }, "{name}: {lost:?}");
    }
}

/// If the overflow value of the first event is corrupt, only that event is lost, also with big-endian keys.
#[test]
fn corrupt_first_value_hides_no_other_event() {
    let dir = tempfile::tempdir().unwrap();
    let guard = lock::write(&dir.path().join("lock"), ProcessIds::Honour).unwrap();
    let options = WriteOptions::default().map_bytes(1 << 30);
    let mut writer = EpochWriter::create(dir.path(), 0, Layout::VERE, options, &guard).unwrap();
    writer.put_pairs("log", &[("\0\0\0\u{1}", &[7; 5000]), ("\0\0\0\u{2}", &[8; 5000])]).unwrap();
    writer.close();
    let mut bytes = fs::read(dir.path().join("data.mdb")).unwrap();
    // Overflow values are on pages of their own, which have flag 4.
    let mut pages = bytes.as_chunks_mut::<4096>().0.iter_mut();
    pages.find(|page| page[10..12] == [4, 0] && page[16] == 7).unwrap().fill(0);
    let file = open(&bytes);
    let damages = structure::check(&file).unwrap().damages;
    let lost: Vec<_> =
        damages.iter().map(|corruption| (corruption.lost.first, corruption.lost.last)).collect();
    assert_eq!(lost, [(Some(1), Some(1))]);
    let mut events = file.events(file.table(b"log").unwrap().unwrap()).unwrap();
    let error = events.next_event().unwrap_err();
    assert!(events.skip_damage(&error));
    assert_eq!(events.next_event().unwrap().unwrap().number, 2);
}

/// Keys can be native integers or big-endian numbers, of 4 or 8 bytes.
#[test]
fn keys_of_every_form_are_numbers() {
    let dir = tempfile::tempdir().unwrap();
    for table in ["plain", "short", "big-endian", "short-big-endian"] {
        let log = log(dir.path(), TABLES, table);
        for from in [1, 2, 150, 300] {
            let mut reader = log.reader(Index::new(from)).unwrap();
            for number in from..=300 {
                let event = reader.next_event().unwrap().unwrap();
                assert_eq!((event.number, event.value), (number, &number.to_le_bytes()[..]), "{table}");
            }
            assert!(reader.next_event().unwrap().is_none(), "{table}");
        }
        let mut events = log.epoch_events(&log.epochs()[0]).unwrap().unwrap();
        assert_eq!(events.bounds().unwrap(), Some((1, 300)), "{table}");
    }
}

/// A writer needs keys that are native integers of 8 bytes, a file with the name `data.mdb`, and a table with a name.
#[test]
fn only_native_logs_are_continued() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("data.mdb"), TABLES).unwrap();
    fs::write(dir.path().join("events.mdb"), TABLES).unwrap();
    let guard = lock::write(&dir.path().join("lock"), ProcessIds::Honour).unwrap();
    let options = WriteOptions::default().map_bytes(1 << 30);
    let open = |file, table| {
        let layout = Layout::new("year-", file, table);
        EpochWriter::open(dir.path(), 0, layout, options, &guard)
    };
    for (file, table) in [
        ("data.mdb", "short"),
        ("data.mdb", "big-endian"),
        ("data.mdb", "short-big-endian"),
        ("events.mdb", "plain"),
        ("data.mdb", ""),
    ] {
        let outcome = open(file, table);
        assert!(matches!(outcome, Err(WriteError::Unsupported { .. })), "{file}, {table}: {outcome:?}");
    }
    let empty = tempfile::tempdir().unwrap();
    for (file, table) in [("new.mdb", "plain"), ("data.mdb", "")] {
        let layout = Layout::new("year-", file, table);
        let outcome = EpochWriter::create(empty.path(), 0, layout, options, &guard);
        assert!(matches!(outcome, Err(WriteError::Unsupported { .. })), "{file}, {table}: {outcome:?}");
    }
    let mut writer = open("data.mdb", "plain").unwrap();
    writer.append(["the next event"]).unwrap();
    assert_eq!(writer.last(), 301);
}

/// The unnamed table has the empty name. Its first event is earlier than the epoch's number allows, which is an error.
#[test]
fn event_0_is_never_reported_as_lost() {
    let dir = tempfile::tempdir().unwrap();
    let log = log(dir.path(), UNNAMED, "");
    let mut reader = log.reader(Index::new(1)).unwrap();
    for _ in 0..2 {
        assert!(matches!(reader.next_event(), Err(LogError::EarlyEvent { found: 0, first: 1, .. })));
    }
    // Such events can still be read from the data file.
    let error = reader.next_event().unwrap_err();
    assert!(reader.skip(&error));
    for number in 0..300 {
        assert_eq!(reader.next_event().unwrap().unwrap().number, number);
    }
    assert!(reader.next_event().unwrap().is_none());
    // A reader that starts after event 1 needs no earlier event.
    assert_eq!(log.reader(Index::new(2)).unwrap().next_event().unwrap().unwrap().number, 2);
}

/// A wrong name of a table, a directory or a file is an error, not an empty log.
#[test]
fn wrong_layout_is_an_error_and_not_an_empty_log() {
    let dir = tempfile::tempdir().unwrap();
    for (bytes, table) in [(TABLES, "EVENTS"), (TABLES, ""), (UNNAMED, "EVENTS"), (TABLES, "by-day")] {
        let log = log(dir.path(), bytes, table);
        let error = log.reader(Index::new(1)).unwrap().next_event().unwrap_err();
        match error {
            LogError::NoTable { found, .. } => {
                assert_eq!(found, if bytes == TABLES { "big-endian" } else { "" });
            }
            LogError::Read { source: ReadError::Flags { .. }, .. } => {
                assert!(["", "by-day"].contains(&table));
            }
            other => panic!("{table}: {other}"),
        }
    }
    for layout in [Layout::VERE, Layout::new("years-", "data.mdb", "plain")] {
        assert!(matches!(EpochLog::open(dir.path(), layout), Err(LogError::OtherNames { .. })));
        // The same applies to the directory of an epoch instead of that of the log.
        assert!(matches!(
            EpochLog::open(&dir.path().join("year-0"), layout),
            Err(LogError::OtherNames { .. })
        ));
    }
    let log = EpochLog::open(dir.path(), Layout::new("year-", "events.mdb", "plain")).unwrap();
    assert!(matches!(log.reader(Index::new(1)).unwrap().next_event(), Err(LogError::Open { .. })));
    // A new log has no event.
    let empty = tempfile::tempdir().unwrap();
    assert_eq!(EpochLog::open(empty.path(), Layout::VERE).unwrap().first(), None);
    write_epoch(empty.path(), 0, 0, 1);
    let log = EpochLog::open(empty.path(), Layout::VERE).unwrap();
    assert!(log.reader(Index::new(1)).unwrap().next_event().unwrap().is_none());
}

/// The file of a newer LMDB is not reported as corrupt, for both forms of its header. If only one meta page differs, it
/// is corrupt.
#[test]
fn newer_data_version_is_not_corruption() {
    let temp = tempfile::tempdir().unwrap();
    write_epoch(temp.path(), 0, 9, 3);
    let dir = temp.path().join("0i0");
    let whole = fs::read(dir.join("data.mdb")).unwrap();
    let newer = |pages: &[usize], longer_by: usize| {
        let mut bytes = whole.clone();
        for page in pages {
            let meta = &mut bytes[page * 4096..][..4096];
            meta.copy_within(16..200, 16 + longer_by);
            meta[16..16 + longer_by].fill(0);
            meta[20 + longer_by] = 3;
        }
        bytes
    };
    for longer_by in [0, 8] {
        let bytes = newer(&[0, 1], longer_by);
        let error = DataFile::with_reader(Arc::new(bytes.clone()), MetaChoice::Newest).unwrap_err();
        assert!(matches!(error, OpenError::NewerVersion { found: 3 }), "{error}");
        // Such a file is not written to either.
        fs::write(dir.join("data.mdb"), &bytes).unwrap();
        let guard = lock::write(&temp.path().join("lock"), ProcessIds::Honour).unwrap();
        let opened = EpochWriter::open(&dir, 0, Layout::VERE, WriteOptions::default(), &guard);
        assert!(matches!(opened, Err(WriteError::Open { source: OpenError::NewerVersion { .. }, .. })));
        assert_eq!(fs::read(dir.join("data.mdb")).unwrap(), bytes);
        let one = DataFile::with_reader(Arc::new(newer(&[0], longer_by)), MetaChoice::Newest).unwrap_err();
        assert!(matches!(one, OpenError::Meta { page: 0, .. }), "{one}");
    }
}

/// The limit applies to values of every length, and affects no other event.
#[test]
fn size_limit_applies_to_inline_values() {
    let dir = tempfile::tempdir().unwrap();
    write_epoch(dir.path(), 0, 400, 40);
    for limit in [0, 30, 60, 2000, 5000] {
        let log = EpochLog::open(dir.path(), Layout::VERE).unwrap();
        let log = log.with_limits(Limits::default().value_bytes_max(limit));
        let mut events = log.epoch_events(&log.epochs()[0]).unwrap().unwrap();
        let mut found = Vec::new();
        loop {
            match events.next_event() {
                Ok(Some(event)) => found.push(event.number),
                Ok(None) => break,
                Err(error) => {
                    assert!(matches!(error, ReadError::TooLong { value_bytes, .. } if value_bytes > limit));
                    assert!(events.skip_damage(&error));
                }
            }
        }
        let expected: Vec<u64> = (1..=400).filter(|number| value(*number).len() as u64 <= limit).collect();
        assert_eq!(found, expected, "{limit}");
    }
}

/// If keys do not ascend, the page is corrupt, in every order of keys.
#[test]
fn order_is_checked_in_every_form() {
    for table in ["big-endian", "short"] {
        let file = open(TABLES);
        let root = file.table(table.as_bytes()).unwrap().unwrap().record.root.unwrap();
        let mut bytes = TABLES.to_vec();
        let at = usize::try_from(root).unwrap() * 4096;
        // Swap the offsets of the first two entries.
        let (first, second) = ([bytes[at + 16], bytes[at + 17]], [bytes[at + 18], bytes[at + 19]]);
        bytes[at + 16..at + 18].copy_from_slice(&second);
        bytes[at + 18..at + 20].copy_from_slice(&first);
        let damages = structure::check(&open(&bytes)).unwrap().damages;
        assert!(
            damages.iter().any(|corruption| corruption.table.as_deref() == Some(table)),
            "{table}: {damages:?}"
        );
        assert!(
            damages.iter().all(|corruption| !matches!(corruption.problem, PageProblem::Record)),
            "{damages:?}"
        );
    }
}
