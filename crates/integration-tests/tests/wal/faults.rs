//! Injects a failure into every sync, every write and every other operation, one at a time.

use std::io;
use std::time::Duration;

use samestep_wal::{
    AppendError, CommitPolicy, FollowError, Index, OpenError, Options, ReadError, StateRecord, TailModel, Wal,
};

use crate::model::{ByIndex, Call, CallError, Model, classify, contents, options, run};
use crate::support::disk::{Fault, FaultOn, SimDisk, State, Tear, crash_images};

pub(crate) const SCRIPT: [Call; 11] = [
    Call::Append { seed: 1, len: 5 },
    Call::State { slot: 1, seed: 2 },
    Call::Batch { seed: 3, lens: [20, 600, 7] },
    Call::Append { seed: 9, len: 40 },
    Call::Truncate { back: 2 },
    Call::State { slot: 1, seed: 8 },
    Call::Rotate,
    Call::Append { seed: 10, len: 3 },
    Call::Truncate { back: 2 },
    Call::Prune { front: 1 },
    Call::Append { seed: 11, len: 11 },
];

/// One error of each class that the log distinguishes.
pub(crate) const CLASSES: [io::ErrorKind; 4] = [
    io::ErrorKind::Other,
    io::ErrorKind::StorageFull,
    io::ErrorKind::PermissionDenied,
    io::ErrorKind::NotFound,
];

pub(crate) fn fault(on: FaultOn, at: usize, kind: io::ErrorKind) -> Fault {
    Fault { on, at, more: 0, kind, lands: 60 }
}

pub(crate) fn empty_disk(fault: Fault) -> SimDisk {
    let disk = SimDisk::default();
    *disk.0.borrow_mut() = State::default();
    disk.set_fault(Some(fault));
    disk
}

/// Runs the script until an operation fails. Returns the contents that a recovery may find: those after the
/// acknowledged calls, with or without the failed one. The flag says whether there was a failure.
pub(crate) fn run_to_failure(disk: &SimDisk, options: &Options) -> (Vec<Model>, bool) {
    let mut model = Model::new();
    let mut wal = match Wal::open_on(disk.clone(), options.clone()) {
        Ok((wal, _)) => wal,
        Err(OpenError::Disk(_) | OpenError::NoSpace(_)) => return (vec![model], true),
        Err(error) => panic!("{error}"),
    };
    for call in SCRIPT {
        let before = model.clone();
        model.apply(call);
        if let Err(error) = run(&mut wal, call) {
            assert!(matches!(error, CallError::Poisoned), "a failed device poisons: {error:?}");
            assert!(matches!(run(&mut wal, call), Err(CallError::Poisoned)), "also at the next call");
            assert!(
                matches!(wal.sync().map_err(classify), Err(CallError::Poisoned)),
                "also without work to do"
            );
            if !matches!(call, Call::Truncate { .. } | Call::Prune { .. }) {
                assert_eq!(
                    contents(&mut wal, ByIndex::Too).unwrap(),
                    before,
                    "{call:?} was refused and is seen"
                );
            }
            return (vec![before, model], true);
        }
    }
    let failed = wal.close().is_err();
    (vec![model], failed)
}

/// A failed sync poisons the log. After reopening, all acknowledged records are there, and all visible records are
/// durable. The page cache may show bytes that were never written to the disk.
fn fails_safely(kind: io::ErrorKind) {
    let options = options(CommitPolicy::StrictSync, Some(4));
    for at in 0.. {
        let disk = empty_disk(fault(FaultOn::Sync, at, kind));
        let (allowed, failed) = run_to_failure(&disk, &options);
        disk.set_fault(None);
        disk.unlock();
        let (mut wal, _) = Wal::open_on(disk.clone(), options.clone()).unwrap();
        let found = contents(&mut wal, ByIndex::Too).unwrap();
        assert!(allowed.contains(&found), "fault {at}: {found:#?} {allowed:#?}");
        disk.kill(wal);
        let images = crash_images(&disk.0.borrow(), Tear::Sectors, 16);
        for image in images {
            let (mut wal, _) = Wal::open_on(SimDisk::from_image(&image), options.clone()).unwrap();
            assert_eq!(contents(&mut wal, ByIndex::No).unwrap(), found, "fault {at}: served and not durable");
        }
        if !failed {
            assert!(at > 20, "the script has syncs to fail");
            break;
        }
    }
}

#[test]
fn every_failed_sync_poisons_and_loses_nothing() {
    CLASSES.into_iter().for_each(fails_safely);
}

/// The test does not stop at the first success, because the failure of a cache goes unnoticed.
#[test]
fn every_failed_operation_is_survived() {
    let mut options = options(CommitPolicy::StrictSync, Some(4));
    // A failed write may leave any of its bytes, which the sector model refuses to judge.
    options.tail = TailModel::Evidence;
    for at in 0..150 {
        let disk = empty_disk(fault(FaultOn::Any, at, io::ErrorKind::Other));
        let (allowed, _) = run_to_failure(&disk, &options);
        disk.set_fault(None);
        disk.unlock();
        let (mut wal, _) = Wal::open_on(disk.clone(), options.clone()).unwrap();
        let found = contents(&mut wal, ByIndex::Too).unwrap();
        assert!(allowed.contains(&found), "fault {at}: {found:#?} {allowed:#?}");
    }
}

/// Makes the disk full at every write, for one or several writes in a row. The error is typed, nothing is lost, and the
/// call succeeds once there is space.
fn full_disk(more: usize, kind: io::ErrorKind) {
    let options = options(CommitPolicy::StrictSync, Some(4));
    let mut failures = 0;
    for at in 0..70 {
        let disk = empty_disk(Fault { more, ..fault(FaultOn::Write, at, kind) });
        let mut wal = loop {
            match Wal::open_on(disk.clone(), options.clone()) {
                Ok((wal, _)) => break wal,
                Err(OpenError::NoSpace(_)) => disk.unlock(),
                Err(error) => panic!("fault {at}: {error}"),
            }
        };
        let mut model = Model::new();
        for call in SCRIPT {
            let target = {
                let mut target = model.clone();
                target.apply(call);
                target
            };
            // A truncation or prune that took effect before the error must not be repeated.
            while contents(&mut wal, ByIndex::No).unwrap() != target || matches!(call, Call::Rotate) {
                match run(&mut wal, call) {
                    Ok(()) => break,
                    Err(CallError::NoSpace) => failures += 1,
                    Err(CallError::Poisoned) => panic!("fault {at}: {call:?} poisoned by a full disk"),
                }
                let found = contents(&mut wal, ByIndex::No).unwrap();
                let is_half_done =
                    matches!(call, Call::Truncate { .. } | Call::Prune { .. }) && found == target;
                assert!(
                    found == model || is_half_done,
                    "fault {at}: {call:?} left {found:#?}, not {model:#?}"
                );
            }
            model = target;
        }
        match wal.close() {
            Ok(()) => {}
            Err(error) => assert!(matches!(classify(error), CallError::NoSpace)),
        }
        disk.set_fault(None);
        disk.unlock();
        let (mut wal, _) = Wal::open_on(disk.clone(), options.clone()).unwrap();
        assert_eq!(contents(&mut wal, ByIndex::Too).unwrap(), model, "fault {at}");
    }
    assert!(failures > 10, "the full disk is felt");
}

#[test]
fn a_full_disk_is_retryable_at_every_write() {
    full_disk(0, io::ErrorKind::StorageFull);
}

#[test]
fn a_disk_that_stays_full_for_a_while_is_retryable() {
    full_disk(3, io::ErrorKind::QuotaExceeded);
}

/// A record that did not fit on the disk is not part of the log. This holds even if all its bytes were written and the
/// power is cut at once: zeros over them are durable before the call returns.
#[test]
fn power_cut_after_a_full_disk_restores_no_failed_record() {
    let options = options(CommitPolicy::StrictSync, Some(4));
    let mut failures = 0;
    for (at, lands) in (0..70).flat_map(|at| [(at, 60), (at, 100)]) {
        let disk = empty_disk(Fault { lands, ..fault(FaultOn::Write, at, io::ErrorKind::StorageFull) });
        let Ok((mut wal, _)) = Wal::open_on(disk.clone(), options.clone()) else { continue };
        let mut model = Model::new();
        for call in SCRIPT {
            let mut target = model.clone();
            target.apply(call);
            if let Err(error) = run(&mut wal, call) {
                assert!(matches!(error, CallError::NoSpace), "fault {at}: {error:?}");
                failures += 1;
                let is_half_done = matches!(call, Call::Truncate { .. } | Call::Prune { .. });
                for image in crash_images(&disk.0.borrow(), Tear::Sectors, 64) {
                    let (mut wal, _) = Wal::open_on(SimDisk::from_image(&image), options.clone()).unwrap();
                    let found = contents(&mut wal, ByIndex::No).unwrap();
                    assert!(
                        found == model || is_half_done && found == target,
                        "fault {at}, {lands} % landed: {call:?} left {found:#?}, not {model:#?}"
                    );
                }
                break;
            }
            model = target;
        }
    }
    assert!(failures > 50, "the full disk is felt: {failures}");
}

/// The disk is full when the header of a new segment is written, but the header is written nevertheless. The old
/// segment continues. After a crash, the new one must not be used.
#[test]
fn failed_rotation_leaves_no_segment() {
    let options = options(CommitPolicy::StrictSync, None);
    let disk = SimDisk::default();
    let (mut wal, _) = Wal::open_on(disk.clone(), options.clone()).unwrap();
    let mut model = Model::new();
    let (first, second) = (Call::Append { seed: 1, len: 9 }, Call::Append { seed: 2, len: 9 });
    run(&mut wal, first).unwrap();
    model.apply(first);
    // Without states, a rotation creates the file, fills it with zeros and writes the header.
    let header = Fault { lands: 100, ..fault(FaultOn::Write, 2, io::ErrorKind::StorageFull) };
    disk.set_fault(Some(header));
    assert!(matches!(run(&mut wal, Call::Rotate), Err(CallError::NoSpace)));
    disk.set_fault(None);
    run(&mut wal, second).unwrap();
    model.apply(second);
    assert_eq!(wal.segment_count(), 1);
    let images = crash_images(&disk.0.borrow(), Tear::Sectors, 64);
    for image in images {
        let (mut wal, _) = Wal::open_on(SimDisk::from_image(&image), options.clone()).unwrap();
        assert_eq!(contents(&mut wal, ByIndex::Too).unwrap(), model);
    }
}

/// After a log was created, no crash removes one of its files.
#[test]
fn created_log_has_durable_directory_entries() {
    let disk = SimDisk::default();
    let (_wal, _) = Wal::open_on(disk.clone(), options(CommitPolicy::StrictSync, None)).unwrap();
    for image in crash_images(&disk.0.borrow(), Tear::Sectors, 64) {
        let names: Vec<&str> = image.keys().map(String::as_str).collect();
        assert_eq!(names, ["LOCK", "seg-00000000000000000001.wal", "wal.meta"]);
    }
}

/// Also under policies by which an append does not wait for a sync. Only written records stay in the log.
#[test]
fn append_that_a_failed_disk_refused_is_not_counted() {
    for commit in [CommitPolicy::NoSync, CommitPolicy::Interval(Duration::from_secs(3600))] {
        let disk = SimDisk::default();
        let (wal, _) = Wal::open_on(disk.clone(), options(commit, None).buffer_bytes(60)).unwrap();
        let state = |bytes| StateRecord { index: Index::new(1), aux: 0, payload: vec![7; bytes] };
        wal.append(b"written").unwrap();
        wal.put_state(1, &state(30)).unwrap();
        wal.put_state(1, &state(8)).unwrap();
        disk.set_fault(Some(fault(FaultOn::Write, 0, io::ErrorKind::Other)));
        assert!(matches!(wal.append(b"refused"), Err(AppendError::Poisoned(_))));
        assert_eq!(wal.last_index(), Some(Index::new(1)), "{commit:?}");
        assert_eq!(wal.state(1), Some(state(30)), "{commit:?}");
        assert_eq!(wal.read(Index::new(1)).unwrap().payload, b"written".as_slice());
        assert!(wal.reader(Index::new(1)).unwrap().next_entry().unwrap().is_some());
        assert!(matches!(wal.append(b"more"), Err(AppendError::Poisoned(_))));
    }
}

#[test]
fn followers_never_see_a_refused_record() {
    let disk = SimDisk::default();
    let (wal, _) = Wal::open_on(disk.clone(), options(CommitPolicy::StrictSync, None)).unwrap();
    wal.append(b"one").unwrap();
    let mut follower = wal.follow(Index::new(1));
    assert_eq!(follower.next_entry(&wal).unwrap().unwrap().payload, b"one");
    let ticket = wal.append_ticket(b"two").unwrap();
    wal.flush().unwrap();
    assert_eq!(follower.next_entry(&wal).unwrap(), None);
    disk.set_fault(Some(fault(FaultOn::Sync, 0, io::ErrorKind::Other)));
    assert!(ticket.wait().is_err());
    assert_eq!(wal.last_index(), Some(Index::new(1)));
    assert!(matches!(wal.read(Index::new(2)), Err(ReadError::NotWritten { .. })));
    assert!(matches!(follower.next_entry(&wal), Err(FollowError::Read(ReadError::Poisoned(_)))));
}
