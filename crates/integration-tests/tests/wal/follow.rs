//! Following the end of a log.

use std::io;

use samestep_memory_providers::MemoryWorld;
use samestep_provider_traits::Providers;
use samestep_wal::{
    AsyncWal, CommitPolicy, FileName, FollowError, Follower, Index, Op, SegmentId, TruncateError, Wal,
};

use crate::faults::fault;
use crate::model::options;
use crate::support::disk::{FaultOn, Image, SimDisk};

fn index(number: u64) -> Index {
    Index::new(number)
}

fn open(commit: CommitPolicy, every: Option<u32>) -> Wal<SimDisk> {
    Wal::open_on(SimDisk::from_image(&Image::new()), options(commit, every)).unwrap().0
}

/// The payloads of all available entries. An error ends the list.
fn drain(follower: &mut Follower<SimDisk>, wal: &Wal<SimDisk>) -> String {
    let mut seen = Vec::new();
    loop {
        match follower.next_entry(wal) {
            Ok(Some(entry)) => {
                seen.push(format!("{}:{}", entry.index, String::from_utf8_lossy(entry.payload)));
            }
            Ok(None) => return seen.join(" "),
            Err(error) => {
                seen.push(error.to_string());
                return seen.join(" ");
            }
        }
    }
}

#[test]
fn a_follower_continues_as_the_log_grows_and_rotates() {
    for every in [None, Some(1), Some(3)] {
        let wal = open(CommitPolicy::StrictSync, every);
        let mut follower = wal.follow(index(1));
        let mut late = wal.follow(index(9));
        assert_eq!(drain(&mut follower, &wal), "");
        for round in 1..=20_u64 {
            wal.append(format!("r{round}").as_str()).unwrap();
            if round.is_multiple_of(4) {
                wal.rotate().unwrap();
            }
            if round.is_multiple_of(5) {
                let state = samestep_wal::StateRecord { index: index(1), aux: 0, payload: vec![1] };
                wal.put_state(1, &state).unwrap();
            }
            assert_eq!(drain(&mut follower, &wal), format!("{round}:r{round}"), "every {every:?}");
            let expected = if round < 9 { String::new() } else { format!("{round}:r{round}") };
            assert_eq!(drain(&mut late, &wal), expected);
        }
        let mut all = wal.follow(index(0));
        assert_eq!(drain(&mut all, &wal).split(' ').count(), 20);
        assert_eq!(all.next_index(), index(21));
    }
}

/// A record in the process's buffer is returned after it is written to the file.
#[test]
fn follower_sees_written_entries() {
    let wal = open(CommitPolicy::NoSync, None);
    let mut follower = wal.follow(index(1));
    wal.append("a").unwrap();
    assert_eq!(drain(&mut follower, &wal), "");
    wal.flush().unwrap();
    assert_eq!(drain(&mut follower, &wal), "1:a");
    wal.append("b").unwrap();
    wal.append("c").unwrap();
    wal.truncate_suffix(index(3)).unwrap();
    assert_eq!(drain(&mut follower, &wal), "");
    wal.append("d").unwrap();
    wal.sync().unwrap();
    assert_eq!(drain(&mut follower, &wal), "2:b 3:d");
    // A staged truncation hides entries that are still in the file.
    wal.truncate_suffix(index(3)).unwrap();
    let mut second = wal.follow(index(1));
    assert_eq!(drain(&mut second, &wal), "1:a 2:b");
    assert_eq!(
        drain(&mut follower, &wal),
        "entries from 3 on were truncated after the follower returned them: undo their effects"
    );
}

/// The follower has passed the end of the file when a removed entry is written, together with its truncation.
#[test]
fn a_follower_skips_entries_that_are_written_after_their_truncation() {
    let wal = open(CommitPolicy::NoSync, None);
    wal.append("a").unwrap();
    wal.append("b").unwrap();
    wal.flush().unwrap();
    wal.append("removed").unwrap();
    wal.truncate_suffix(index(3)).unwrap();
    let mut follower = wal.follow(index(1));
    assert_eq!(drain(&mut follower, &wal), "1:a 2:b");
    wal.append("c").unwrap();
    wal.flush().unwrap();
    assert_eq!(drain(&mut follower, &wal), "3:c");
}

/// A full disk refuses the truncation of entries that the follower has not returned yet.
#[test]
fn a_follower_returns_entries_whose_truncation_failed() {
    let disk = SimDisk::from_image(&Image::new());
    let (wal, _) = Wal::open_on(disk.clone(), options(CommitPolicy::StrictSync, None)).unwrap();
    for letter in ["a", "b", "c"] {
        wal.append(letter).unwrap();
    }
    let mut follower = wal.follow(index(1));
    assert_eq!(follower.next_entry(&wal).unwrap().unwrap().payload, b"a");
    disk.set_fault(Some(fault(FaultOn::Write, 0, io::ErrorKind::StorageFull)));
    assert!(matches!(wal.truncate_suffix(index(2)), Err(TruncateError::NoSpace(_))));
    assert_eq!(wal.next_index(), index(4));
    assert_eq!(drain(&mut follower, &wal), "2:b 3:c");
}

/// Truncates within the newest segment and below it. The follower reports this once, and then returns the new entries.
#[test]
fn follower_reports_truncation_of_returned_entries() {
    for every in [None, Some(2)] {
        let wal = open(CommitPolicy::StrictSync, every);
        for letter in ["a", "b", "c", "d", "e"] {
            wal.append(letter).unwrap();
        }
        let mut follower = wal.follow(index(2));
        let mut behind = wal.follow(index(1));
        assert_eq!(behind.next_entry(&wal).unwrap().unwrap().payload, b"a");
        assert_eq!(drain(&mut follower, &wal), "2:b 3:c 4:d 5:e");
        wal.truncate_suffix(index(4)).unwrap();
        wal.append("D").unwrap();
        wal.append("E").unwrap();
        wal.append("F").unwrap();
        assert_eq!(
            drain(&mut follower, &wal),
            "entries from 4 on were truncated after the follower returned them: undo their effects",
            "{every:?}"
        );
        assert_eq!(drain(&mut follower, &wal), "4:D 5:E 6:F");
        // After two truncations, the lower index is reported. Entries that were not returned yet are simply replaced.
        wal.truncate_suffix(index(3)).unwrap();
        wal.append("x").unwrap();
        wal.append("y").unwrap();
        wal.truncate_suffix(index(4)).unwrap();
        wal.append("z").unwrap();
        assert_eq!(
            drain(&mut follower, &wal),
            "entries from 3 on were truncated after the follower returned them: undo their effects"
        );
        assert_eq!(drain(&mut follower, &wal), "3:x 4:z");
        assert_eq!(drain(&mut behind, &wal), "2:b 3:x 4:z");
    }
}

/// The truncation starts a new segment. If the old one stayed open, its space would not be freed after a prune.
#[test]
fn a_follower_closes_a_truncated_segment() {
    let disk = SimDisk::from_image(&Image::new());
    let (wal, _) = Wal::open_on(disk.clone(), options(CommitPolicy::StrictSync, None)).unwrap();
    wal.append("a").unwrap();
    wal.append("b").unwrap();
    let mut follower = wal.follow(index(1));
    assert_eq!(drain(&mut follower, &wal), "1:a 2:b");
    wal.rotate().unwrap();
    wal.truncate_suffix(index(2)).unwrap();
    wal.append("B").unwrap();
    assert!(matches!(follower.next_entry(&wal), Err(FollowError::Truncated { from }) if from == index(2)));
    disk.take_trace();
    assert_eq!(drain(&mut follower, &wal), "2:B");
    let file = FileName::Segment(SegmentId::FIRST);
    assert!(disk.take_trace().contains(&Op::Close { file }));
}

#[test]
fn follower_overtaken_by_a_prune_returns_pruned() {
    let wal = open(CommitPolicy::StrictSync, Some(2));
    for letter in ["a", "b", "c", "d", "e"] {
        wal.append(letter).unwrap();
    }
    let mut follower = wal.follow(index(1));
    let mut ahead = wal.follow(index(4));
    follower.next_entry(&wal).unwrap().unwrap();
    wal.prune_through(index(3)).unwrap();
    for _ in 0..2 {
        let error = follower.next_entry(&wal).unwrap_err();
        assert!(matches!(error, FollowError::Pruned { first } if first == index(4)), "{error}");
    }
    assert_eq!(drain(&mut ahead, &wal), "4:d 5:e");
    let mut again = wal.follow(index(0));
    assert_eq!(drain(&mut again, &wal), "4:d 5:e");
}

#[test]
fn async_wal_supports_followers_ranges_and_snapshot_marks() {
    MemoryWorld::new(7).block_on(|world| async move {
        let options = options(CommitPolicy::StrictSync, Some(2));
        let (mut wal, _) = AsyncWal::open(world.storage().clone(), "log", options).await.unwrap();
        let mut follower = wal.follow(index(1));
        assert!(follower.next_entry(&wal).await.unwrap().is_none());
        for letter in ["a", "b", "c"] {
            wal.append(letter).await.unwrap();
            let entry = follower.next_entry_owned(&wal).await.unwrap().unwrap();
            assert_eq!(entry.payload, letter);
        }
        wal.truncate_suffix(index(2)).await.unwrap();
        let error = follower.next_entry(&wal).await.unwrap_err();
        assert!(matches!(error, FollowError::Truncated { from } if from == index(2)), "{error}");
        wal.append("B").await.unwrap();
        assert_eq!(follower.next_entry(&wal).await.unwrap().unwrap().payload, b"B");
        let found = wal.entries(index(1)..index(3), u64::MAX).await.unwrap();
        let found: Vec<&[u8]> = found.iter().map(|entry| &entry.payload[..]).collect();
        assert_eq!(found, [b"a", b"B"]);
        wal.mark_snapshot(index(2), 5, b"here").await.unwrap();
        assert_eq!(wal.snapshot().unwrap().payload, b"here");
        let mut reader = wal.reader(index(1)).await.unwrap();
        assert_eq!(reader.next_entry_owned().await.unwrap().unwrap().payload, "a");
        wal.close().await.unwrap();
    });
}
