//! Full disks, and systems without free descriptors. Pruning works without free space, and nothing is lost.

use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use samestep_memory_providers::{MemoryDisk, MemoryWorld};
use samestep_provider_traits::Providers;
use samestep_wal::{
    AppendError, AsyncWal, CommitPolicy, Disk, FileName, Index, Op, OpenOutcome, Options, PruneError,
    SegmentId, SyncError, TailModel, Wal,
};

use crate::model::{ByIndex, contents};
use crate::support::disk::{SimDisk, Tear, crash_images};
use crate::support::hooked::Hooked;
use crate::support::small;

/// A disk with a limited number of blocks. Written blocks count, and holes do not.
#[derive(Clone, Debug)]
struct SmallDisk {
    disk: SimDisk,
    blocks: Arc<Mutex<BTreeSet<(FileName, u64)>>>,
    blocks_max: usize,
}

impl SmallDisk {
    fn new(blocks_max: usize) -> Self {
        Self { disk: SimDisk::default(), blocks: Arc::default(), blocks_max }
    }

    /// A write uses the free blocks. If there are too few, it writes that much and fails.
    fn take(&self, file: FileName, offset: u64, len: u64) -> u64 {
        let mut blocks = self.blocks.lock().unwrap();
        for block in offset / BLOCK..(offset + len).div_ceil(BLOCK) {
            if blocks.len() >= self.blocks_max && !blocks.contains(&(file, block)) {
                return (block * BLOCK).saturating_sub(offset);
            }
            blocks.insert((file, block));
        }
        len
    }

    /// A handle on which to open a log.
    fn handle(&self) -> Hooked {
        let small = self.clone();
        Hooked::wrap(self.disk.clone(), move |disk, op| small.perform(disk, op))
    }

    fn perform(&self, disk: &mut SimDisk, op: &mut Op) -> io::Result<u64> {
        let full = || Err(io::ErrorKind::StorageFull.into());
        match op {
            Op::WriteAt { file, offset, buf } => {
                let written = usize::try_from(self.take(*file, *offset, buf.len() as u64)).unwrap();
                if written < buf.len() {
                    let part = buf[..written].to_vec();
                    disk.perform(&mut Op::WriteAt { file: *file, offset: *offset, buf: part })?;
                    return full();
                }
            }
            Op::WriteZeros { file, len, may_be_hole: false } if self.take(*file, 0, *len) < *len => {
                return full();
            }
            Op::SetLen { file, len } => {
                let end = len.div_ceil(BLOCK);
                self.blocks.lock().unwrap().retain(|(of, block)| of != file || *block < end);
            }
            Op::Create { file } | Op::Remove { file } => {
                self.blocks.lock().unwrap().retain(|(of, _)| of != file);
            }
            _ => {}
        }
        disk.perform(op)
    }
}

const BLOCK: u64 = 4096;

fn policies() -> impl Iterator<Item = Options> {
    let policies = [
        CommitPolicy::StrictSync,
        CommitPolicy::Group { max_bytes: 4000 },
        CommitPolicy::NoSync,
        CommitPolicy::Interval(Duration::from_millis(1)),
    ];
    policies.into_iter().flat_map(|commit| {
        [0, 2000, 1 << 20]
            .map(|buffer_bytes| small().segment_bytes(32 << 10).commit(commit).buffer_bytes(buffer_bytes))
    })
}

fn fill(wal: &Wal<Hooked>) {
    loop {
        match wal.append(&[7; 700]) {
            Ok(_) => {}
            Err(AppendError::NoSpace(_)) => return,
            Err(error) => panic!("{error}"),
        }
    }
}

/// Prunes the older half and appends. Both must succeed at once.
fn free_and_go_on(wal: &Wal<Hooked>, what: &str) {
    let (first, next) = (wal.first_index().unwrap(), wal.next_index());
    let half = Index::new(first.get().midpoint(next.get()));
    wal.prune_through(half).unwrap_or_else(|error| panic!("{what}: {error}"));
    assert_eq!(wal.first_index(), half.next(), "{what}");
    assert_eq!(wal.next_index(), next, "{what}: nothing else is gone");
    wal.append(&[8; 700]).unwrap_or_else(|error| panic!("{what}: {error}"));
    wal.sync().unwrap();
}

#[test]
fn a_log_that_fills_its_disk_can_be_pruned() {
    for options in policies() {
        for blocks_max in 40..50 {
            let what = format!("{:?}, buffer {}, {blocks_max} blocks", options.commit, options.buffer_bytes);
            let (wal, _) = Wal::open_on(SmallDisk::new(blocks_max).handle(), options.clone()).unwrap();
            for _ in 0..3 {
                fill(&wal);
                free_and_go_on(&wal, &what);
            }
        }
    }
}

/// Crashes at every point of a prune. The log is then unchanged, or pruned completely or in part.
#[test]
fn a_prune_on_a_full_disk_survives_crashes() {
    let mut opened = 0;
    // The background thread of this policy would write between the operations of the prune.
    for options in policies().filter(|options| !matches!(options.commit, CommitPolicy::Interval(_))) {
        let disk = SmallDisk::new(44);
        let (wal, _) = Wal::open_on(disk.handle(), options.clone()).unwrap();
        fill(&wal);
        let (first, durable) = (wal.first_index().unwrap(), wal.durable_index().unwrap());
        let half = Index::new(first.get().midpoint(durable.get()));
        drop(disk.disk.take_trace());
        let copy = disk.disk.fork();
        wal.prune_through(half).unwrap();
        let mut images = BTreeSet::new();
        for mut op in disk.disk.take_trace() {
            copy.apply(&mut op).unwrap();
            images.extend(crash_images(&copy.0.borrow(), Tear::Sectors, 20));
        }
        for image in images {
            let (wal, _) = Wal::open_on(SimDisk::from_image(&image), options.clone()).unwrap();
            let left = wal.first_index().unwrap();
            assert!(first <= left && left <= half.next().unwrap(), "{left}");
            assert!(wal.last_index() >= Some(durable));
            for index in left.get()..=durable.get() {
                assert_eq!(wal.read(Index::new(index)).unwrap().payload, [7; 700].as_slice());
            }
            opened += 1;
        }
    }
    assert!(opened > 100, "{opened} images");
}

#[test]
fn an_asynchronous_log_that_fills_its_disk_can_be_pruned() {
    for options in policies() {
        let disk = MemoryDisk::new();
        MemoryWorld::with_disk(1, disk.clone()).block_on(|providers| async move {
            let (mut wal, _) = AsyncWal::open(providers.storage().clone(), "log", options).await.unwrap();
            disk.set_capacity(200 << 10);
            for _ in 0..3 {
                while wal.append(&[7; 700]).await.is_ok() {}
                let next = wal.next_index();
                let half = Index::new(wal.first_index().unwrap().get().midpoint(next.get()));
                wal.prune_through(half).await.unwrap();
                assert_eq!((wal.first_index(), wal.next_index()), (half.next(), next));
                wal.append(&[8; 700]).await.unwrap();
                wal.sync().await.unwrap();
            }
            wal.close().await.unwrap();
        });
    }
}

/// The buffer cannot be written, and the prune also covers entries in it. A crash at any point leaves a prefix of the
/// changes, with or without the prune.
#[test]
fn a_prune_frees_the_space_for_the_buffer() {
    for uses_tickets in [false, true] {
        let disk = SmallDisk::new(100);
        let options = small().segment_bytes(16 << 10).commit(CommitPolicy::NoSync);
        let (wal, _) = Wal::open_on(disk.handle(), options.clone()).unwrap();
        for _ in 0..if uses_tickets { 48 } else { 36 } {
            wal.append(&[7; 700]).unwrap();
        }
        wal.sync().unwrap();
        let durable = wal.durable_index().unwrap();
        disk.take(FileName::Lock, 0, 1 << 20);
        for _ in 0..6 {
            if uses_tickets {
                // The segment is full, so these wait for the next one.
                drop(wal.append_ticket(&[7; 700]).unwrap());
            } else {
                wal.append(&[7; 700]).unwrap();
            }
        }
        let last = wal.last_index().unwrap();
        assert!(matches!(wal.sync(), Err(SyncError::NoSpace(_))));
        assert!(matches!(wal.prune_through(Index::new(1)), Err(PruneError::NoSpace(_))), "it frees nothing");
        drop(disk.disk.take_trace());
        let copy = disk.disk.fork();
        wal.prune_through(Index::new(last.get() - 1)).unwrap();
        assert_eq!((wal.first_index(), wal.durable_index()), (Some(last), Some(last)));
        let mut images = BTreeSet::new();
        for mut op in disk.disk.take_trace() {
            let _may_be_missing = copy.apply(&mut op);
            images.extend(crash_images(&copy.0.borrow(), Tear::Sectors, 6));
        }
        for image in images {
            let (mut wal, _) = Wal::open_on(SimDisk::from_image(&image), options.clone()).unwrap();
            let found = contents(&mut wal, ByIndex::No).unwrap();
            assert!(
                found.first <= last.get() && found.next > durable.get(),
                "{}..{}",
                found.first,
                found.next
            );
        }
    }
}

#[test]
fn a_close_that_cannot_write_the_buffer_fails() {
    let disk = MemoryDisk::new();
    MemoryWorld::with_disk(1, disk.clone()).block_on(|providers| async move {
        let options = small().commit(CommitPolicy::NoSync);
        let (mut wal, _) = AsyncWal::open(providers.storage().clone(), "log", options).await.unwrap();
        wal.append(b"lost").await.unwrap();
        disk.fail_after(0, io::ErrorKind::StorageFull);
        assert!(matches!(wal.close().await, Err(SyncError::NoSpace(_))));
    });
}

/// Operations that follow a commit, such as removing pruned files, can fail. The append has then succeeded.
#[test]
fn an_asynchronous_append_fails_only_if_its_record_is_not_in_the_log() {
    let mut kept = 0;
    for options in policies() {
        for (at, then_at) in (0..8).flat_map(|at| (0..8).map(move |then_at| (at, then_at))) {
            let (options, disk) = (options.clone(), MemoryDisk::new());
            let kind = io::ErrorKind::PermissionDenied;
            kept += MemoryWorld::with_disk(1, disk.clone()).block_on(|providers| async move {
                let (mut wal, _) = AsyncWal::open(providers.storage().clone(), "log", options).await.unwrap();
                wal.append(b"pruned").await.unwrap();
                wal.rotate().await.unwrap();
                disk.fail_after(at, kind);
                let pruned = wal.prune_through(Index::new(1)).await;
                disk.fail_after(then_at, kind);
                let next = wal.next_index();
                let appended = wal.append(&[7; 3000]).await;
                let is_kept = wal.next_index() > next;
                assert_eq!(appended.is_ok(), is_kept, "{at}, {then_at}: {appended:?}");
                usize::from(is_kept && pruned.is_err())
            });
        }
    }
    assert!(kept > 10, "refused prunes are followed by appends: {kept}");
}

/// The process dies while the disk is full. The next one can open the log with all durable records, and free space.
#[test]
fn a_log_on_a_full_disk_opens() {
    for options in policies() {
        for blocks_max in 40..50 {
            let what = format!("{:?}, buffer {}, {blocks_max} blocks", options.commit, options.buffer_bytes);
            let disk = SmallDisk::new(blocks_max);
            let (wal, _) = Wal::open_on(disk.handle(), options.clone()).unwrap();
            fill(&wal);
            let durable = wal.durable_index();
            disk.disk.kill(wal);
            // Other programs use the remaining space.
            disk.take(FileName::Lock, 0, 1 << 20);
            let (wal, _) = Wal::open_on(disk.handle(), options.clone())
                .unwrap_or_else(|error| panic!("{what}: {error}"));
            assert!(wal.last_index() >= durable, "{what}");
            free_and_go_on(&wal, &what);
        }
    }
}

/// Without space for a new segment, a recovery continues the old one in place. A crash at any point of this loses
/// nothing.
#[test]
fn a_recovery_without_space_survives_crashes() {
    let options = small().segment_bytes(32 << 10).tail(TailModel::Evidence);
    let disk = SmallDisk::new(12);
    let (wal, _) = Wal::open_on(disk.handle(), options.clone()).unwrap();
    for _ in 0..5 {
        wal.append(&[7; 700]).unwrap();
    }
    disk.disk.kill(wal);
    // An incomplete record, of which only the first sectors were written.
    let torn = FileName::Segment(SegmentId::FIRST);
    let end = 4096 + 5 * 744;
    disk.disk.apply(&mut Op::WriteAt { file: torn, offset: end, buf: vec![9; 600] }).unwrap();
    disk.take(FileName::Lock, 0, 1 << 20);
    let before = disk.disk.image();
    let mut images = BTreeSet::new();
    for syncs in 0..40 {
        let sim = SimDisk::from_image(&before);
        let full = SmallDisk { disk: sim.clone(), ..disk.clone() };
        let opened = Wal::open_on(failing_after(full.handle(), syncs), options.clone());
        images.extend(crash_images(&sim.0.borrow(), Tear::Sectors, 200));
        if let Ok((wal, report)) = opened {
            assert_eq!((report.outcome, wal.next_index()), (OpenOutcome::Recovered, Index::new(6)));
            assert_eq!(wal.segment_count(), 1);
            break;
        }
    }
    assert!(images.len() > 3, "there are states between: {}", images.len());
    for image in images {
        let (wal, _) = Wal::open_on(SimDisk::from_image(&image), options.clone()).unwrap();
        assert_eq!(wal.next_index(), Index::new(6));
        (1..6)
            .for_each(|index| assert_eq!(wal.read(Index::new(index)).unwrap().payload, [7; 700].as_slice()));
    }
}

/// Fails every sync of a handle after the first `syncs`.
fn failing_after(disk: Hooked, mut syncs: usize) -> Hooked<Hooked> {
    Hooked::wrap(disk, move |disk, op| {
        if matches!(op, Op::SyncData { .. } | Op::SyncDir | Op::SyncParent) {
            syncs = syncs.checked_sub(1).ok_or(io::ErrorKind::Other)?;
        }
        disk.perform(op)
    })
}

/// A disk that runs out of descriptors. Of the operations that need one, `counts.0` succeed, then `counts.1` fail.
fn out_of_descriptors(counts: Arc<Mutex<(usize, usize)>>) -> Hooked {
    Hooked::new(move |op| {
        // Some drivers open the directory to sync it or to resolve names.
        let needs_one = matches!(op, Op::Open { .. } | Op::Create { .. } | Op::SyncDir | Op::Remove { .. });
        let mut counts = counts.lock().unwrap();
        if needs_one && counts.0 > 0 {
            counts.0 -= 1;
        } else if needs_one && counts.1 > 0 {
            counts.1 -= 1;
            return Err(io::Error::from_raw_os_error(24));
        }
        Ok(())
    })
}

#[test]
fn transient_emfile_leaves_the_log_usable() {
    let mut refused = 0;
    for at in 0..30 {
        for count in 1..4 {
            let counts = Arc::default();
            let disk = out_of_descriptors(Arc::clone(&counts));
            let (wal, _) = Wal::open_on(disk.clone(), small()).unwrap();
            *counts.lock().unwrap() = (at, count);
            let mut appended = 0;
            for _ in 0..40 {
                appended += u64::from(wal.append(&[7; 700]).is_ok());
                refused += usize::from(wal.prune_through(Index::new(appended / 2)).is_err());
            }
            assert!(appended >= 37, "{at}, {count}: {appended}");
            *counts.lock().unwrap() = (0, 0);
            wal.append(&[8; 700]).unwrap();
            wal.prune_through(Index::new(appended / 2)).unwrap();
            assert_eq!(wal.last_index(), Some(Index::new(appended + 1)));
            disk.disk.kill(wal);
            let (wal, _) = Wal::open_on(disk, small()).unwrap();
            assert_eq!(wal.last_index(), Some(Index::new(appended + 1)));
            assert_eq!(wal.first_index(), Some(Index::new(appended / 2 + 1)));
        }
    }
    assert!(refused > 5, "the lack is felt: {refused}");
}

/// Each power cut undoes the truncation of the segment that the last recovery has sealed.
#[test]
fn segments_that_power_cuts_left_untruncated_give_way() {
    let mut world = MemoryWorld::new(1);
    for next in 1..30 {
        world.disk().set_capacity(8 << 20);
        world.block_on(|providers| async move {
            let options = small().segment_bytes(1 << 20);
            let (mut wal, _) = AsyncWal::open(providers.storage().clone(), "log", options).await.unwrap();
            assert_eq!(wal.append(&vec![7; 50_000]).await.unwrap(), Index::new(next));
        });
        world = world.power_cut();
    }
}
