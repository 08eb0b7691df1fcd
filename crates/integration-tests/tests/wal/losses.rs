//! Checks the table in `docs/durability.md`: the records that a kill or a power cut loses, for each commit policy.

use std::time::Duration;

use samestep_wal::{CommitPolicy, Options, Wal};

use crate::support::disk::{Image, SimDisk, Tear, crash_images};
use crate::support::small;

const RECORDS: u64 = 5;

/// The number of records in the log of `image`.
fn records(image: &Image) -> u64 {
    let (wal, _) = Wal::open_on(SimDisk::from_image(image), small()).unwrap();
    wal.next_index().get() - 1
}

/// The number of records after a kill, and the minimum after a power cut.
fn kept(options: Options, count: u64, last_call: fn(&Wal<SimDisk>)) -> (u64, u64) {
    let disk = SimDisk::default();
    let (wal, _) = Wal::open_on(disk.clone(), options).unwrap();
    for _ in 0..count {
        wal.append(&[7; 700]).unwrap();
    }
    last_call(&wal);
    let images = crash_images(&disk.0.borrow(), Tear::Sectors, 100);
    (records(&disk.image()), images.iter().map(records).min().unwrap())
}

#[test]
fn each_policy_loses_only_the_documented_records() {
    let nothing_more: fn(&Wal<SimDisk>) = |_| {};
    let flush: fn(&Wal<SimDisk>) = |wal| wal.flush().unwrap();
    let sync: fn(&Wal<SimDisk>) = |wal| wal.sync().unwrap();
    for commit in [CommitPolicy::StrictSync, CommitPolicy::Group { max_bytes: 4096 }] {
        let options = small().commit(commit);
        assert_eq!(kept(options, RECORDS, nothing_more), (RECORDS, RECORDS), "{commit:?}");
    }
    for commit in [CommitPolicy::NoSync, CommitPolicy::Interval(Duration::from_secs(3600))] {
        let options = || small().commit(commit);
        assert_eq!(kept(options(), RECORDS, nothing_more), (0, 0), "{commit:?}");
        assert_eq!(kept(options(), RECORDS, flush), (RECORDS, 0), "{commit:?}");
        assert_eq!(kept(options(), RECORDS, sync), (RECORDS, RECORDS), "{commit:?}");
        // Each append is written, but not synced.
        assert_eq!(kept(options().buffer_bytes(0), RECORDS, nothing_more), (RECORDS, 0), "{commit:?}");
    }
}

/// A new segment begins only after all earlier records are durable.
#[test]
fn a_power_cut_loses_at_most_the_newest_segment() {
    let per_segment = (8192 - 4096) / 740;
    for count in 1..40 {
        let options = small().commit(CommitPolicy::NoSync);
        let (_, left) = kept(options, count, |_| {});
        assert!(left + per_segment >= count, "{left} of {count}");
    }
}
