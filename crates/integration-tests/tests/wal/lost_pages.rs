//! Reopens the log after a failed sync, before the power is cut.
//!
//! The page cache then shows bytes that are not on the disk, and later syncs do not write them. Opening must write
//! again all data that it relies on.

use std::io;

use samestep_test_support::sizes;
use samestep_wal::{CommitPolicy, OpenError, Options, TailModel, Wal};

use crate::faults::{empty_disk, fault, run_to_failure};
use crate::model::{ByIndex, Call, Model, contents, options, run};
use crate::support::disk::{Fault, FaultOn, Image, SimDisk, Tear, crash_images};

/// The calls on the reopened log.
const MORE: [Call; 5] = [
    Call::Append { seed: 21, len: 5 },
    Call::State { slot: 2, seed: 22 },
    Call::Prune { front: 2 },
    Call::Rotate,
    Call::Append { seed: 23, len: 30 },
];

/// Options with which the header, the head and `wal.meta` are at risk in turn.
fn variants() -> [Options; 3] {
    let mut evidence = options(CommitPolicy::StrictSync, Some(2));
    evidence.tail = TailModel::Evidence;
    [options(CommitPolicy::StrictSync, Some(4)), options(CommitPolicy::StrictSync, None), evidence]
}

/// Opens the log on `disk` after its process died.
fn reopen(disk: &SimDisk, options: &Options) -> Result<Wal<SimDisk>, OpenError> {
    disk.unlock();
    Wal::open_on(disk.clone(), options.clone()).map(|(wal, _)| wal)
}

fn opened_after_a_power_cut(image: &Image, options: &Options, when: &str) -> Model {
    let opened = Wal::open_on(SimDisk::from_image(image), options.clone());
    let (mut wal, _) = opened.unwrap_or_else(|error| panic!("{when}: {error}"));
    contents(&mut wal, ByIndex::No).unwrap()
}

/// For a sample of the script's syncs, or each in the long mode, makes it fail, and calls `with` with the disk and the
/// contents that a recovery may find. The unsynced bytes are lost, either completely or for the smaller part.
fn after_each_failed_sync(options: &Options, mut with: impl FnMut(SimDisk, Vec<Model>, usize)) {
    for lands in [0, 60] {
        for at in (0..).step_by(sizes(11, 3, 1)) {
            let disk = empty_disk(Fault { lands, ..fault(FaultOn::Sync, at, io::ErrorKind::Other) });
            let (allowed, failed) = run_to_failure(&disk, options);
            disk.set_fault(None);
            if !failed {
                assert!(at > 20, "the script has syncs to fail");
                break;
            }
            with(disk, allowed, at);
        }
    }
}

/// After a power cut, all calls that the reopened log acknowledged are there, and everything that it returned before.
#[test]
fn log_reopened_after_a_failed_fsync_is_durable() {
    for options in variants() {
        after_each_failed_sync(&options, |disk, allowed, at| {
            let mut wal = reopen(&disk, &options).unwrap();
            let mut model = contents(&mut wal, ByIndex::Too).unwrap();
            assert!(allowed.contains(&model), "sync {at}: {model:#?} {allowed:#?}");
            for (number, call) in MORE.into_iter().enumerate() {
                for image in crash_images(&disk.0.borrow(), Tear::Sectors, 8) {
                    let when = format!("sync {at}, before call {number}");
                    assert_eq!(opened_after_a_power_cut(&image, &options, &when), model, "{when}");
                }
                run(&mut wal, call).unwrap();
                model.apply(call);
            }
            wal.close().unwrap();
            for image in crash_images(&disk.0.borrow(), Tear::Sectors, 8) {
                assert_eq!(opened_after_a_power_cut(&image, &options, "closed"), model, "sync {at}");
            }
        });
    }
}

/// A sync of the reopening fails, too, and the log is opened a third time.
#[test]
fn failed_recovery_can_be_retried() {
    for options in variants() {
        after_each_failed_sync(&options, |disk, allowed, at| {
            for again in 0..40 {
                let disk = disk.fork();
                let second = fault(FaultOn::Sync, again, io::ErrorKind::Other);
                disk.set_fault(Some(Fault { lands: 0, ..second }));
                let failed = reopen(&disk, &options).is_err();
                disk.set_fault(None);
                let when = format!("syncs {at} and {again}");
                for image in crash_images(&disk.0.borrow(), Tear::Sectors, 8) {
                    let found = opened_after_a_power_cut(&image, &options, &when);
                    assert!(allowed.contains(&found), "{when}: {found:#?} {allowed:#?}");
                }
                let mut wal = reopen(&disk, &options).unwrap();
                let mut model = contents(&mut wal, ByIndex::Too).unwrap();
                assert!(allowed.contains(&model), "{when}: {model:#?} {allowed:#?}");
                run(&mut wal, MORE[0]).unwrap();
                model.apply(MORE[0]);
                for image in crash_images(&disk.0.borrow(), Tear::Sectors, 8) {
                    assert_eq!(opened_after_a_power_cut(&image, &options, &when), model, "{when}");
                }
                if !failed {
                    assert!(again > 2, "recovery has syncs to fail");
                    return;
                }
            }
        });
    }
}

/// Cuts the power after each operation of the reopening.
#[test]
fn a_power_cut_while_the_log_is_reopened_loses_nothing() {
    for options in variants() {
        for tear in [Tear::Sectors, Tear::Bytes] {
            if tear == Tear::Bytes && options.tail == TailModel::Sector {
                continue;
            }
            after_each_failed_sync(&options, |disk, allowed, at| {
                let replayed = disk.fork();
                replayed.unlock();
                disk.take_trace();
                drop(reopen(&disk, &options).unwrap());
                for (number, mut op) in disk.take_trace().into_iter().enumerate() {
                    let _outcome = replayed.apply(&mut op);
                    for image in crash_images(&replayed.0.borrow(), tear, 24) {
                        let when = format!("sync {at}, {} is operation {number}", op.name());
                        let found = opened_after_a_power_cut(&image, &options, &when);
                        assert!(allowed.contains(&found), "{when}: {found:#?} {allowed:#?}");
                    }
                }
            });
        }
    }
}
