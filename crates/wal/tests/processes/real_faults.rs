//! Failures of real files. A wrapper around the real driver and a full file system cause them.

use std::io;
use std::path::Path;

use samestep_test_support::{Mount, require};
use samestep_wal::{CommitPolicy, Disk, Op, OpenError, Options, StdDisk, Wal};

use crate::model::{ByIndex, Call, CallError, Model, contents, options, run};
use crate::support::hooked::Hooked;

const SCRIPT: [Call; 9] = [
    Call::Append { seed: 1, len: 5 },
    Call::State { slot: 1, seed: 2 },
    Call::Batch { seed: 3, lens: [20, 600, 7] },
    Call::Truncate { back: 1 },
    Call::Rotate,
    Call::Append { seed: 10, len: 3 },
    Call::Truncate { back: 2 },
    Call::Prune { front: 1 },
    Call::Append { seed: 11, len: 11 },
];

/// The real driver on `dir`. Of the operations that `counts` selects, number `at` fails with `kind`.
fn failing(dir: &Path, counts: fn(&Op) -> bool, kind: io::ErrorKind, at: usize) -> Hooked<StdDisk> {
    let mut count = 0;
    Hooked::wrap(StdDisk::new(dir), move |disk, op| {
        if counts(op) {
            count += 1;
            if count == at + 1 {
                return Err(kind.into());
            }
        }
        disk.perform(op)
    })
}

fn is_sync(op: &Op) -> bool {
    matches!(op, Op::SyncData { .. } | Op::SyncDir | Op::SyncParent)
}

fn is_write(op: &Op) -> bool {
    matches!(op, Op::WriteAt { .. } | Op::WriteZeros { .. } | Op::Create { .. })
}

pub(crate) fn strict() -> Options {
    options(CommitPolicy::StrictSync, Some(4))
}

/// Runs the script until a call fails. Returns the possible contents of the log: those after the acknowledged calls,
/// with or without the failed one.
fn run_script<D: Disk>(wal: &mut Wal<D>) -> (Vec<Model>, Option<CallError>) {
    let mut model = Model::new();
    for call in SCRIPT {
        let before = model.clone();
        model.apply(call);
        if let Err(error) = run(wal, call) {
            return (vec![before, model], Some(error));
        }
    }
    (vec![model], None)
}

fn reopen(dir: &Path, allowed: &[Model], what: &str) {
    let (mut wal, _) = Wal::open(dir, strict()).unwrap_or_else(|error| panic!("{what}: {error}"));
    let found = contents(&mut wal, ByIndex::Too).unwrap();
    assert!(allowed.contains(&found), "{what}: {found:#?}, not {allowed:#?}");
}

#[test]
fn every_sync_that_fails_on_real_files_poisons() {
    let _alone = crate::alone();
    for at in 0.. {
        let temp = tempfile::tempdir().unwrap();
        let dir = temp.path().join("log");
        let disk = failing(&dir, is_sync, io::ErrorKind::Other, at);
        let mut wal = match Wal::open_on(disk, strict()) {
            Ok((wal, _)) => wal,
            Err(OpenError::Disk(_)) => {
                reopen(&dir, &[Model::new()], &format!("sync {at}"));
                continue;
            }
            Err(error) => panic!("{error}"),
        };
        let (allowed, failure) = run_script(&mut wal);
        let Some(failure) = failure else {
            assert!(at > 20, "the script has syncs to fail");
            break;
        };
        assert!(matches!(failure, CallError::Poisoned), "sync {at}: {failure:?}");
        for call in SCRIPT {
            // Only calls that have nothing to do may succeed.
            let outcome = run(&mut wal, call);
            let has_nothing_to_do = matches!(call, Call::Truncate { .. } | Call::Prune { .. });
            assert!(outcome.is_err() || has_nothing_to_do, "sync {at}: {call:?} after a failed sync");
        }
        drop(wal);
        reopen(&dir, &allowed, &format!("sync {at}"));
    }
}

#[test]
fn every_write_that_finds_the_disk_full_can_be_repeated() {
    let _alone = crate::alone();
    let mut failures = 0;
    for at in 0.. {
        let temp = tempfile::tempdir().unwrap();
        let dir = temp.path().join("log");
        let kind = io::ErrorKind::StorageFull;
        let disk = failing(&dir, is_write, kind, at);
        let mut wal = match Wal::open_on(disk, strict()) {
            Ok((wal, _)) => wal,
            Err(OpenError::NoSpace(_)) => {
                reopen(&dir, &[Model::new()], &format!("write {at}"));
                continue;
            }
            Err(error) => panic!("write {at}: {error}"),
        };
        let mut model = Model::new();
        let mut has_failed = false;
        for call in SCRIPT {
            let mut target = model.clone();
            target.apply(call);
            // A truncation or prune that took effect before the error must not be repeated.
            while contents(&mut wal, ByIndex::No).unwrap() != target || call == Call::Rotate {
                match run(&mut wal, call) {
                    Ok(()) => break,
                    Err(CallError::NoSpace) => has_failed = true,
                    Err(CallError::Poisoned) => panic!("write {at}: {call:?} poisoned by a full disk"),
                }
            }
            model = target;
        }
        // The disk has space again, so the close succeeds, and the log has everything.
        let _closed = wal.close();
        reopen(&dir, &[model], &format!("write {at}"));
        failures += usize::from(has_failed);
        if !has_failed && at > 40 {
            break;
        }
    }
    assert!(failures > 10, "the full disk is felt: {failures}");
}

/// Fills a file system of 64 KiB, frees space and continues. The mount needs root.
#[test]
fn a_file_system_that_is_really_full_recovers() {
    let _alone = crate::alone();
    let dir = tempfile::tempdir().unwrap();
    let _mount = require!(Mount::new(&["-t", "tmpfs", "-o", "size=64k", "none"], dir.path()));
    fill_and_go_on(&dir.path().join("log"));
}

fn fill_and_go_on(dir: &Path) {
    let (mut wal, _) = Wal::open(dir, options(CommitPolicy::StrictSync, None)).unwrap();
    let mut model = Model::new();
    for _ in 0..3 {
        let mut fullness = 0;
        while fullness < 2 {
            let call = Call::Append { seed: 9, len: 600 };
            match run(&mut wal, call) {
                Ok(()) => model.apply(call),
                Err(CallError::NoSpace) => fullness += 1,
                Err(CallError::Poisoned) => panic!("poisoned by a full file system"),
            }
        }
        assert_eq!(contents(&mut wal, ByIndex::No).unwrap(), model);
        let call = Call::Prune { front: model.entries.len() as u64 - 3 };
        run(&mut wal, call).unwrap();
        model.apply(call);
    }
    drop(wal);
    let (mut wal, _) = Wal::open(dir, options(CommitPolicy::StrictSync, None)).unwrap();
    assert_eq!(contents(&mut wal, ByIndex::Too).unwrap(), model);
}
