//! Flips every bit of every file of a small log, one at a time. Outside the long mode, it flips each 59th bit.
//!
//! Each time, opening the log returns a typed error, or the log reads as before. No length may be used before its
//! checksum is verified: no allocation may be larger than the files. The tests have their own binary, because they need
//! their own allocator.
#![expect(clippy::unwrap_used, reason = "a test may panic")]

use std::num::NonZeroUsize;
use std::ops::ControlFlow;
use std::sync::{Mutex, MutexGuard, PoisonError};

use samestep_test_support::size;
use samestep_wal::verify::{Depth, Severity, Verify};
use samestep_wal::{CommitPolicy, Disk, Index, OpenOutcome, Options, ReadError, TailModel, Wal};

use crate::model::{ByIndex, Model};
use crate::support::disk::{Image, SimDisk};
use crate::support::hooked::Hooked;

mod alloc;
#[path = "../support/model.rs"]
#[expect(dead_code, reason = "the tests of crashes and failures use more of it")]
mod model;
#[path = "../support/sample.rs"]
#[expect(dead_code, reason = "other corruption is tested elsewhere")]
mod sample;
#[path = "../support/mod.rs"]
mod support;

/// A disk with `image`, whose own allocations are not recorded.
fn unmeasured(image: &Image) -> Hooked {
    Hooked::wrap(SimDisk::from_image(image), |disk, op| alloc::paused(|| disk.perform(op)))
}

/// The results of a sweep.
#[derive(Debug, Default)]
struct Tally {
    refused: usize,
    same: usize,
    /// The largest allocation over all images.
    largest: usize,
}

fn flip_every_bit(image: &Image, model: &Model) -> Tally {
    let _alone = alone();
    let mut options = sample::defaults();
    options.tail = TailModel::Sector;
    let mut tally = Tally::default();
    let mut flipped = image.clone();
    let mut flips = 0;
    // A prime, so that the sample has every position within a byte and within a frame.
    let step = size(59, 1);
    for (name, bytes) in image {
        for bit in (0..bytes.len() * 8).step_by(step) {
            let byte = bit / 8;
            flips += 1;
            flipped.get_mut(name).unwrap()[byte] ^= 1 << (bit % 8);
            let outcome = read(&flipped, &options, bit, &mut tally.largest);
            if bit.is_multiple_of(7) {
                let corruptions = corruptions(&flipped);
                assert!(
                    outcome.is_ok() || corruptions > 0,
                    "{name} bit {bit}: refused, and `verify` finds nothing"
                );
            }
            flipped.get_mut(name).unwrap()[byte] ^= 1 << (bit % 8);
            match outcome {
                Ok(found) => {
                    assert_eq!(&found, model, "{name} bit {bit}");
                    tally.same += 1;
                }
                Err(_) => tally.refused += 1,
            }
        }
    }
    let files: usize = image.values().map(Vec::len).sum();
    println!("{flips} bits: {tally:?}, {files} bytes of files");
    assert!(flips * step >= 8 * files && tally.refused + tally.same == flips, "{tally:?}");
    assert!(tally.refused > 100 && tally.same > 10, "{tally:?}");
    tally
}

/// Opens `image` and reads it in order. For some bits, also reads it by index and on several threads.
fn read(image: &Image, options: &Options, bit: usize, largest: &mut usize) -> Result<Model, String> {
    let disk = unmeasured(image);
    let by_index = if bit.is_multiple_of(61) { ByIndex::Too } else { ByIndex::No };
    alloc::take_largest();
    let outcome = sample::read_on(disk.clone(), options, by_index);
    if bit.is_multiple_of(97) && outcome.is_ok() {
        disk.disk.unlock();
        replay(disk, options);
    }
    let files: usize = image.values().map(Vec::len).sum();
    if bit.is_multiple_of(23) {
        let opened = Wal::open_read_only_on(unmeasured(image));
        let found =
            opened.map_err(drop).and_then(|(mut wal, _)| model::contents(&mut wal, by_index).map_err(drop));
        assert_eq!(found, outcome.clone().map_err(drop), "bit {bit}: read only");
    }
    let asked = alloc::take_largest();
    assert!(asked <= files + SLACK_BYTES, "bit {bit}: {asked} bytes are requested, the files have {files}");
    *largest = asked.max(*largest);
    outcome
}

fn replay(disk: Hooked, options: &Options) {
    let (wal, _) = Wal::open_on(disk, options.clone()).unwrap();
    let threads = NonZeroUsize::new(2).unwrap();
    let replayed = wal.replay_parallel(Index::new(0), threads, |_| ControlFlow::<()>::Continue(()));
    assert!(matches!(replayed, Ok(_) | Err(ReadError::Corrupt(_))), "{replayed:?}");
}

/// The number of corruptions that `verify` finds in `image`.
fn corruptions(image: &Image) -> usize {
    let mut disk = SimDisk::from_image(image);
    let mut verify = Verify::new(Depth::Frames, TailModel::Sector);
    let mut corruptions = 0;
    while let Some(mut op) = verify.poll_op() {
        let outcome = disk.perform(&mut op);
        verify.handle_completion(op, outcome).unwrap();
        while let Some(finding) = verify.poll_finding() {
            corruptions += usize::from(finding.severity() == Severity::Damage);
        }
    }
    corruptions
}

/// Makes the other tests of this binary wait, because all share the allocator.
fn alone() -> MutexGuard<'static, ()> {
    static ALONE: Mutex<()> = Mutex::new(());
    ALONE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The memory that recovery may allocate beyond the size of the files: both slots of `wal.meta`, which may be
/// missing.
const SLACK_BYTES: usize = 2 * 4096;

#[test]
fn every_flipped_bit_of_a_closed_log_is_noticed() {
    let (image, model) = sample::log(true);
    flip_every_bit(&image, &model);
}

/// In a log that was never closed, all but the last record are proven durable. Corruption of that one is refused, too.
#[test]
fn every_flipped_bit_of_a_crashed_log_is_noticed() {
    let (image, model) = sample::log(false);
    flip_every_bit(&image, &model);
}

/// The detector works: it sees a large allocation on any thread, and ignores paused ones.
#[test]
fn a_large_allocation_is_seen() {
    let _alone = alone();
    alloc::take_largest();
    alloc::paused(|| drop(vec![0_u8; 3 << 20]));
    assert!(alloc::take_largest() < 3 << 20);
    drop(vec![0_u8; 3 << 20]);
    assert!(alloc::take_largest() >= 3 << 20);
}

/// A process died with 12 MiB of unsynced records in the newest segment. Opening reads them into memory once, and
/// copies them to the next segment in small steps.
#[test]
fn recovery_takes_the_memory_of_one_segment() {
    let _alone = alone();
    let dir = tempfile::tempdir().unwrap();
    let options = support::small().segment_bytes(16 << 20).commit(CommitPolicy::NoSync);
    let (wal, _) = Wal::open(dir.path(), options.clone()).unwrap();
    for _ in 0..12 << 10 {
        wal.append(&[1; 1000]).unwrap();
    }
    wal.flush().unwrap();
    support::kill(wal, dir.path());
    let ((_wal, report), peak) = alloc::peak_of(|| Wal::open(dir.path(), options).unwrap());
    assert_eq!((report.outcome, report.next_index), (OpenOutcome::Recovered, Index::new((12 << 10) + 1)));
    assert!(peak < 20 << 20, "{peak} bytes for a segment of 16 MiB");
}

/// Reads the first entry of a short and of a long log. The memory, and so the time under the lock, depends on the
/// entry, and not on the number of segments.
#[test]
fn reading_an_old_entry_costs_the_same_in_a_long_log() {
    type Read = fn(&Wal<Hooked>);
    let _alone = alone();
    let reads: [Read; 4] = [
        |wal| drop(wal.read(Index::new(1)).unwrap()),
        |wal| drop(wal.entries(Index::new(1)..Index::new(2), 100).unwrap()),
        |wal| assert!(wal.reader(Index::new(1)).unwrap().next_entry().unwrap().is_some()),
        |wal| assert!(wal.follow(Index::new(1)).next_entry(wal).unwrap().is_some()),
    ];
    // If the newest segment has a truncated entry, readers of the whole log also keep the list of live ones.
    for (truncates, reads) in [(false, &reads[..]), (true, &reads[..2])] {
        let logs = [10, size(100, 1000)].map(|segments| long_log(segments, truncates));
        for (number, read) in reads.iter().enumerate() {
            let [short, long] = logs.each_ref().map(|wal| {
                alloc::take_largest();
                read(wal);
                alloc::take_largest()
            });
            assert_eq!(short, long, "read {number}");
        }
    }
}

/// A log with one entry in each older segment. The newest one has as many entries as there are older segments.
fn long_log(segments: usize, truncates: bool) -> Wal<Hooked> {
    let disk = unmeasured(&Image::new());
    let (wal, _) = Wal::open_on(disk, support::small().segment_bytes(1 << 20)).unwrap();
    for _ in 0..segments {
        wal.append(b"entry").unwrap();
        wal.rotate().unwrap();
    }
    for _ in 0..segments {
        wal.append(b"newest").unwrap();
    }
    if truncates {
        wal.truncate_suffix(wal.last_index().unwrap()).unwrap();
    }
    wal
}
