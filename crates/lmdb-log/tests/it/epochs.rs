//! Tests logs of epochs, independent of the meaning of events.

use std::fs;

use samestep_lmdb_log::lock::{self, ProcessIds};
use samestep_lmdb_log::{
    DataFile, EpochLog, EpochWriter, Index, Layout, LogError, MetaChoice, WriteError, WriteOptions, structure,
};
use samestep_replay_traits::contract;
use samestep_test_support::lmdb::{value, write_epoch};

/// Three epochs, the last one empty, are read as one log, from the start and from any event.
#[test]
fn epochs_are_one_log() {
    let dir = tempfile::tempdir().unwrap();
    write_epoch(dir.path(), 0, 700, 50);
    write_epoch(dir.path(), 700, 705, 1);
    write_epoch(dir.path(), 705, 705, 1);
    let log = EpochLog::open(dir.path(), Layout::VERE).unwrap();
    assert_eq!(log.first(), Some(Index::new(1)));
    let values: Vec<Vec<u8>> = (1..=705).map(value).collect();
    for from in [1, 2, 17, 350, 699, 700, 701, 705, 706] {
        let expected: Vec<(Index, &[u8])> =
            (from..=705).map(|at| (Index::new(at as u64), values[at - 1].as_slice())).collect();
        contract::replay_source(log.reader(Index::new(from as u64)).unwrap(), &expected);
    }
    assert!(matches!(log.reader(Index::new(0)), Err(LogError::BeforeFirst { asked: 0, first: 1 })));
}

/// All pages of a written file are sound and either in use or free, and the records have the right numbers.
#[test]
fn written_file_passes_the_structure_check() {
    let dir = tempfile::tempdir().unwrap();
    write_epoch(dir.path(), 0, 900, 7);
    let file = DataFile::open(dir.path().join("0i0/data.mdb")).unwrap();
    let structure = structure::check(&file).unwrap();
    assert_eq!(structure.damages, []);
    assert_eq!(structure.leaked_pages, 0);
    let names: Vec<&[u8]> = structure.tables.iter().map(|(name, _)| name.as_slice()).collect();
    assert_eq!(names, [b"EVENTS".as_slice(), b"META"]);
    assert_eq!(structure.tables[0].1.record.entries, 900);
    assert!(structure.tables[0].1.record.depth >= 2);
    let meta = file.table(b"META").unwrap().unwrap();
    assert_eq!(file.pairs(meta).unwrap(), [(b"life".to_vec(), vec![2]), (b"who".to_vec(), vec![])]);
}

/// An epoch that starts after the end of the one before it gives an error when the reader reaches it.
#[test]
fn gap_between_epochs_is_an_error() {
    let dir = tempfile::tempdir().unwrap();
    write_epoch(dir.path(), 0, 3, 3);
    write_epoch(dir.path(), 5, 6, 3);
    let log = EpochLog::open(dir.path(), Layout::VERE).unwrap();
    let mut reader = log.reader(Index::new(1)).unwrap();
    for number in 1..=3 {
        assert_eq!(reader.next_event().unwrap().unwrap().number, number);
    }
    for _ in 0..2 {
        assert!(matches!(reader.next_event(), Err(LogError::EpochStart { number: 5, expected: 3, .. })));
    }
}

/// Names of epochs are parsed like in Vere. Two directories with the same epoch are refused.
#[test]
fn epoch_names_are_parsed() {
    for (name, number) in [
        ("0i0", Some(0)),
        ("0i007", Some(7)),
        ("0i18446744073709551615", Some(u64::MAX)),
        ("0i18446744073709551616", None),
        ("0i", None),
        ("0i-1", None),
        ("0i+1", None),
        ("0i1x", None),
        ("1", None),
    ] {
        assert_eq!(Layout::VERE.parse_epoch_name(name), number, "{name}");
    }
    let dir = tempfile::tempdir().unwrap();
    for name in ["0i7", "0i007"] {
        fs::create_dir(dir.path().join(name)).unwrap();
    }
    fs::write(dir.path().join("0i9"), "").unwrap();
    assert!(matches!(EpochLog::open(dir.path(), Layout::VERE), Err(LogError::SameEpoch { number: 7, .. })));
}

/// Reads a file of LMDB 0.9.24, with 60 events and one transaction each. It was written by `tests/c/lmdb_peer.c`.
#[test]
fn a_file_of_lmdb_0_9_is_read() {
    let bytes = include_bytes!("../golden/lmdb-0.9.24.mdb").to_vec();
    let file = DataFile::with_reader(std::sync::Arc::new(bytes), MetaChoice::Newest).unwrap();
    // One transaction for META, and then one per event.
    assert_eq!(file.meta().transaction, 61);
    let structure = structure::check(&file).unwrap();
    assert_eq!((structure.damages, structure.leaked_pages), (vec![], 0));
    let mut events = file.events(file.table(b"EVENTS").unwrap().unwrap()).unwrap();
    for number in 1..=60 {
        let event = events.next_event().unwrap().unwrap();
        assert_eq!((event.number, event.value), (number, value(number).as_slice()));
    }
    assert!(events.next_event().unwrap().is_none());
}

/// A log can have several tables of pairs.
#[test]
fn a_writer_has_31_tables_of_pairs() {
    let dir = tempfile::tempdir().unwrap();
    let guard = lock::write(&dir.path().join("lock"), ProcessIds::Honour).unwrap();
    let options = WriteOptions::default().map_bytes(1 << 30);
    let mut writer = EpochWriter::create(dir.path(), 0, Layout::default(), options, &guard).unwrap();
    for table in 1..=31 {
        writer.put_pairs(&format!("pairs {table}"), &[("key", b"value")]).unwrap();
    }
    writer.append(["one"]).unwrap();
    writer.close();
    let file = DataFile::open(dir.path().join("data.mdb")).unwrap();
    assert_eq!(file.tables().unwrap().len(), 32);
}

/// A process can open an epoch for writing only once, by any path. The refusal does not affect the first writer.
#[test]
fn an_epoch_has_one_writer() {
    let temp = tempfile::tempdir().unwrap();
    write_epoch(temp.path(), 0, 3, 3);
    let dir = temp.path().join("0i0");
    let link = temp.path().join("link");
    std::os::unix::fs::symlink(&dir, &link).unwrap();
    let guard = lock::write(&temp.path().join(".lock"), ProcessIds::Honour).unwrap();
    let options = WriteOptions::default().map_bytes(1 << 30);
    let mut first = EpochWriter::open(&dir, 0, Layout::VERE, options, &guard).unwrap();
    for path in [&dir, &link, &dir] {
        let second = EpochWriter::open(path, 0, Layout::VERE, options, &guard);
        assert!(matches!(second, Err(WriteError::InUse { .. })));
    }
    first.append(["four"]).unwrap();
    first.close();
    assert_eq!(EpochWriter::open(&link, 0, Layout::VERE, options, &guard).unwrap().last(), 4);
}

/// A writer does not start a second log if the events are in a table with another name.
#[test]
fn log_with_another_layout_is_not_taken_for_empty() {
    let dir = tempfile::tempdir().unwrap();
    write_epoch(dir.path(), 0, 3, 3);
    let guard = lock::write(&dir.path().join(".lock"), ProcessIds::Honour).unwrap();
    let options = WriteOptions::default().map_bytes(1 << 30);
    let open = |table| {
        let layout = Layout::new("0i", "data.mdb", table);
        EpochWriter::open(&dir.path().join("0i0"), 0, layout, options, &guard)
    };
    assert!(matches!(open("events"), Err(WriteError::NoTable { found, .. }) if found == "EVENTS"));
    assert_eq!(open("EVENTS").unwrap().last(), 3);
}

/// A created data file is synced under a temporary name, and then its directory. So a power failure leaves a file that
/// opens. The entries of all directories that the file or a snapshot needs are synced, too.
#[test]
#[cfg(target_os = "linux")]
fn a_created_file_is_durable() {
    use samestep_lmdb_log::{LogTag, Snapshot, SnapshotStore};
    use samestep_test_support::{c, child};

    child::enter(|| {
        let dir = std::env::current_dir().unwrap();
        let guard = lock::write(&dir.join(".lock"), ProcessIds::Honour).unwrap();
        let options = WriteOptions::default().map_bytes(1 << 30);
        let writer = EpochWriter::create(&dir, 0, Layout::VERE, options, &guard).unwrap();
        fs::copy(dir.join("syncs"), dir.join("syncs-of-create")).unwrap();
        drop(writer);
        EpochWriter::open(&dir, 0, Layout::VERE, options, &guard).unwrap();
        let store = SnapshotStore::new(dir.join("deep/states"), LogTag([0; 16]));
        store.save(&Snapshot { number: 0, state_hash: None, state: Vec::new() }).unwrap();
    });
    let dir = tempfile::tempdir().unwrap();
    let library = c::compile_preload(dir.path(), "log_syncs", include_str!("../c/log_syncs.c"));
    let path = dir.path().canonicalize().unwrap();
    let log = path.join("syncs");
    fs::write(&log, "").unwrap();
    let output = child::command()
        .current_dir(&path)
        .env("SYNC_LOG", &log)
        .env("LD_PRELOAD", library)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let syncs = fs::read_to_string(path.join("syncs-of-create")).unwrap();
    let data = fs::metadata(path.join("data.mdb")).unwrap().len();
    let position = |line: String| syncs.lines().position(|sync| sync.ends_with(&line));
    let file = position(format!("{data} {}", path.join("data.mdb.tmp").display()));
    let name = position(format!(" {}", path.display()));
    assert!(data > 0 && file.is_some() && file < name, "{data} bytes, synced:\n{syncs}");
    assert!(position(format!(" {}", path.parent().unwrap().display())).is_some(), "{syncs}");
    let later = fs::read_to_string(&log).unwrap().split_off(syncs.len());
    for dir in [path.clone(), path.join("deep"), path.join("deep/states")] {
        let name = format!(" {}", dir.display());
        assert!(later.lines().any(|sync| sync.ends_with(&name)), "{name} is not in:\n{later}");
    }
}
