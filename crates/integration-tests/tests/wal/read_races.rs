//! Changes the log during a read: after the read has located its entry and before it opens the file, or while entries
//! are written for the read.

use std::num::NonZeroUsize;
use std::ops::ControlFlow;
use std::sync::{Arc, Mutex};

use samestep_memory_providers::MemoryWorld;
use samestep_provider_traits::Providers;
use samestep_wal::{AsyncWal, CommitPolicy, FileName, FollowError, Index, Op, ReadError, Wal};

use crate::model::options;
use crate::support::hooked::Hooked;

type Race = Arc<Mutex<Option<Box<dyn FnOnce() + Send>>>>;

/// A disk, and a slot for a closure. The disk calls that closure once, before a segment is opened or written to.
fn racing_disk() -> (Hooked, Race) {
    let race = Race::default();
    let slot = Arc::clone(&race);
    let disk = Hooked::new(move |op| {
        if let Op::Open { file: FileName::Segment(_) } | Op::WriteAt { file: FileName::Segment(_), .. } = op {
            let race = slot.lock().unwrap().take();
            if let Some(race) = race {
                race();
            }
        }
        Ok(())
    });
    (disk, race)
}

/// The first remaining index, from the error of a read of pruned entries.
fn first_left(error: &ReadError) -> u64 {
    match error {
        ReadError::Pruned { first } => first.get(),
        other => panic!("a prune is no failure of the disk: {other}"),
    }
}

#[test]
fn reads_that_race_with_a_prune_return_pruned() {
    type Read = fn(&Wal<Hooked>) -> u64;
    let reads: [(&str, Read); 6] = [
        ("read", |wal| first_left(&wal.read(Index::new(2)).unwrap_err())),
        ("read of the newest", |wal| first_left(&wal.read(Index::new(6)).unwrap_err())),
        ("entries", |wal| first_left(&wal.entries(Index::new(1)..Index::new(4), 100).unwrap_err())),
        ("reader", |wal| first_left(&wal.reader(Index::new(0)).unwrap().next_entry().unwrap_err())),
        ("replay", |wal| {
            let threads = NonZeroUsize::new(1).unwrap();
            let replayed = wal.replay_parallel(Index::new(2), threads, |_| ControlFlow::<()>::Continue(()));
            first_left(&replayed.unwrap_err())
        }),
        ("follow", |wal| match wal.follow(Index::new(1)).next_entry(wal) {
            Err(FollowError::Pruned { first }) => first.get(),
            other => panic!("{other:?}"),
        }),
    ];
    for (name, read) in reads {
        let (disk, race) = racing_disk();
        let (wal, _) = Wal::open_on(disk, options(CommitPolicy::StrictSync, Some(2))).unwrap();
        for number in 1..=6_u8 {
            wal.append(&[number]).unwrap();
        }
        let pruning = wal.clone();
        *race.lock().unwrap() = Some(Box::new(move || {
            pruning.rotate().unwrap();
            pruning.prune_through(Index::new(6)).unwrap();
        }));
        assert_eq!(read(&wal), 7, "{name}");
        wal.append(b"7").unwrap();
        assert_eq!(wal.read(Index::new(7)).unwrap().payload, b"7".as_slice(), "{name}: the log still works");
    }
}

/// Another thread appends the second entry while the first one is written for the read.
#[test]
fn a_range_is_returned_whole_or_refused() {
    let (disk, race) = racing_disk();
    let (wal, _) = Wal::open_on(disk, options(CommitPolicy::NoSync, None)).unwrap();
    wal.append(b"1").unwrap();
    let appending = wal.clone();
    *race.lock().unwrap() = Some(Box::new(move || {
        appending.append(b"2").unwrap();
    }));
    let range = Index::new(1)..Index::new(3);
    let error = wal.entries(range.clone(), 100).unwrap_err();
    assert!(matches!(error, ReadError::NotWritten { next } if next == Index::new(2)), "{error}");
    assert_eq!(wal.entries(range, 100).unwrap().len(), 2);
}

#[test]
fn async_reader_that_races_with_a_prune_returns_pruned() {
    MemoryWorld::new(1).block_on(|providers| async move {
        let options = options(CommitPolicy::StrictSync, Some(2));
        let (mut wal, _) = AsyncWal::open(providers.storage().clone(), "log", options).await.unwrap();
        for number in 1..=6_u8 {
            wal.append(&[number]).await.unwrap();
        }
        let mut reader = wal.reader(Index::new(1)).await.unwrap();
        wal.prune_through(Index::new(4)).await.unwrap();
        assert_eq!(first_left(&reader.next_entry().await.unwrap_err()), 5);
    });
}
