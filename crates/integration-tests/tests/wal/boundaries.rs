//! The ends of a log: readers at the pruned one, and tickets and rotations at the truncated one.

use std::io;

use samestep_memory_providers::{MemoryDisk, MemoryWorld};
use samestep_provider_traits::Providers;
use samestep_wal::{AsyncWal, CommitPolicy, Error, Index, ReadError, ReplaySource, SyncError, Wal};

use crate::support::disk::{SimDisk, Tear, crash_images};
use crate::support::small;

#[test]
fn a_reader_reports_the_pruned_boundary_also_after_reopening() {
    for first in [0, 1, 100] {
        let (disk, options) = (SimDisk::default(), small().first_index(Index::new(first)));
        let (wal, _) = Wal::open_on(disk.clone(), options.clone()).unwrap();
        let boundary = |wal: &Wal<SimDisk>| {
            // A replay usually takes the source by reference.
            let mut reader = wal.reader(Index::new(0)).unwrap();
            ReplaySource::pruned_through(&&mut reader).map(Index::get)
        };
        wal.append_batch(&["a".into(), "b".into()]).unwrap();
        wal.rotate().unwrap();
        assert_eq!(boundary(&wal), None);
        wal.prune_through(Index::new(first)).unwrap();
        assert_eq!(boundary(&wal), Some(first));
        wal.restart_at(Index::new(500)).unwrap();
        wal.close().unwrap();
        assert_eq!(boundary(&Wal::open_on(disk, options).unwrap().0), Some(499));
    }
}

#[test]
fn an_exact_reader_refuses_a_gap_at_either_end() {
    let (wal, _) = Wal::open_on(SimDisk::default(), small()).unwrap();
    wal.append_batch(&["a".into(), "b".into(), "c".into()]).unwrap();
    wal.prune_through(Index::new(2)).unwrap();
    let start = |from| Ok(wal.reader_exact(Index::new(from))?.next_entry()?.map(|entry| entry.index.get()));
    assert!(matches!(start(2), Err(ReadError::Pruned { first }) if first.get() == 3));
    assert!(matches!((start(3), start(4)), (Ok(Some(3)), Ok(None))));
    assert!(matches!(start(5), Err(ReadError::NotWritten { next }) if next.get() == 4));
}

#[test]
fn the_ticket_of_a_truncated_record_fails() {
    type Step = fn(&Wal<SimDisk>);
    let befores: [Step; 3] = [|_| (), |wal| wal.sync().unwrap(), |wal| wal.rotate().unwrap()];
    let cuts: [Step; 2] =
        [|wal| wal.truncate_suffix(Index::new(3)).unwrap(), |wal| wal.restart_at(Index::new(3)).unwrap()];
    for commit in [CommitPolicy::StrictSync, CommitPolicy::NoSync] {
        for (before, cut) in befores.into_iter().flat_map(|before| cuts.map(|cut| (before, cut))) {
            let (wal, _) = Wal::open_on(SimDisk::default(), small().commit(commit)).unwrap();
            let kept = wal.append_ticket(b"1").unwrap();
            let cut_in_half = wal.append_batch_ticket(&["2".into(), "3".into()]).unwrap();
            let removed = wal.append_ticket(b"4").unwrap();
            before(&wal);
            cut(&wal);
            let later = wal.append_batch_ticket(&["3".into(), "4".into()]).unwrap();
            assert!(removed.try_outcome().is_some_and(|outcome| outcome.is_err()));
            assert_eq!((later.wait().unwrap().get(), kept.wait().unwrap().get()), (3, 1));
            for ticket in [cut_in_half, removed] {
                assert!(matches!(ticket.wait(), Err(SyncError::Truncated { from }) if from.get() == 3));
            }
        }
    }
}

#[test]
fn an_old_ticket_outlives_many_truncations() {
    let options = small().commit(CommitPolicy::NoSync).segment_bytes(8 << 20);
    let (wal, _) = Wal::open_on(SimDisk::default(), options).unwrap();
    let ticket = wal.append_ticket(b"old").unwrap();
    for _ in 0..30_000 {
        wal.truncate_suffix(wal.append(b"").unwrap()).unwrap();
    }
    assert_eq!(ticket.wait().unwrap(), Index::new(1));
}

#[test]
fn a_rotation_makes_a_truncation_durable_that_emptied_the_segment() {
    let (disk, options) = (SimDisk::default(), small().commit(CommitPolicy::NoSync));
    let open = |disk| Wal::open_on(disk, options.clone()).unwrap().0;
    let wal = open(disk.clone());
    wal.append(b"truncated").unwrap();
    wal.close().unwrap();
    let wal = open(disk.clone());
    wal.truncate_suffix(Index::new(1)).unwrap();
    wal.rotate().unwrap();
    for image in crash_images(&disk.0.borrow(), Tear::Sectors, 9) {
        assert_eq!(open(SimDisk::from_image(&image)).last_index(), None);
    }
}

/// The last change of a prune is the sync of the directory.
#[test]
fn a_directory_without_fsync_is_accepted() {
    let prune = |fault: Option<(u64, io::ErrorKind)>| {
        let disk = MemoryDisk::new();
        MemoryWorld::with_disk(1, disk.clone()).block_on(|providers| async move {
            let (mut wal, _) = AsyncWal::open(providers.storage().clone(), "log", small()).await?;
            let index = wal.append(b"pruned").await?;
            wal.rotate().await?;
            let before = disk.change_count();
            fault.inspect(|&(after, kind)| disk.fail_after(after, kind));
            wal.prune_through(index).await?;
            Ok::<_, Error>(disk.change_count() - before)
        })
    };
    let last = prune(None).unwrap() - 1;
    prune(Some((last, io::ErrorKind::InvalidInput))).unwrap();
    prune(Some((last, io::ErrorKind::ReadOnlyFilesystem))).unwrap();
    let error = prune(Some((last, io::ErrorKind::Other))).unwrap_err();
    assert!(error.is_poisoned() && !error.is_no_space());
    assert_eq!(std::error::Error::source(&error).unwrap().to_string(), "cannot sync directory");
}
