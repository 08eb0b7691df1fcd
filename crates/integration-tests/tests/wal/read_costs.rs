//! The number of bytes that short reads take from large segments.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Barrier};
use std::{io, thread};

use samestep_wal::{CommitPolicy, Disk, FileName, Index, NewRecord, Op, SegmentId, SendWal, Wal};

use crate::model::options;
use crate::support::disk::{Image, SimDisk};
use crate::support::hooked::Hooked;

const LAST: u64 = 10_000;
const DEAD: [u8; 8] = [0xFF; 8];

fn open(image: &Image) -> (Wal<SimDisk>, SimDisk) {
    let disk = SimDisk::from_image(image);
    let mut options = options(CommitPolicy::StrictSync, None);
    options.segment_bytes = 2 << 20;
    (Wal::open_on(disk.clone(), options).unwrap().0, disk)
}

/// Appends entries whose payloads are their indices.
fn append(wal: &Wal<SimDisk>, range: Range<u64>) {
    append_all(wal, &range.map(u64::to_le_bytes).collect::<Vec<_>>());
}

fn append_all(wal: &Wal<SimDisk>, payloads: &[[u8; 8]]) {
    for batch in payloads.chunks(50) {
        wal.append_batch(&batch.iter().map(NewRecord::from).collect::<Vec<_>>()).unwrap();
    }
}

/// Appends `count` entries, calls `between`, and truncates them.
fn append_dead(wal: &Wal<SimDisk>, count: usize, between: impl FnOnce()) {
    let from = wal.next_index();
    append_all(wal, &vec![DEAD; count]);
    between();
    wal.truncate_suffix(from).unwrap();
}

/// A log of [`LAST`] entries in sealed segments. `in_the_middle` runs after entry 4,999.
fn log(in_the_middle: impl FnOnce(&Wal<SimDisk>)) -> (Wal<SimDisk>, SimDisk) {
    let (wal, disk) = open(&Image::new());
    append(&wal, 1..5000);
    in_the_middle(&wal);
    append(&wal, 5000..LAST + 1);
    wal.rotate().unwrap();
    (wal, disk)
}

fn bytes_read(disk: &SimDisk, read: impl FnOnce()) -> usize {
    disk.take_trace();
    read();
    disk.take_trace().iter().map(|op| if let Op::ReadAt { buf, .. } = op { buf.len() } else { 0 }).sum()
}

fn read_forty(wal: &Wal<SimDisk>, from: u64) {
    let entries = wal.entries(Index::new(from)..Index::new(LAST + 1), 320).unwrap();
    let payloads: Vec<&[u8]> = entries.iter().map(|entry| &entry.payload[..]).collect();
    assert_eq!(payloads, (from..from + 40).map(u64::to_le_bytes).collect::<Vec<_>>());
}

fn assert_reads_are_short(wal: &Wal<SimDisk>, disk: &SimDisk) {
    for from in [1, 2, 4980, 5000, 9000] {
        let bytes = bytes_read(disk, || read_forty(wal, from));
        assert!(bytes <= 16 << 10, "entries from {from}: {bytes}");
        let bytes = bytes_read(disk, || {
            assert_eq!(wal.read(Index::new(from)).unwrap().payload[..], from.to_le_bytes());
        });
        assert!(bytes <= 8 << 10, "entry {from}: {bytes}");
    }
    let mut reader = wal.reader(Index::new(1)).unwrap();
    let mut follower = wal.follow(Index::new(1));
    for index in 1..=LAST {
        assert_eq!(reader.next_entry().unwrap().unwrap().payload, index.to_le_bytes());
        assert_eq!(follower.next_entry(wal).unwrap().unwrap().payload, index.to_le_bytes());
    }
    assert!(reader.next_entry().unwrap().is_none() && follower.next_entry(wal).unwrap().is_none());
}

#[test]
fn only_the_first_read_of_a_segment_pays_for_its_offsets() {
    let histories: [fn(&Wal<SimDisk>); 4] = [
        |_| {},
        |wal| append_dead(wal, 1, || {}),
        |wal| append_dead(wal, 5000, || {}),
        |wal| append_dead(wal, 5000, || wal.rotate().unwrap()),
    ];
    let sidecar = FileName::Sidecar(SegmentId::FIRST).to_string();
    for history in histories {
        let (wal, disk) = log(history);
        assert_reads_are_short(&wal, &disk);
        wal.close().unwrap();
        let mut image = disk.image();

        let (wal, disk) = open(&image);
        let bytes = bytes_read(&disk, || read_forty(&wal, 1));
        assert!(bytes <= image[&sidecar].len() + (8 << 10), "the first read: {bytes}");
        assert_reads_are_short(&wal, &disk);

        image.remove(&sidecar);
        let (wal, disk) = open(&image);
        read_forty(&wal, 2);
        assert_reads_are_short(&wal, &disk);
    }
}

#[test]
fn a_short_read_fetches_exactly_its_frames() {
    let (wal, disk) = log(|_| {});
    append(&wal, LAST + 1..LAST + 100);
    wal.close().unwrap();
    // A new handle has no groups in memory.
    let (wal, disk) = open(&disk.image());
    let reads_of = |read: &dyn Fn()| {
        disk.take_trace();
        read();
        let len = |op: &Op| if let Op::ReadAt { buf, .. } = op { Some(buf.len()) } else { None };
        disk.take_trace().iter().filter_map(len).collect::<Vec<_>>()
    };
    let read = |index| assert_eq!(wal.read(Index::new(index)).unwrap().payload[..], index.to_le_bytes());
    for index in [2, 512, 513, 6000, LAST, LAST + 7] {
        read(index);
        assert_eq!(reads_of(&|| read(index)), [48], "entry {index}");
        assert_eq!(reads_of(&|| assert_eq!(wal.aux(Index::new(index)).unwrap(), 0)), [40], "entry {index}");
    }
    for from in [100, 500, LAST + 1] {
        let range =
            || assert_eq!(wal.entries(Index::new(from)..Index::new(from + 90), 1 << 20).unwrap().len(), 90);
        assert_eq!(reads_of(&range), [90 * 48], "entries from {from}");
    }
}

/// The first read of a segment waits until a second read and an append have returned.
#[test]
fn a_slow_read_delays_no_other_call() {
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let (is_armed, meeting) = (Arc::new(AtomicBool::new(false)), Arc::new(Barrier::new(2)));
    let (armed, other) = (Arc::clone(&is_armed), Arc::clone(&meeting));
    let disk = Hooked::new(move |op| {
        if matches!(op, Op::ReadAt { .. }) && armed.swap(false, Ordering::SeqCst) {
            other.wait();
            other.wait();
        }
        Ok(())
    });
    let (wal, _) =
        runtime.block_on(SendWal::open_on(disk, options(CommitPolicy::StrictSync, Some(2)))).unwrap();
    let first = runtime.block_on(wal.append_batch(&["a".into(), "b".into()])).unwrap();
    is_armed.store(true, Ordering::SeqCst);
    thread::scope(|scope| {
        let slow = scope.spawn(|| runtime.block_on(wal.read(first)));
        meeting.wait();
        runtime.block_on(wal.append("c")).unwrap();
        assert_eq!(runtime.block_on(wal.read(Index::new(2))).unwrap().payload, "b");
        meeting.wait();
        assert_eq!(slow.join().unwrap().unwrap().payload, "a");
    });
}

/// Lets other threads run before each operation.
struct YieldingDisk(SimDisk);

impl Disk for YieldingDisk {
    fn perform(&mut self, op: &mut Op) -> io::Result<u64> {
        (0..8).for_each(|_| thread::yield_now());
        self.0.perform(op)
    }

    fn reader(&self) -> Self {
        Self(self.0.reader())
    }
}

#[test]
fn concurrent_first_reads_share_one_read_of_the_sidecar() {
    let (wal, disk) = log(|wal| append_dead(wal, 1, || {}));
    wal.close().unwrap();
    let disk = SimDisk::from_image(&disk.image());
    let (wal, _) = Wal::open_on(YieldingDisk(disk.clone()), options(CommitPolicy::StrictSync, None)).unwrap();
    let from = Index::new(6000);
    let reads: [&(dyn Fn() -> Index + Sync); 4] = [
        &|| wal.entries(from..Index::new(LAST), 320).unwrap()[0].index,
        &|| wal.read(from).unwrap().index,
        &|| wal.reader(from).unwrap().next_entry().unwrap().unwrap().index,
        &|| wal.follow(from).next_entry(&wal).unwrap().unwrap().index,
    ];
    let start = &Barrier::new(4 * reads.len());
    disk.take_trace();
    thread::scope(|scope| {
        for read in reads.repeat(4) {
            scope.spawn(move || {
                start.wait();
                assert_eq!(read(), from);
            });
        }
    });
    let is_of_sidecar = |op: &Op| matches!(op, Op::ReadAt { file: FileName::Sidecar(_), .. });
    assert_eq!(disk.take_trace().into_iter().filter(is_of_sidecar).count(), 1);
}

/// The dead copy of entry 6,001 is far from the live one, but the live entry 6,000 lies between them.
#[test]
fn skipping_dead_entries_skips_no_live_one() {
    let (wal, _) = open(&Image::new());
    append(&wal, 1..6000);
    append_dead(&wal, 2, || {});
    append(&wal, 6000..6001);
    append_dead(&wal, 5000, || {});
    append(&wal, 6001..LAST + 1);
    read_forty(&wal, 5980);
    wal.rotate().unwrap();
    read_forty(&wal, 5980);
}

#[test]
fn entries_before_corruption_are_read_without_a_sidecar() {
    let (wal, disk) = log(|_| {});
    wal.close().unwrap();
    let mut image = disk.image();
    image.remove(&FileName::Sidecar(SegmentId::FIRST).to_string());
    image.get_mut(&FileName::Segment(SegmentId::FIRST).to_string()).unwrap()[200_000..200_100].fill(7);
    let (wal, _) = open(&image);
    read_forty(&wal, 100);
    wal.entries(Index::new(100)..Index::new(LAST), u64::MAX).unwrap_err();
}
