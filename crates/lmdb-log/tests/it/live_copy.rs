//! Copies a data file while it is written.

use std::cell::{Cell, RefCell};
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::Arc;

use samestep_lmdb_log::live_copy::{self, LiveCopyError};
use samestep_lmdb_log::lock::{self, ProcessIds};
use samestep_lmdb_log::{DataFile, EpochWriter, Layout, ReadAt, WriteOptions, structure};
use samestep_test_support::lmdb;

/// A data file to which events are appended during reads.
struct Busy<'w, 'g> {
    file: File,
    writer: RefCell<&'w mut EpochWriter<'g>>,
    reads: Cell<u64>,
    /// The number of transactions to commit at once, and the number of reads between them.
    commits: u64,
    every: u64,
    /// The maximum number of commits.
    left: Cell<u64>,
}

impl ReadAt for Busy<'_, '_> {
    fn byte_len(&self) -> io::Result<u64> {
        self.file.byte_len()
    }

    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        self.reads.set(self.reads.get() + 1);
        if self.every > 0 && self.reads.get().is_multiple_of(self.every) && self.left.get() > 0 {
            self.left.set(self.left.get() - 1);
            let mut writer = self.writer.borrow_mut();
            for _ in 0..self.commits {
                let next = writer.last() + 1;
                writer.append([value(next)]).unwrap();
            }
        }
        ReadAt::read_exact_at(&self.file, buf, offset)
    }
}

/// The value of event `number`. Some are long, so that the file has many megabytes.
fn value(number: u64) -> Vec<u8> {
    let mut value = lmdb::value(number);
    if number.is_multiple_of(20) {
        value.extend(vec![7; 200_000 - value.len()]);
    }
    value
}

/// A directory in memory, if possible, because the test needs no durable writes.
fn scratch() -> tempfile::TempDir {
    let memory = Path::new("/dev/shm");
    if memory.is_dir() { tempfile::tempdir_in(memory).unwrap() } else { tempfile::tempdir().unwrap() }
}

/// For any rate of transactions, one or several at a time, the copy is the state after one of them.
#[test]
fn a_copy_is_the_state_after_one_transaction() {
    for (every, commits) in [(0, 0), (20, 1), (20, 2), (50, 1), (50, 2), (20, 5), (20, 6)] {
        let dir = scratch();
        let guard = lock::write(&dir.path().join("lock"), ProcessIds::Honour).unwrap();
        let options = WriteOptions::default().map_bytes(1 << 30);
        let mut writer = EpochWriter::create(dir.path(), 0, Layout::VERE, options, &guard).unwrap();
        // Small transactions leave free pages, which later ones reuse.
        for batch in 0..300 {
            writer.append((batch * 10 + 1..=batch * 10 + 10).map(value)).unwrap();
        }
        let path = dir.path().join("data.mdb");
        let target = dir.path().join("copy");
        let file = File::open(&path).unwrap();
        let before = writer.last();
        let writer = RefCell::new(&mut writer);
        #[expect(clippy::arc_with_non_send_sync, reason = "the reader appends in this thread")]
        let busy = Arc::new(Busy {
            file,
            writer,
            reads: Cell::new(0),
            commits,
            every,
            left: Cell::new(if commits == 5 { 3 } else { u64::MAX }),
        });
        let to = File::options().read(true).write(true).create_new(true).open(&target).unwrap();
        let copied = live_copy::copy(&busy, &to);
        if commits == 6 {
            assert!(matches!(copied, Err(LiveCopyError::TooFast)), "no copy can keep up");
            continue;
        }
        let copied = copied.unwrap_or_else(|error| panic!("{commits} every {every} reads: {error}"));
        let case = format!("{commits} transactions every {every} reads: {copied:?}");
        let copy = DataFile::open(&target).unwrap();
        assert_eq!(copy.meta().transaction, copied.transaction, "{case}");
        assert_eq!(structure::check(&copy).unwrap().damages, [], "{case}");
        let mut events = copy.events(copy.table(b"EVENTS").unwrap().unwrap()).unwrap();
        let mut last = 0;
        while let Some(event) = events.next_event().unwrap() {
            last += 1;
            assert_eq!((event.number, event.value), (last, &value(last)[..]), "{case}");
        }
        assert!(last >= before && last <= busy.writer.borrow().last(), "{case}");
        assert_eq!(copied.pages_again == 0, every == 0, "{case}");
        if every == 0 {
            assert!(fs::read(&path).unwrap() == fs::read(&target).unwrap(), "a file that stands still");
        }
    }
}
