//! One log and many threads. Tests that could hang run with a time limit, so that they fail instead.

#![expect(clippy::disallowed_methods, reason = "the tests need threads")]

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::thread;
use std::time::Duration;

use samestep_test_support::{HANG_TIMEOUT, size};
use samestep_wal::{AppendError, CommitPolicy, Disk, Index, NewRecord, Op, SlowSync, SyncError, Wal};

use crate::model::{ByIndex, contents, options, payload};
use crate::support::disk::{Fault, FaultOn, Image, SimDisk, Tear, crash_images};
use crate::support::hooked::Hooked;

/// Runs `test` on a thread, and fails if it hangs.
pub(crate) fn without_hanging<T: Send + 'static>(test: impl FnOnce() -> T + Send + 'static) -> T {
    let (sender, receiver) = mpsc::channel();
    let thread = thread::spawn(move || sender.send(test()).unwrap());
    match receiver.recv_timeout(HANG_TIMEOUT) {
        Ok(result) => result,
        Err(mpsc::RecvTimeoutError::Timeout) => panic!("a thread hangs"),
        Err(mpsc::RecvTimeoutError::Disconnected) => {
            std::panic::resume_unwind(thread.join().expect_err("it sent nothing"))
        }
    }
}

pub(crate) fn open(disk: &SimDisk, commit: CommitPolicy, every: Option<u32>) -> Wal<SimDisk> {
    Wal::open_on(disk.clone(), options(commit, every)).unwrap().0
}

/// The acknowledged records of all writers: index and payload.
type Acked = BTreeMap<u64, Vec<u8>>;

/// Appends `records` records on each of `writers` threads, and returns the acknowledged ones. After each
/// acknowledgement, its writer calls `acknowledged` with all of them so far.
fn write(wal: &Wal<SimDisk>, writers: u8, records: u8, acknowledged: impl Fn(&Acked) + Sync) -> Acked {
    let all = Mutex::new(Acked::new());
    let (acked, acknowledged) = (&all, &acknowledged);
    thread::scope(|scope| {
        for writer in 0..writers {
            scope.spawn(move || {
                for record in 0..records {
                    let bytes = [&[writer, record][..], &payload(record, 20)].concat();
                    let index = wal.append(NewRecord::new(&bytes).with_aux(writer.into())).unwrap();
                    let mut acked = acked.lock().unwrap();
                    assert!(acked.insert(index.get(), bytes).is_none(), "an index is given once");
                    acknowledged(&acked);
                }
            });
        }
    });
    all.into_inner().unwrap()
}

/// Cuts the power many times while 64 threads append. Every image has all records that were acknowledged by then.
fn survives(commit: CommitPolicy, every: Option<u32>) {
    without_hanging(move || {
        let disk = SimDisk::from_image(&Image::new());
        let wal = open(&disk, commit, every);
        let cuts = Mutex::new(Vec::new());
        let records_per_cut = size(100, 30);
        let all = write(&wal, 64, 12, |acked| {
            if acked.len() % records_per_cut == 0 {
                // All records acknowledged before this point must be on the disk's image.
                cuts.lock().unwrap().push((acked.clone(), disk.0.borrow().clone()));
            }
        });
        assert_eq!(all.keys().copied().collect::<Vec<_>>(), (1..=64 * 12).collect::<Vec<_>>(), "dense");
        for (acked, state) in &cuts.into_inner().unwrap() {
            for image in crash_images(state, Tear::Sectors, 3) {
                let wal = open(&SimDisk::from_image(&image), commit, every);
                check(&wal, acked, &all, commit.is_durable());
            }
        }
        let metrics = wal.metrics();
        assert_eq!(metrics.appended_records, 64 * 12);
        if commit.is_durable() {
            assert!(metrics.sync_latency_ns.count() <= 64 * 12, "at most one sync per record");
            assert_eq!(wal.durable_index(), wal.last_index());
        }
        wal.close().unwrap();
        disk.unlock();
        check(&open(&disk, commit, every), &all, &all, true);
    });
}

trait IsDurable {
    fn is_durable(&self) -> bool;
}

impl IsDurable for CommitPolicy {
    fn is_durable(&self) -> bool {
        matches!(self, Self::StrictSync | Self::Group { .. })
    }
}

/// Checks that the log holds a prefix of `all`. If `is_durable` is set, it must have all records in `acked`.
fn check(wal: &Wal<SimDisk>, acked: &Acked, all: &Acked, is_durable: bool) {
    let mut wal = wal.clone();
    let found = contents(&mut wal, ByIndex::No).unwrap();
    for (index, (_, bytes)) in &found.entries {
        assert!(all.get(index).is_none_or(|expected| expected == bytes), "record {index} is another");
    }
    if is_durable {
        for index in acked.keys() {
            assert!(found.entries.contains_key(index), "record {index} was acknowledged and is lost");
        }
    }
}

#[test]
fn strict_records_of_64_threads_survive_every_power_cut() {
    survives(CommitPolicy::StrictSync, None);
}

#[test]
fn strict_records_survive_power_cuts_in_rotations() {
    survives(CommitPolicy::StrictSync, Some(7));
}

#[test]
fn grouped_records_of_64_threads_survive_every_power_cut() {
    survives(CommitPolicy::Group { max_bytes: 600 }, Some(50));
}

#[test]
fn interval_records_of_64_threads_are_a_prefix() {
    survives(CommitPolicy::Interval(Duration::from_millis(1)), Some(50));
}

#[test]
fn unsynced_records_of_64_threads_are_a_prefix() {
    survives(CommitPolicy::NoSync, None);
}

/// A disk that can delay a sync, panic in it, and count syncs.
pub(crate) struct GateDisk {
    pub(crate) disk: SimDisk,
    pub(crate) gate: Arc<Gate>,
}

#[derive(Default)]
pub(crate) struct Gate {
    /// Syncs of records wait while this is locked.
    pub(crate) is_shut: Mutex<()>,
    pub(crate) panics: AtomicBool,
    pub(crate) arrived: AtomicU64,
}

impl GateDisk {
    pub(crate) fn new() -> Self {
        Self { disk: SimDisk::from_image(&Image::new()), gate: Arc::default() }
    }

    /// A handle on which to open a log.
    fn handle(&self) -> Hooked {
        let gate = Arc::clone(&self.gate);
        Hooked::wrap(self.disk.clone(), move |disk, op| {
            if matches!(op, Op::SyncData { .. }) {
                gate.arrived.fetch_add(1, Ordering::AcqRel);
                drop(gate.is_shut.lock());
                assert!(!gate.panics.load(Ordering::Acquire), "the disk panics on request");
            }
            disk.perform(op)
        })
    }

    /// Waits until `count` syncs have begun since the gate was created.
    pub(crate) fn wait_for(&self, count: u64) {
        while self.gate.arrived.load(Ordering::Acquire) < count {
            thread::yield_now();
        }
    }
}

/// Returns a log, the gate before its syncs, and the number of syncs so far.
pub(crate) fn gated(commit: CommitPolicy) -> (Wal<Hooked>, GateDisk, u64) {
    let disk = GateDisk::new();
    let (wal, _) = Wal::open_on(disk.handle(), options(commit, None)).unwrap();
    let passed = disk.gate.arrived.load(Ordering::Acquire);
    (wal, disk, passed)
}

#[test]
fn the_next_group_fills_during_the_sync_and_shares_one() {
    without_hanging(|| {
        let (wal, disk, passed) = gated(CommitPolicy::StrictSync);
        let shut = disk.gate.is_shut.lock().unwrap();
        thread::scope(|scope| {
            scope.spawn(|| wal.append(b"first").unwrap());
            disk.wait_for(passed + 1);
            for _ in 0..63 {
                scope.spawn(|| wal.append(b"next").unwrap());
            }
            while wal.next_index() < Index::new(65) {
                thread::yield_now();
            }
            assert_eq!(wal.durable_index(), None, "nothing is acknowledged before the sync");
            drop(shut);
        });
        assert_eq!(disk.gate.arrived.load(Ordering::Acquire), passed + 2, "63 records, one sync");
        assert_eq!(wal.durable_index(), Some(Index::new(64)));
        let metrics = wal.metrics();
        assert_eq!(metrics.group_records.max(), 63);
        assert_eq!(metrics.queue_wait_ns.count(), 1);
    });
}

/// The device fails, or the leader panics. The leader and all threads of its group and of the next one must return.
fn wakes_all_waiters(breaks: impl FnOnce(&GateDisk), leader_panics: bool) {
    let (wal, disk, passed) = gated(CommitPolicy::StrictSync);
    let shut = disk.gate.is_shut.lock().unwrap();
    thread::scope(|scope| {
        let leader = scope.spawn(|| wal.append(b"first"));
        disk.wait_for(passed + 1);
        let waiters: Vec<_> = (0..63).map(|_| scope.spawn(|| wal.append(b"next"))).collect();
        let watcher = scope.spawn(|| wal.wait_durable(Index::new(1000)));
        while wal.next_index() < Index::new(65) {
            thread::yield_now();
        }
        breaks(&disk);
        drop(shut);
        for waiter in waiters {
            assert!(matches!(waiter.join().unwrap(), Err(AppendError::Poisoned(_))));
        }
        assert!(matches!(watcher.join().unwrap(), Err(SyncError::Poisoned(_))));
        match leader.join() {
            Ok(outcome) => assert!(matches!(outcome, Err(AppendError::Poisoned(_))) && !leader_panics),
            Err(_) => assert!(leader_panics),
        }
    });
    disk.gate.panics.store(false, Ordering::Release);
    assert_eq!(wal.durable_index(), None, "no false acknowledgement");
    assert!(matches!(wal.append(b"more"), Err(AppendError::Poisoned(_))));
    assert!(matches!(wal.sync(), Err(SyncError::Poisoned(_))));
    assert!(matches!(wal.rotate(), Err(SyncError::Poisoned(_))));
}

#[test]
fn failed_fsync_wakes_all_waiters() {
    without_hanging(|| {
        let fault = Fault { on: FaultOn::Sync, at: 0, more: 0, kind: io::ErrorKind::Other, lands: 0 };
        wakes_all_waiters(|disk| disk.disk.set_fault(Some(fault)), false);
    });
}

#[test]
fn leader_panic_wakes_all_waiters() {
    without_hanging(|| {
        wakes_all_waiters(|disk| disk.gate.panics.store(true, Ordering::Release), true);
    });
}

/// A full disk rolls back the group in flight and the next one. All their threads get an error, and all succeed once
/// there is space.
#[test]
fn a_full_disk_is_retryable_by_every_thread() {
    without_hanging(|| {
        for at in 0..12 {
            let disk = SimDisk::from_image(&Image::new());
            let wal = open(&disk, CommitPolicy::StrictSync, Some(40));
            disk.set_fault(Some(Fault {
                on: FaultOn::Write,
                at: at * 2,
                more: 1,
                kind: io::ErrorKind::StorageFull,
                lands: 60,
            }));
            let acked = Mutex::new(Acked::new());
            thread::scope(|scope| {
                for writer in 0..16_u8 {
                    let (wal, acked) = (&wal, &acked);
                    scope.spawn(move || {
                        for record in 0..6 {
                            let bytes = payload(writer * 7 + record, 30);
                            let index = loop {
                                match wal.append(&bytes) {
                                    Ok(index) => break index,
                                    Err(AppendError::NoSpace(_)) => {}
                                    Err(error) => panic!("{error}"),
                                }
                            };
                            assert!(acked.lock().unwrap().insert(index.get(), bytes).is_none());
                        }
                    });
                }
            });
            let all = acked.into_inner().unwrap();
            assert_eq!(all.keys().copied().collect::<Vec<_>>(), (1..=16 * 6).collect::<Vec<_>>());
            disk.set_fault(None);
            let image = crash_images(&disk.0.borrow(), Tear::Sectors, 1).remove(0);
            check(&open(&SimDisk::from_image(&image), CommitPolicy::StrictSync, None), &all, &all, true);
        }
    });
}

#[test]
fn truncations_prunes_and_rotations_mix_with_appends() {
    without_hanging(|| {
        let disk = SimDisk::from_image(&Image::new());
        let wal = open(&disk, CommitPolicy::StrictSync, Some(20));
        thread::scope(|scope| {
            for writer in 0..8_u8 {
                let wal = &wal;
                scope.spawn(move || {
                    for record in 0..40 {
                        wal.append(&payload(record, 30)).unwrap();
                        match (writer, record % 10) {
                            (0, 3) => wal.rotate().unwrap(),
                            (1, 5) => {
                                let next = wal.next_index().get();
                                let _pruned = wal.truncate_suffix(Index::new(next.saturating_sub(2)));
                            }
                            (2, 7) => wal.prune_through(Index::new(wal.next_index().get() / 2)).unwrap(),
                            (3, 1) => drop(wal.read(wal.next_index().previous().unwrap())),
                            (4, 1) => wal.flush().unwrap(),
                            (5, 1) => wal.sync().unwrap(),
                            _ => {}
                        }
                    }
                });
            }
        });
        let mut again = wal.clone();
        let found = contents(&mut again, ByIndex::Too).unwrap();
        wal.close().unwrap();
        assert!(matches!(again.append(b"x"), Err(AppendError::Closed)));
        assert!(matches!(again.close(), Err(SyncError::Closed)));
        let mut reopened = open(&disk, CommitPolicy::StrictSync, None);
        assert_eq!(contents(&mut reopened, ByIndex::Too).unwrap(), found);
    });
}

#[test]
fn an_interval_syncs_an_idle_log() {
    without_hanging(|| {
        let disk = SimDisk::from_image(&Image::new());
        let wal = open(&disk, CommitPolicy::Interval(Duration::from_millis(2)), None);
        for _ in 0..3 {
            let ticket = wal.append_ticket(b"a").unwrap();
            assert_eq!(ticket.wait().unwrap(), ticket.index());
            wal.append(b"b").unwrap();
            wal.wait_durable(wal.last_index().unwrap()).unwrap();
            assert!(!wal.has_unsynced());
        }
    });
}

#[test]
fn slow_syncs_are_reported() {
    let disk = SimDisk::from_image(&Image::new());
    let mut options = options(CommitPolicy::StrictSync, None);
    let calls = Arc::new(AtomicU64::new(0));
    let seen = Arc::clone(&calls);
    let count = move |_| {
        seen.fetch_add(1, Ordering::Relaxed);
    };
    options.slow_sync = Some(SlowSync::new(Duration::ZERO, count));
    let (wal, _) = Wal::open_on(disk, options).unwrap();
    wal.append(b"a").unwrap();
    wal.append(b"b").unwrap();
    assert_eq!((calls.load(Ordering::Relaxed), wal.metrics().slow_syncs), (2, 2));
}

/// A restart and a truncation move the end of the log, but make no entry durable.
#[test]
fn a_sync_counts_only_its_own_entries() {
    let wal = open(&SimDisk::from_image(&Image::new()), CommitPolicy::StrictSync, None);
    wal.append(b"a").unwrap();
    wal.restart_at(Index::new(1000)).unwrap();
    wal.append(b"b").unwrap();
    wal.append(b"c").unwrap();
    wal.truncate_suffix(Index::new(1000)).unwrap();
    wal.append_batch(&["d".into(), "e".into()]).unwrap();
    let entries = wal.metrics().group_records;
    assert_eq!((entries.max(), entries.sum()), (2, 5));
}

/// The callback runs after the sync. Its panic poisons the log, but the synced records are durable.
#[test]
fn a_callback_that_panics_fails_no_durable_record() {
    let mut options = options(CommitPolicy::StrictSync, None);
    options.slow_sync = Some(SlowSync::new(Duration::ZERO, |_| panic!("the callback panics on request")));
    let (wal, _) = Wal::open_on(SimDisk::default(), options).unwrap();
    let ticket = wal.append_ticket(b"durable").unwrap();
    thread::scope(|scope| assert!(scope.spawn(|| wal.sync()).join().is_err(), "the callback was called"));
    assert_eq!(ticket.wait().unwrap(), Index::new(1));
    assert_eq!(wal.durable_index(), Some(Index::new(1)));
    assert!(matches!(wal.append(b"more"), Err(AppendError::Poisoned(_))));
}
