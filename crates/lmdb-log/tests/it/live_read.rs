//! Reads a log while its writer appends.

use std::fs::{self, File};
use std::io;
use std::sync::{Arc, Mutex};

use samestep_lmdb_log::lock::{self, ProcessIds};
use samestep_lmdb_log::{
    DataFile, EpochLog, EpochWriter, Index, Layout, MetaChoice, ReadAt, ReadError, WriteOptions, structure,
};
use samestep_test_support::lmdb::value;

/// Calls `test` with a log of 1000 events, and a function that commits a number of transactions of 7 events each.
fn with_writer(test: impl FnOnce(&EpochLog, &mut dyn FnMut(u64) -> u64)) {
    let log = tempfile::tempdir().unwrap();
    let epoch = log.path().join("epoch-0");
    fs::create_dir(&epoch).unwrap();
    let guard = lock::write(&log.path().join("lock"), ProcessIds::Honour).unwrap();
    let options = WriteOptions::default().map_bytes(1 << 28);
    let mut writer = EpochWriter::create(&epoch, 0, Layout::default(), options, &guard).unwrap();
    writer.append((1..=1000).map(value)).unwrap();
    test(&EpochLog::open(log.path(), Layout::default()).unwrap(), &mut |commits| {
        for _ in 0..commits {
            writer.append((writer.last() + 1..).take(7).map(value)).unwrap();
        }
        writer.last()
    });
}

#[test]
fn a_log_reader_returns_every_event() {
    with_writer(|log, commit| {
        for commits in 1..=6 {
            let before = commit(0);
            let (mut reader, mut last) = (log.reader(Index::new(1)).unwrap(), 0);
            while let Some(event) = reader.next_event().unwrap() {
                last += 1;
                assert_eq!((event.number, event.value), (last, &value(last)[..]));
                if last == 1 || last == 900 {
                    commit(commits);
                }
            }
            assert!(last >= before, "{last} of {before} events");
        }
    });
}

#[test]
fn a_data_file_reports_a_change_and_no_corruption() {
    with_writer(|log, commit| {
        let file = DataFile::open(log.epochs()[0].path.join("data.mdb")).unwrap();
        let mut events = file.events(file.table(b"events").unwrap().unwrap()).unwrap();
        commit(1);
        assert_eq!(events.bounds().unwrap(), Some((1, 1000)));
        commit(5);
        assert!(matches!(events.bounds(), Err(ReadError::Changed)));
        assert!(matches!(file.table(b"events"), Err(ReadError::Changed)));
        assert!(matches!(structure::check(&file), Err(ReadError::Changed)));
    });
}

#[test]
fn the_meta_pages_show_a_later_commit() {
    with_writer(|log, commit| {
        let path = log.epochs()[0].path.join("data.mdb");
        let file = DataFile::open(&path).unwrap();
        assert_eq!(file.reread_metas().unwrap(), file.metas());
        commit(1);
        assert_ne!(file.reread_metas().unwrap(), file.metas());
        assert_eq!(file.reread_metas().unwrap(), DataFile::open(&path).unwrap().metas());
    });
}

/// A file that grows by a transaction after its length was first read.
struct Growing<'a>(File, Mutex<Option<&'a mut dyn FnMut(u64) -> u64>>);

impl ReadAt for Growing<'_> {
    fn byte_len(&self) -> io::Result<u64> {
        let len = self.0.byte_len();
        self.1.lock().unwrap().take().map(|commit| commit(1));
        len
    }

    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        self.0.read_exact_at(buf, offset)
    }
}

#[test]
#[expect(clippy::arc_with_non_send_sync, reason = "`with_reader` takes an `Arc`")]
fn a_file_that_grows_while_it_is_opened_is_not_truncated() {
    with_writer(|log, commit| {
        let file = File::open(log.epochs()[0].path.join("data.mdb")).unwrap();
        let file =
            DataFile::with_reader(Arc::new(Growing(file, Mutex::new(Some(commit)))), MetaChoice::Newest);
        assert_eq!(file.unwrap().table(b"events").unwrap().unwrap().record.entries, 1007);
    });
}
