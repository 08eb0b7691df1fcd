//! Cuts the power under each call that writes, kills the process, and fails its system calls.

use std::error::Error;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use samestep_lmdb_log::lock::{self, Evidence, Holder, LockState, ProcessIds};
use samestep_lmdb_log::{
    DataFile, EpochLog, EpochWriter, Layout, LogTag, Snapshot, SnapshotStore, WriteError, WriteOptions,
};
use samestep_test_support::child;
use samestep_test_support::lmdb::value;
use samestep_test_support::power::{self, Tracer, Verdict, Writer};

#[test]
fn a_saved_snapshot_is_durable() {
    let store = |root: &Path| SnapshotStore::new(root.join("new/states"), LogTag([7; 16]));
    let snapshot = |number| Snapshot { number, state_hash: Some(7), state: value(number) };
    child::enter(|| {
        let store = store(Path::new(""));
        let saved = store.load(u64::MAX).and_then(|loaded| {
            if loaded.snapshot == Some(snapshot(9)) { Ok(()) } else { store.save(&snapshot(9)).map(drop) }
        });
        let files = fs::read_dir(store.dir()).into_iter().flatten().flatten();
        assert!(!files.into_iter().any(|file| file.path().extension() == Some("tmp".as_ref())), "{saved:?}");
        power::exit_on_error(saved);
    });
    for saved_before in 0..3 {
        let base = power::scratch();
        for number in 1..=saved_before {
            store(base.path()).save(&snapshot(number)).unwrap();
        }
        let load = |root: &Path| {
            let loaded = store(root).load(u64::MAX).unwrap();
            assert!(loaded.damaged.is_empty(), "{:?}", loaded.damaged);
            loaded.snapshot
        };
        let allowed = [load(base.path()), Some(snapshot(9))];
        let check_intact =
            &|root: &Path| assert!(allowed.contains(&load(root)), "the newest snapshot is lost");
        // A store has no lock: only one process may use it.
        let writer = Writer { command: &child::command, check_intact, result: &load, refusals: &[] };
        writer.sweep_alone(base.path());
    }
}

/// Continues the work of an interrupted process: appends up to event `last`, two events per transaction.
fn append(last: u64) -> Result<(), Box<dyn Error>> {
    let guard = lock::write("lock".as_ref(), ProcessIds::Honour)?;
    let (layout, options) = (Layout::default(), WriteOptions::default().map_bytes(1 << 20));
    let dir = Path::new("log").join(layout.epoch_name(0));
    fs::create_dir_all(&dir)?;
    let mut writer = match EpochWriter::create(&dir, 0, layout, options, &guard) {
        Err(WriteError::Exists { .. }) => EpochWriter::open(&dir, 0, layout, options, &guard)?,
        created => created?,
    };
    while writer.last() < last {
        writer.append([1, 2].map(|ahead| value(writer.last() + ahead)))?;
    }
    Ok(())
}

#[test]
fn appended_events_of_a_new_epoch_are_durable() {
    child::enter(|| power::exit_on_error(append(6)));
    let count = |root: &Path| {
        let dir = root.join("log");
        // An interrupted `create` may leave an empty file, which the next one replaces.
        let data = fs::metadata(dir.join(Layout::default().epoch_name(0)).join("data.mdb"));
        if !data.is_ok_and(|data| data.len() > 0) {
            return 0;
        }
        let mut reader = EpochLog::open(&dir, Layout::default()).unwrap().reader(1.into()).unwrap();
        let mut count = 0;
        while let Some(event) = reader.next_event().unwrap() {
            count += 1;
            assert_eq!((event.number, event.value), (count, &value(count)[..]));
        }
        count
    };
    let check_intact = &|root: &Path| assert_eq!(count(root) % 2, 0, "a transaction is incomplete");
    let result = &|root: &Path| assert_eq!(count(root), 6);
    Writer { command: &child::command, check_intact, result, refusals: &["InUse"] }
        .sweep(power::scratch().path());
}

#[test]
fn a_created_data_file_is_durable() {
    child::enter(|| power::exit_on_error(append(0)));
    let result =
        &|root: &Path| assert!(DataFile::open(root.join("log/epoch-0/data.mdb")).is_ok(), "the file is lost");
    Writer { command: &child::command, check_intact: &|_| {}, result, refusals: &["InUse"] }
        .sweep(power::scratch().path());
}

#[test]
fn a_data_file_behind_a_link_is_durable() {
    child::enter(|| {
        // The model of the disk has no symbolic links, so each process makes its own.
        let link = "log/epoch-0/data.mdb";
        let _may_be_missing = fs::remove_file(link);
        power::exit_on_error(symlink("../../other/data.mdb", link));
        power::exit_on_error(append(0));
    });
    let base = power::scratch();
    for dir in ["log/epoch-0", "other"] {
        fs::create_dir_all(base.path().join(dir)).unwrap();
        fs::write(base.path().join(dir).join("data.mdb"), "").unwrap();
    }
    let result =
        &|root: &Path| assert!(DataFile::open(root.join("other/data.mdb")).is_ok(), "the file is lost");
    Writer { command: &child::command, check_intact: &|_| {}, result, refusals: &[] }
        .sweep_alone(base.path());
}

/// Programs that use LMDB directly see only its own lock.
#[test]
fn a_writer_locks_its_environment() {
    child::enter(|| append(2).unwrap());
    let (root, mut holder) = (power::scratch(), None);
    Tracer::compile().run(child::command(), root.path(), |call| {
        if call.name == "pwrite" && call.path.ends_with("data.mdb") {
            holder = lock::probe_environment(&call.path.with_file_name("lock.mdb")).unwrap();
        }
        Verdict::Run
    });
    assert!(holder.is_some());
}

/// An ending writer removes the lock file, and the next one creates another. A lock on the removed file excludes no process.
#[test]
fn a_lock_file_that_is_replaced_after_its_open_is_locked_again() {
    child::enter(|| {
        let guard = lock::read("reader".as_ref(), ProcessIds::Honour).unwrap();
        let _guards = (guard, lock::write("writer".as_ref(), ProcessIds::Honour).unwrap());
        fs::create_dir("held").unwrap();
    });
    let tracer = Tracer::compile();
    for name in ["reader", "writer"] {
        let root = power::scratch();
        let path = root.path().join(name);
        fs::write(&path, "").unwrap();
        let (mut is_open, mut is_replaced, mut state) = (false, false, None);
        let ended = tracer.run(child::command(), root.path(), |call| {
            if is_open && !is_replaced {
                fs::remove_file(&path).and_then(|()| fs::write(&path, "")).unwrap();
                is_replaced = true;
            }
            is_open |= call.name == "open" && call.path.ends_with(name);
            if call.path.ends_with("held") {
                state = Some(lock::probe(&path).unwrap());
            }
            Verdict::Run
        });
        assert!(ended.status.success(), "{ended:?}");
        let is_held = matches!(state, Some(LockState::Held(Holder { evidence: Evidence::RecordLock, .. })));
        assert!(is_held, "{name}: {state:?}");
    }
}
