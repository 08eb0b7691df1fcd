//! The space that a log takes: its first segments, its free files, and its reserve on a disk with copy on write.

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;

use samestep_wal::{AppendError, CommitPolicy, Disk, FileName, Index, Op, Options, SegmentId, Wal};

use crate::support::disk::SimDisk;
use crate::support::hooked::Hooked;
use crate::support::small;

fn used(disk: &SimDisk) -> u64 {
    disk.0.borrow().used_bytes()
}

fn free_files(disk: &SimDisk) -> usize {
    disk.image().keys().filter(|name| name.starts_with("free-")).count()
}

#[test]
fn a_log_grows_only_with_its_records() {
    let (disk, options) = (SimDisk::default(), small().segment_bytes(6 << 20));
    let open = || Wal::open_on(disk.clone(), options.clone()).unwrap().0;
    for _ in 0..3 {
        let wal = open();
        wal.append(b"tiny").unwrap();
        wal.rotate().unwrap();
        wal.append(b"tiny").unwrap();
        disk.kill(wal);
    }
    assert!(used(&disk) < 1400 << 10, "{}", used(&disk));
    let (wal, mut capacities) = (open(), Vec::new());
    for _ in 0..3 {
        let newest = FileName::Segment(SegmentId::new(wal.segment_count() as u64));
        capacities.push(disk.len_of(newest) >> 20);
        wal.append(&vec![1; disk.len_of(newest) / 2]).unwrap();
        wal.rotate().unwrap();
    }
    assert_eq!(capacities, [1, 4, 6]);
}

#[test]
fn each_file_of_a_prune_is_reused_up_to_the_bound() {
    for (pruned, kept) in [(1, 1), (4, 4), (9, 9), (70, 64)] {
        let disk = SimDisk::default();
        let (wal, _) = Wal::open_on(disk.clone(), small().force_rotate_every(1)).unwrap();
        let append = |count| (0..count).map(|_| wal.append(b"entry").unwrap()).last().unwrap();
        wal.prune_through(append(pruned + 1).previous().unwrap()).unwrap();
        assert_eq!(free_files(&disk), kept);
        append(pruned);
        assert_eq!(disk.0.borrow().recycled, kept);
    }
}

/// Only the append that needs a new segment meets the full disk, so no record with an index is ever withdrawn.
#[test]
#[cfg(target_os = "linux")]
fn each_policy_reserves_its_segment() {
    use std::os::unix::fs::MetadataExt;
    for commit in [CommitPolicy::StrictSync, CommitPolicy::NoSync] {
        let dir = tempfile::tempdir().unwrap();
        let _wal = Wal::open(dir.path(), small().segment_bytes(1 << 20).commit(commit)).unwrap();
        for file in [FileName::Segment(SegmentId::FIRST), FileName::Reserve] {
            let found = dir.path().join(file.to_string()).metadata().unwrap();
            assert!(found.len() > 0 && found.blocks() * 512 >= found.len(), "{file}, {commit:?}");
        }
    }
}

/// A disk on which each write needs free space for its bytes, even if it overwrites.
struct CopyOnWrite {
    disk: SimDisk,
    limit: Arc<AtomicU64>,
}

impl CopyOnWrite {
    fn open(&self, options: Options) -> Wal<Hooked> {
        let limit = Arc::clone(&self.limit);
        let mut hooked = Hooked::wrap(self.disk.clone(), move |disk, op| {
            let needed = match op {
                Op::WriteAt { buf, .. } => buf.len() as u64,
                Op::WriteBlocks { buf, start, .. } => (buf.len() - *start) as u64,
                Op::FillZeros { len, .. } | Op::WriteZeros { len, .. } | Op::Allocate { len, .. } => *len,
                _ => 0,
            };
            if needed > limit.load(SeqCst).saturating_sub(used(disk)) {
                return Err(io::ErrorKind::StorageFull.into());
            }
            disk.perform(op)
        });
        hooked.has_block_ops = true;
        hooked.open(options)
    }

    /// Another program takes all free space.
    fn fill(&self) {
        self.limit.store(used(&self.disk), SeqCst);
    }
}

#[test]
fn a_full_disk_with_copy_on_write_lets_the_log_open_and_prune() {
    for case in 0..16 {
        let [has_free_files, is_killed, fills_again, is_relaxed] = [1, 2, 4, 8].map(|bit| case & bit != 0);
        let cow = CopyOnWrite { disk: SimDisk::default(), limit: Arc::new(u64::MAX.into()) };
        let commit = if is_relaxed { CommitPolicy::NoSync } else { CommitPolicy::StrictSync };
        let options = small().segment_bytes(64 << 10).commit(commit).buffer_bytes(0);
        let wal = cow.open(options.clone());
        for _ in 0..60 {
            wal.append(&[7; 6000]).unwrap();
            wal.sync().unwrap();
        }
        if has_free_files {
            wal.prune_through(Index::new(12)).unwrap();
        }
        if is_killed {
            cow.disk.kill(wal);
        } else {
            wal.close().unwrap();
        }
        cow.fill();
        let wal = cow.open(options);
        assert_eq!(wal.read(Index::new(60)).unwrap().payload.len(), 6000, "case {case}");
        if fills_again {
            cow.fill();
            assert!(matches!(wal.append(&[8; 700]), Err(AppendError::NoSpace(_))), "case {case}");
        }
        wal.prune_through(Index::new(55)).unwrap_or_else(|error| panic!("case {case}: {error}"));
        assert_eq!(wal.append(&[8; 6000]).unwrap().get(), 61, "case {case}");
    }
}

#[test]
fn an_open_removes_the_free_files_before_it_writes() {
    let disk = SimDisk::default();
    let (wal, _) = Wal::open_on(disk.clone(), small().force_rotate_every(1)).unwrap();
    wal.prune_through((0..4).map(|_| wal.append(b"entry").unwrap()).last().unwrap()).unwrap();
    assert_eq!(free_files(&disk), 3);
    disk.kill(wal);
    let cow = CopyOnWrite { disk, limit: Arc::default() };
    cow.fill();
    assert_eq!(cow.open(small()).next_index().get(), 5);
}
