//! Snapshot marks: when they are kept, and when they are removed.

use samestep_wal::verify::{Depth, Verify};
use samestep_wal::{
    CommitPolicy, Disk, FollowError, Index, RestartError, SnapshotError, SnapshotMark, StateRecord,
    TailModel, Wal,
};

use crate::crash::{Api, sweep};
use crate::model::options;
use crate::support::disk::{Image, SimDisk, Tear};

fn index(number: u64) -> Index {
    Index::new(number)
}

/// A log of six entries in three segments.
fn six() -> (SimDisk, Wal<SimDisk>) {
    six_in(Some(2))
}

fn six_in(every: Option<u32>) -> (SimDisk, Wal<SimDisk>) {
    let disk = SimDisk::from_image(&Image::new());
    let (wal, _) = Wal::open_on(disk.clone(), options(CommitPolicy::StrictSync, every)).unwrap();
    for number in 1..=6_u8 {
        wal.append(&[number]).unwrap();
    }
    (disk, wal)
}

fn marked(wal: &Wal<SimDisk>) -> Option<(u64, u64, Vec<u8>)> {
    wal.snapshot().map(|mark| (mark.index.get(), mark.aux, mark.payload))
}

fn reopened(wal: Wal<SimDisk>, disk: &SimDisk, ends: Ends) -> Wal<SimDisk> {
    match ends {
        Ends::Closed => wal.close().unwrap(),
        Ends::Crashed => disk.kill(wal),
    }
    Wal::open_on(disk.clone(), options(CommitPolicy::StrictSync, Some(2))).unwrap().0
}

#[derive(Clone, Copy, Debug)]
enum Ends {
    Closed,
    Crashed,
}

#[test]
fn last_mark_survives_rotation_prune_and_reopen() {
    for ends in [Ends::Closed, Ends::Crashed] {
        let (disk, wal) = six();
        assert_eq!(wal.snapshot(), None);
        wal.mark_snapshot(index(2), 7, b"old").unwrap();
        wal.mark_snapshot(index(4), 8, b"four").unwrap();
        wal.prune_through(index(4)).unwrap();
        for number in 7..=12_u8 {
            wal.append(&[number]).unwrap();
        }
        assert_eq!(marked(&wal), Some((4, 8, b"four".to_vec())));
        let wal = reopened(wal, &disk, ends);
        assert_eq!(marked(&wal), Some((4, 8, b"four".to_vec())), "{ends:?}");
        wal.rotate().unwrap();
        wal.append("13").unwrap();
        wal.prune_through(index(13)).unwrap();
        let wal = reopened(wal, &disk, ends);
        assert_eq!(marked(&wal), Some((4, 8, b"four".to_vec())), "{ends:?}, with every older segment gone");
        assert_eq!(wal.segment_count(), 1);
    }
}

#[test]
fn only_an_entry_in_the_log_can_be_marked() {
    let (_, wal) = six();
    wal.mark_snapshot(index(3), 0, b"").unwrap();
    wal.prune_through(index(2)).unwrap();
    for number in [0, 2, 7, u64::MAX] {
        let error = wal.mark_snapshot(index(number), 0, b"x").unwrap_err();
        let SnapshotError::NotInLog { index: found, first, next } = error else { panic!("{error}") };
        assert_eq!((found.get(), first.get(), next.get()), (number, 3, 7));
    }
    let error = wal.mark_snapshot(index(5), 0, &vec![0; (64 << 10) + 1]).unwrap_err();
    assert!(matches!(error, SnapshotError::TooLarge { bytes: 65_537, bytes_max: 65_536 }), "{error}");
    assert_eq!(marked(&wal), Some((3, 0, vec![])), "the mark that was there stays");
}

/// Truncates within the newest segment and below it, and reopens the log after a close and after a crash.
#[test]
fn truncation_that_reaches_a_mark_removes_it() {
    for ends in [Ends::Closed, Ends::Crashed] {
        for (mark, from, stays) in [(6, 6, false), (5, 6, true), (4, 3, false), (3, 4, true), (6, 1, false)] {
            for every in [None, Some(2)] {
                let (disk, wal) = six_in(every);
                wal.mark_snapshot(index(mark), 1, b"m").unwrap();
                wal.truncate_suffix(index(from)).unwrap();
                let expected =
                    stays.then(|| SnapshotMark { index: index(mark), aux: 1, payload: b"m".to_vec() });
                assert_eq!(wal.snapshot(), expected, "{mark} from {from}");
                // New entries at the same indices belong to another history, and do not restore the mark.
                for number in from..=7 {
                    wal.append(&number.to_le_bytes()).unwrap();
                }
                let wal = reopened(wal, &disk, ends);
                assert_eq!(wal.snapshot(), expected, "{mark} from {from}, {ends:?}, {every:?}");
            }
        }
    }
}

mod crashes {
    use crate::model::Call;

    use super::*;

    const SCRIPT: [Call; 9] = [
        Call::Append { seed: 1, len: 5 },
        Call::Batch { seed: 3, lens: [20, 30, 7] },
        Call::Mark { back: 2, seed: 40 },
        Call::Prune { front: 2 },
        Call::Append { seed: 9, len: 40 },
        Call::Mark { back: 0, seed: 41 },
        Call::Truncate { back: 1 },
        Call::Mark { back: 0, seed: 42 },
        Call::Append { seed: 11, len: 11 },
    ];

    #[test]
    fn marks_survive_every_torn_sector() {
        for (images_min, every) in [(50, None), (500, Some(2))] {
            sweep(
                images_min,
                Api::Blocking,
                CommitPolicy::StrictSync,
                every,
                TailModel::Sector,
                Tear::Sectors,
                &SCRIPT,
            );
        }
    }

    #[test]
    fn unsynced_marks_survive_every_torn_byte() {
        let mut calls = SCRIPT.to_vec();
        calls.insert(4, Call::Sync);
        sweep(1_000, Api::Async, CommitPolicy::NoSync, Some(4), TailModel::Evidence, Tear::Bytes, &calls);
    }
}

/// A lagging replica installs a snapshot of entries that its log never had.
#[test]
fn log_restarts_after_a_snapshot() {
    for ends in [Ends::Closed, Ends::Crashed] {
        let (disk, wal) = six();
        let state = StateRecord { index: index(1000), aux: 7, payload: b"term 7".to_vec() };
        wal.put_state(1, &state).unwrap();
        let mut follower = wal.follow(index(2));
        wal.restart_at(index(1001)).unwrap();
        assert_eq!((wal.first_index(), wal.next_index(), wal.segment_count()), (None, index(1001), 1));
        assert!(
            matches!(follower.next_entry(&wal), Err(FollowError::Pruned { first }) if first == index(1001))
        );
        let wal = reopened(wal, &disk, ends);
        assert_eq!((wal.state(1), wal.next_index()), (Some(state), index(1001)));
        assert_eq!(wal.append(b"a").unwrap(), index(1001));
        assert!(
            matches!(wal.restart_at(index(6)), Err(RestartError::Pruned { first }) if first == index(1001))
        );
        assert!(matches!(wal.restart_at(index(u64::MAX)), Err(RestartError::OutOfRange { .. })));
        wal.append(b"b").unwrap();
        // A restart within the log also removes the entries after the index.
        wal.restart_at(index(1002)).unwrap();
        assert_eq!((wal.first_index(), wal.next_index()), (None, index(1002)));
        wal.append(b"c").unwrap();
        wal.close().unwrap();
        let mut verify = Verify::new(Depth::Frames, TailModel::Sector);
        let mut reader = disk.reader();
        while let Some(mut op) = verify.poll_op() {
            let outcome = reader.perform(&mut op);
            verify.handle_completion(op, outcome).unwrap();
        }
        assert!(verify.poll_finding().is_none());
    }
}

/// Nothing was pruned, so the log begins at the same index as before.
#[test]
fn a_restart_at_the_first_index_removes_all_files() {
    for ends in [Ends::Closed, Ends::Crashed] {
        let (disk, wal) = six();
        wal.restart_at(index(1)).unwrap();
        assert_eq!((wal.first_index(), wal.next_index(), wal.segment_count()), (None, index(1), 1));
        let wal = reopened(wal, &disk, ends);
        assert_eq!(wal.append(b"a").unwrap(), index(1));
        wal.close().unwrap();
        assert_eq!(disk.image().keys().filter(|name| name.starts_with("seg-")).count(), 1);
    }
}
