//! Each limit accepts its value, and refuses the next one. Each counter shows its events.

use samestep_wal::sans_io::Opening;
use samestep_wal::{CommitPolicy, Index, NewRecord, Options, StateRecord, Wal};

use crate::support::disk::SimDisk;
use crate::support::small;

#[test]
fn each_option_accepts_the_ends_of_its_range() {
    type Set = fn(u64) -> Options;
    let bytes = |value: u64| usize::try_from(value).unwrap();
    let rows: [(Set, u64, u64, u64); 5] = [
        (|value| small().first_index(Index::new(value)), 0, 1 << 62, 1),
        (|value| small().segment_bytes(value), 8 << 10, 4 << 30, 8),
        (|value| small().record_bytes_max(value.try_into().unwrap()), 1, 1 << 30, 1),
        (|value| small().batch_bytes_max(value), 64, 2 << 30, 1),
        (|value| small().buffer_bytes(value.try_into().unwrap()), 0, 64 << 20, 1),
    ];
    let is_valid = |options| Opening::new(options).is_ok();
    for (set, min, max, step) in rows {
        assert!(is_valid(set(min)) && is_valid(set(max)), "{min} to {max}");
        assert!(!is_valid(set(max + step)) && (min == 0 || !is_valid(set(min - step))), "{min} to {max}");
    }
    let group = |value| small().commit(CommitPolicy::Group { max_bytes: bytes(value) });
    assert!(is_valid(group(64 << 20)) && !is_valid(group((64 << 20) + 1)));
    assert!(is_valid(small().force_rotate_every(1)) && !is_valid(small().force_rotate_every(0)));
}

#[test]
fn each_call_accepts_its_limit() {
    type Call = fn(&Wal<SimDisk>, usize) -> bool;
    let rows: [(&str, Call, usize); 5] = [
        ("record", |wal, len| wal.append(&vec![1; len]).is_ok(), 100),
        ("ticket", |wal, len| wal.append_ticket(&vec![1; len]).is_ok(), 100),
        ("batch", |wal, len| wal.append_batch(&[NewRecord::new(&[]), (&vec![1; len]).into()]).is_ok(), 80),
        (
            "state",
            |wal, len| wal.put_state(1, &StateRecord { index: FIRST, aux: 0, payload: vec![1; len] }).is_ok(),
            64 << 10,
        ),
        ("mark", |wal, len| wal.mark_snapshot(FIRST, 0, &vec![1; len]).is_ok(), 64 << 10),
    ];
    let (disk, options) = (SimDisk::default(), small().record_bytes_max(100).batch_bytes_max(160));
    let (wal, _) = Wal::open_on(disk.clone(), options.clone()).unwrap();
    for (name, call, limit) in rows {
        assert!(call(&wal, limit) && !call(&wal, limit + 1), "{name}");
    }
    wal.close().unwrap();
    let (wal, _) = Wal::open_on(disk, options).unwrap();
    assert_eq!(wal.last_index(), Some(Index::new(4)));
    assert_eq!([wal.state(1).unwrap().payload.len(), wal.snapshot().unwrap().payload.len()], [64 << 10; 2]);
}

#[test]
fn the_counters_show_a_recovery_and_its_writes() {
    let disk = SimDisk::default();
    let (wal, _) = Wal::open_on(disk.clone(), small()).unwrap();
    wal.append(b"pruned").unwrap();
    wal.rotate().unwrap();
    let mut image = disk.image();
    wal.append_batch(&[NewRecord::new(b"an entry").with_slot(7)]).unwrap();
    wal.prune_through(FIRST).unwrap();
    let metrics = wal.metrics();
    assert_eq!(
        (metrics.recoveries, metrics.write_latency_ns.count(), metrics.group_bytes.sum()),
        (0, 2, 2 * 48)
    );
    wal.append(b"needs a recovery").unwrap();
    // The removal of the old segment was not durable.
    image.extend(disk.image());
    let (wal, report) = Wal::open_on(SimDisk::from_image(&image), small()).unwrap();
    assert_eq!((wal.metrics().recoveries, report.removed_segments), (1, 1));
    assert_eq!(wal.read(Index::new(2)).unwrap().slot, 7);
}

const FIRST: Index = Index::new(1);
