//! Calls that must not wait for slow work of other threads, and the cost of reads and rotations.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex};

use samestep_wal::{CommitPolicy, FileName, Index, Op, SegmentId, Wal};

use crate::support::disk::{SimDisk, Tear, crash_images};
use crate::support::hooked::Hooked;
use crate::support::small;
use crate::switch::Switch;
use crate::threads::without_hanging;

const ONE: Index = Index::new(1);

#[test]
fn a_ticket_waits_for_no_step_of_a_prune_or_a_rotation() {
    type Case = (fn(&Wal<Hooked>), fn(&Op) -> bool);
    let prune: fn(&Wal<Hooked>) = |wal| wal.prune_through(ONE).unwrap();
    let rotate: fn(&Wal<Hooked>) = |wal| wal.rotate().unwrap();
    let overflow: fn(&Wal<Hooked>) = |wal| assert!(wal.append(&[7; 9000]).is_ok());
    let cases: [Case; 8] = [
        (prune, |op| matches!(op, Op::SyncData { file: FileName::Meta })),
        (prune, |op| matches!(op, Op::Remove { .. })),
        (prune, |op| matches!(op, Op::SyncDir)),
        (rotate, |op| matches!(op, Op::WriteZeros { .. })),
        (rotate, |op| matches!(op, Op::SyncData { file: FileName::Meta })),
        (rotate, |op| matches!(op, Op::SetLen { .. })),
        (overflow, |op| matches!(op, Op::WriteZeros { .. })),
        (overflow, |op| matches!(op, Op::SyncDir)),
    ];
    for (slow, is_slow) in cases {
        let (disk, switch) = Switch::slow_disk(is_slow);
        let wal = disk.open(small());
        wal.append(b"pruned").unwrap();
        wal.rotate().unwrap();
        wal.append(b"kept").unwrap();
        let tickets = switch.beside(
            || slow(&wal),
            || {
                let tickets = [3, 4, 5].map(|number| wal.append_ticket(&[number; 9]).unwrap());
                assert_eq!((wal.last_index(), wal.has_unsynced()), (Some(Index::new(5)), true));
                tickets
            },
        );
        for (number, ticket) in (3..).zip(tickets) {
            assert_eq!(wal.read(ticket.wait().unwrap()).unwrap().payload, [number; 9].as_slice());
        }
    }
}

#[test]
fn the_ticket_that_fills_a_segment_performs_no_operation() {
    let disk = SimDisk::default();
    let (wal, _) = Wal::open_on(disk.clone(), small()).unwrap();
    wal.append(&[1; 3900]).unwrap();
    disk.take_trace();
    let tickets = [2, 3].map(|number| wal.append_ticket(&[number; 300]).unwrap());
    assert_eq!(disk.take_trace().len(), 0);
    assert_eq!(wal.read(tickets[1].index()).unwrap().payload, [3; 300].as_slice());
    assert_eq!((tickets[0].wait().unwrap().get(), wal.segment_count()), (2, 2));
}

#[test]
fn a_durable_append_does_not_wait_for_the_removal_of_files() {
    for restarts in [false, true] {
        let (disk, switch) = Switch::slow_disk(|op| matches!(op, Op::Remove { .. }));
        let wal = disk.open(small());
        wal.append(b"pruned").unwrap();
        wal.rotate().unwrap();
        let prune = || {
            if restarts { wal.restart_at(Index::new(2)).unwrap() } else { wal.prune_through(ONE).unwrap() }
        };
        assert_eq!(switch.beside(prune, || wal.append(b"durable").unwrap()), Index::new(2));
        assert!(!disk.disk.image().contains_key(&FileName::Segment(SegmentId::FIRST).to_string()));
    }
}

#[test]
fn a_read_of_durable_entries_does_not_wait_for_a_sync() {
    let (disk, switch) = Switch::slow_disk(|op| matches!(op, Op::SyncData { .. }));
    let wal = disk.open(small());
    wal.append(b"durable").unwrap();
    switch.beside(
        || assert!(wal.append(b"being synced").is_ok()),
        || {
            let _ticket = wal.append_ticket(b"in the buffer").unwrap();
            assert_eq!(wal.entries(ONE..Index::new(2), u64::MAX).unwrap()[0], wal.read(ONE).unwrap());
            assert!(wal.follow(ONE).next_entry(&wal).unwrap().is_some());
        },
    );
}

#[test]
fn a_range_reads_about_as_much_as_it_returns() {
    let reads = Arc::new((AtomicUsize::new(0), AtomicUsize::new(0)));
    let counted = Arc::clone(&reads);
    let disk = Hooked::new(move |op| {
        if let Op::ReadAt { buf, .. } = op {
            counted.0.fetch_add(1, SeqCst);
            counted.1.fetch_add(buf.len(), SeqCst);
        }
        Ok(())
    });
    let wal = disk.open(small().commit(CommitPolicy::NoSync).segment_bytes(1 << 20));
    (0..2000).for_each(|_| assert!(wal.append(&[1; 960]).is_ok()));
    // The first segment is sealed, and the second is not.
    for (from, count) in [(5, 2), (5, 900), (1500, 2), (1500, 40)] {
        let entries = wal.entries(Index::new(from)..Index::new(from + count), u64::MAX).unwrap();
        let (calls, bytes) = (reads.0.swap(0, SeqCst), reads.1.swap(0, SeqCst));
        assert_eq!(entries.len() as u64, count);
        assert!(
            calls <= 12 && bytes <= 4100 + 2000 * entries.len(),
            "{count}: {calls} reads of {bytes} bytes"
        );
    }
}

/// Without a sidecar, the entry is found by a scan, which reads far more than the entry.
#[test]
fn a_short_range_keeps_no_large_chunk() {
    let disk = Hooked::new(|op| match op.file() {
        Some(FileName::Sidecar(_)) => Err(std::io::ErrorKind::NotFound.into()),
        _ => Ok(()),
    });
    let wal = disk.open(small().commit(CommitPolicy::NoSync).segment_bytes(1 << 20));
    (0..2000).for_each(|_| assert!(wal.append(&[1; 960]).is_ok()));
    let payload = wal.entries(Index::new(900)..Index::new(901), u64::MAX).unwrap().remove(0).payload;
    assert!(payload.try_into_mut().is_ok_and(|own| own.capacity() <= 1920));
}

#[test]
fn a_prune_closes_the_segment_that_a_read_left_open() {
    let first = FileName::Segment(SegmentId::FIRST);
    let ops = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&ops);
    let disk = Hooked::new(move |op| {
        seen.lock().unwrap().extend((op.file() == Some(first)).then(|| op.name()));
        Ok(())
    });
    let wal = disk.open(small());
    wal.read(wal.append(b"read once").unwrap()).unwrap();
    wal.rotate().unwrap();
    wal.prune_through(ONE).unwrap();
    let count = |name| ops.lock().unwrap().iter().filter(|op| **op == name).count();
    assert_eq!(count("create") + count("open"), count("close"));
}

#[test]
fn no_append_fills_a_whole_segment_with_zeros() {
    without_hanging(|| {
        let written = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&written);
        let disk = Hooked::new(move |op| {
            match op {
                Op::WriteAt { buf, .. } => counted.fetch_add(buf.len(), SeqCst),
                Op::WriteZeros { len, may_be_hole: false, .. } => {
                    counted.fetch_add(usize::try_from(*len).unwrap(), SeqCst)
                }
                _ => 0,
            };
            Ok(())
        });
        let options = small().segment_bytes((3 << 20) + 8);
        let wal = disk.open(options.clone());
        for number in 1..=130 {
            written.store(0, SeqCst);
            wal.append(&vec![7; 40_000]).unwrap();
            assert!(written.load(SeqCst) < (1 << 20) + 50_000, "append {number}");
            if number == 76 {
                // The next segment's file is half filled.
                for image in crash_images(&disk.disk.0.borrow(), Tear::Sectors, 2) {
                    let (_, report) = Wal::open_on(SimDisk::from_image(&image), options.clone()).unwrap();
                    assert_eq!(report.next_index, Index::new(77));
                }
            }
        }
        assert_eq!(wal.segment_count(), 3);
        wal.close().unwrap();
        assert_eq!(disk.disk.image().keys().filter(|name| name.ends_with("wal")).count(), 3);
        let wal = disk.open(options);
        assert_eq!(wal.last_index(), Some(Index::new(130)));

        // Records of 16 KiB meet a slice too often for it to be large.
        while wal.segment_count() < 4 {
            written.store(0, SeqCst);
            wal.append(&vec![7; 16 << 10]).unwrap();
            assert!(
                written.load(SeqCst) < 160_000 || wal.next_index() < Index::new(133),
                "{}",
                wal.next_index()
            );
        }

        // Records of 4 KiB meet so few slices that these do not set the 99th percentile.
        let (mut count, mut delayed) = (0, 0);
        while wal.segment_count() < 5 {
            written.store(0, SeqCst);
            wal.append(&[7; 4096]).unwrap();
            count += 1;
            delayed += usize::from(written.load(SeqCst) > 100_000);
        }
        assert!(100 * delayed < count, "{delayed} of {count}");
    });
}

#[test]
fn preallocation_on_a_full_disk_fails_no_append_and_removes_no_foreign_file() {
    let next = FileName::Segment(SegmentId::new(2));
    for kind in [std::io::ErrorKind::StorageFull, std::io::ErrorKind::AlreadyExists] {
        let removals = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&removals);
        let disk = Hooked::new(move |op| {
            counted.fetch_add(usize::from(*op == Op::Remove { file: next }), SeqCst);
            if *op == (Op::Create { file: next }) { Err(kind.into()) } else { Ok(()) }
        });
        let wal = disk.open(small().segment_bytes(2 << 20));
        (0..20).for_each(|_| assert!(wal.append(&vec![7; 40_000]).is_ok()));
        wal.close().unwrap();
        assert_eq!(removals.load(SeqCst) > 0, kind == std::io::ErrorKind::StorageFull);
    }
}
