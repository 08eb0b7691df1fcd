//! The promises that `Wal`, `SendWal`, `LocalWal` and `AsyncWal` share. The README lists the intended differences.
//!
//! `tests/processes/forks.rs` has the promises about a fork, which need a process of their own.

mod files;
mod flips;
mod handles;
mod reads;
mod recycling;
#[cfg(target_os = "linux")]
mod small_disks;

use std::fs;
use std::io::ErrorKind;
use std::num::NonZeroUsize;
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use samestep_test_support::{HANG_TIMEOUT, size};
use samestep_wal::{
    AppendError, CommitPolicy, Error, FollowError, Index, OpenOutcome, Options, ReadError, RestartError,
    SlowSync, SnapshotError, Wal,
};
use tokio::task::{LocalSet, spawn_local, yield_now};

use self::files::{Control, Event, blocking};
use self::handles::{Handle, Kind};
use crate::support::small;

const ALL: [Kind; 4] = [Kind::Threads, Kind::Send, Kind::Local, Kind::Async];
/// The handles that can have several calls in flight.
const SHARED: [Kind; 3] = [Kind::Threads, Kind::Send, Kind::Local];

struct Bench {
    kind: Kind,
    root: PathBuf,
    control: Control,
}

impl Bench {
    async fn open_with(&self, options: Options) -> (Handle, OpenOutcome) {
        let (wal, report) = Handle::open(self.kind, &self.root, &self.control, options).await.unwrap();
        (wal, report.outcome)
    }

    /// Opens the log, and appends `count` entries. Three of them fill a segment.
    async fn open(&self, count: u64) -> Handle {
        let (wal, _) = self.open_with(small()).await;
        for _ in 0..count {
            wal.append(payload(wal.next_index())).await.unwrap();
        }
        wal
    }

    fn segment(&self, number: u64) -> PathBuf {
        self.root.join(format!("log/seg-{number:020}.wal"))
    }

    /// The next index that an open would find after a kill.
    fn next_index_on_disk(&self) -> u64 {
        Wal::open_read_only(self.root.join("log")).unwrap().0.next_index().get()
    }
}

fn payload(index: u64) -> Vec<u8> {
    index.to_le_bytes().repeat(150)
}

/// Runs `test` once for each of `kinds`, in a new directory.
fn check(kinds: &[Kind], test: impl AsyncFn(&Bench) + Copy) {
    for &kind in kinds {
        println!("{kind:?}");
        let root = tempfile::tempdir().unwrap();
        let bench = Bench { kind, root: root.path().to_owned(), control: Control::default() };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let bounded = async { tokio::time::timeout(HANG_TIMEOUT * size(1, 20), test(&bench)).await };
        LocalSet::new().block_on(&runtime, bounded).expect("the test must not hang");
    }
}

async fn until(what: &str, mut is_done: impl FnMut() -> bool) {
    println!("waiting until {what}");
    while !is_done() {
        yield_now().await;
    }
}

/// Gives a wrong answer time to arrive. A right one waits for the test, so no length makes a test fail.
async fn let_others_run() {
    tokio::time::sleep(Duration::from_millis(30)).await;
}

#[derive(Default)]
struct WakeCount(AtomicUsize);

impl Wake for WakeCount {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }
}

#[test]
fn changes_take_effect_in_order_and_survive_a_close() {
    check(&ALL, async |bench| {
        let wal = bench.open(8).await;
        wal.truncate(7).await.unwrap();
        assert_eq!(wal.append(b"seven".to_vec()).await.unwrap().get(), 7);
        wal.mark(5).await.unwrap();
        assert!(matches!(wal.mark(8).await, Err(Error::Snapshot(SnapshotError::NotInLog { .. }))));
        wal.prune(4).await.unwrap();
        wal.close().await.unwrap();
        let (wal, outcome) = bench.open_with(small()).await;
        assert_eq!((outcome, wal.snapshot().await.unwrap().index.get()), (OpenOutcome::Clean, 5));
        let found: Vec<_> =
            wal.entries(5..8).await.unwrap().iter().map(|entry| entry.payload.to_vec()).collect();
        assert_eq!(found, [payload(5), payload(6), b"seven".to_vec()]);
        assert!(matches!(wal.restart(4).await, Err(Error::Restart(RestartError::Pruned { .. }))));
        wal.restart(100).await.unwrap();
        assert_eq!((wal.next_index(), bench.next_index_on_disk()), (100, 100));
        assert!(!bench.segment(2).exists());
    });
}

/// Only this thread can end the sync, so a call or a drop that blocked it would never return.
#[test]
fn a_slow_disk_blocks_neither_100_callers_nor_the_last_drop() {
    check(&[Kind::Send, Kind::Local], async |bench| {
        let wal = bench.open(1).await;
        let hold = bench.control.hold(Event::Sync);
        let call = |wal: Handle| spawn_local(async move { wal.append(b"entry".to_vec()).await });
        let callers: Vec<_> = std::iter::repeat_n(wal, 100).map(call).collect();
        hold.reached().await;
        let_others_run().await;
        for caller in callers {
            caller.abort();
            assert!(caller.await.unwrap_err().is_cancelled());
        }
        drop(hold);
        until("the log has ended", || !samestep_wal::is_in_use(&bench.root.join("log")).unwrap()).await;
    });
}

#[test]
fn calls_fail_after_another_handle_has_closed_the_log() {
    check(&SHARED, async |bench| {
        let wal = bench.open(1).await;
        wal.clone().close().await.unwrap();
        assert!(matches!(wal.append(payload(2)).await, Err(Error::Append(AppendError::Closed))));
        assert!(matches!(wal.entries(1..2).await, Err(Error::Read(ReadError::Closed))));
        assert_eq!(bench.open_with(small()).await.1, OpenOutcome::Clean);
    });
}

#[test]
fn a_retry_waits_for_the_outcome_of_its_first_try() {
    let faults = [None, Some((Event::Write, ErrorKind::StorageFull)), Some((Event::Sync, ErrorKind::Other))];
    for (held, fault) in faults.map(|fault| (fault.map_or(Event::Write, |(event, _)| event), fault)) {
        check(&ALL, async |bench| {
            let wal = bench.open(1).await;
            let hold = bench.control.hold(held);
            let try_once = || {
                let wal = wal.clone();
                spawn_local(async move { wal.append_at(2, payload(2)).await })
            };
            let first = try_once();
            hold.reached().await;
            first.abort();
            first.await.unwrap_err();
            let retry = try_once();
            let_others_run().await;
            assert!(bench.kind == Kind::Async || !retry.is_finished());
            bench.control.fail(fault);
            drop(hold);
            match (retry.await.unwrap().unwrap_err(), fault) {
                (error, _) if bench.kind == Kind::Async => assert!(error.is_poisoned(), "{error}"),
                (error @ Error::Append(AppendError::Index { .. }), None) => {
                    assert!(error.to_string().ends_with("read entry 2 to see whether it is this record"));
                    assert_eq!(bench.next_index_on_disk(), 3);
                }
                (error, Some((Event::Write, _))) if error.is_no_space() => {}
                (error, Some((Event::Sync, _))) if error.is_poisoned() => {}
                (error, _) => panic!("{error:?} after {fault:?}"),
            }
        });
    }
}

#[test]
fn a_full_disk_refuses_a_change_and_keeps_the_log_usable() {
    check(&ALL, async |bench| {
        let wal = bench.open(7).await;
        bench.control.fail(Some((Event::Write, ErrorKind::StorageFull)));
        assert!(wal.append(b"refused".to_vec()).await.unwrap_err().is_no_space());
        assert_eq!(wal.next_index(), 8);
        // The cleanup after the failed write may fail again, but the files are removed first.
        let _may_lack_space = wal.prune(3).await;
        assert!(!bench.segment(1).exists());
        bench.control.fail(None);
        assert_eq!(wal.append(payload(8)).await.unwrap().get(), 8);
        assert_eq!(wal.entries(8..9).await.unwrap()[0].payload, payload(8));
    });
}

#[test]
fn after_a_failed_sync_a_follower_gets_the_durable_entries_and_then_the_poison() {
    check(&ALL, async |bench| {
        let wal = bench.open(1).await;
        bench.control.fail(Some((Event::Sync, ErrorKind::Other)));
        assert!(wal.append(payload(2)).await.unwrap_err().is_poisoned());
        // The kernel may drop the pages of a failed sync.
        let mut bytes = fs::read(bench.segment(1)).unwrap();
        bytes[4096 + 1240..].fill(0);
        fs::write(bench.segment(1), bytes).unwrap();
        let mut follower = wal.follow(1);
        assert_eq!(follower.next_index().await, 1);
        assert!(follower.next().await.unwrap_err().is_poisoned());
        assert!(wal.append(payload(2)).await.unwrap_err().is_poisoned());
    });
}

#[test]
fn a_read_begins_at_its_index_or_fails() {
    check(&ALL, async |bench| {
        let wal = bench.open(9).await;
        wal.prune(5).await.unwrap();
        for from in 1..6 {
            let pruned = wal.follow(from).next().await;
            assert!(matches!(pruned, Err(Error::Follow(FollowError::Pruned { first })) if first.get() == 6));
            assert!(matches!(wal.entries(from..8).await, Err(Error::Read(ReadError::Pruned { .. }))));
        }
        for (from, first) in [(0, 6), (6, 6), (9, 9)] {
            assert_eq!(wal.follow(from).next_index().await, first);
        }
        // Each case has the start, and the first entry unless the read fails.
        for (from, expected) in
            [(0, Ok(Some(6))), (4, Err(())), (7, Ok(Some(7))), (10, Ok(None)), (11, Err(()))]
        {
            let from = Index::new(from);
            let found = match &wal {
                Handle::Threads(wal) => {
                    let replayed = wal.replay_parallel(from, NonZeroUsize::MIN, |entry| {
                        ControlFlow::Break(entry.index.get())
                    });
                    assert_eq!(replayed.map(ControlFlow::break_value).map_err(drop), expected);
                    wal.reader(from).and_then(|mut reader| reader.next_entry_owned())
                }
                Handle::Async(wal) => {
                    #[expect(clippy::await_holding_refcell_ref, reason = "no other call is in flight")]
                    let first = async { wal.borrow_mut().reader(from).await?.next_entry_owned().await };
                    first.await
                }
                Handle::Send(_) | Handle::Local(_) => continue,
            };
            assert_eq!(found.map(|entry| entry.map(|entry| entry.index.get())).map_err(drop), expected);
        }
    });
}

#[test]
fn a_sequential_read_returns_only_durable_entries() {
    check(&SHARED, async |bench| {
        let wal = bench.open(1).await;
        let hold = bench.control.hold(Event::Sync);
        let (writer, reader, mut follower) = (wal.clone(), wal.clone(), wal.follow(1));
        let append = spawn_local(async move { writer.append(payload(2)).await });
        hold.reached().await;
        assert_eq!(follower.next_index().await, 1);
        if let Handle::Threads(wal) = &wal {
            assert_eq!(follower.next().await.unwrap(), None);
            assert_eq!(wal.reader(Index::new(2)).unwrap().next_entry().unwrap(), None);
        }
        let range = spawn_local(async move { reader.entries(1..3).await });
        let next = spawn_local(async move {
            loop {
                if let Some(entry) = follower.next().await.unwrap() {
                    return entry.index.get();
                }
                yield_now().await;
            }
        });
        let_others_run().await;
        assert!(!next.is_finished() && !range.is_finished());
        drop(hold);
        append.await.unwrap().unwrap();
        assert_eq!((next.await.unwrap(), range.await.unwrap().unwrap().len()), (2, 2));
    });
}

/// A ticket's record and its truncation share a write. A follower that looks before the sync must still skip it.
#[test]
fn a_follower_skips_an_entry_that_becomes_durable_with_its_truncation() {
    check(&[Kind::Threads], async |bench| {
        let any = bench.open(1).await;
        let (Handle::Threads(wal), mut follower) = (any.clone(), any.follow(1)) else { unreachable!() };
        let other = wal.clone();
        drop(wal.append_ticket(b"truncated").unwrap());
        let hold = bench.control.hold(Event::Sync);
        let truncation = spawn_local(blocking(move || other.truncate_suffix(Index::new(2))));
        hold.reached().await;
        assert_eq!(follower.next_index().await, 1);
        drop(hold);
        truncation.await.unwrap().unwrap();
        wal.append(b"kept").unwrap();
        assert_eq!(follower.next().await.unwrap().unwrap().payload, "kept");
    });
}

#[test]
fn the_sync_of_a_replaced_or_truncated_segment_fails() {
    let move_away = |bench: &Bench| {
        fs::rename(bench.segment(1), bench.root.join("archive")).unwrap();
        fs::copy(bench.root.join("archive"), bench.segment(1)).unwrap();
    };
    let rename = |bench: &Bench| fs::rename(bench.segment(1), bench.root.join("archive")).unwrap();
    let truncate = |bench: &Bench| fs::write(bench.segment(1), "").unwrap();
    let remove = |bench: &Bench| fs::remove_file(bench.segment(1)).unwrap();
    for harm in [move_away as fn(&Bench), rename, truncate, remove] {
        // The record fits, or reaches the end of the file, or needs a new segment.
        for (earlier, bytes) in [(0, 4), (1, 4), (0, (60 << 10) - 100), (1, (60 << 10) - 100), (1, 99 << 10)]
        {
            check(&ALL, async |bench| {
                let (wal, _) = bench.open_with(small().segment_bytes(64 << 10)).await;
                for _ in 0..earlier {
                    wal.append(payload(1)).await.unwrap();
                }
                harm(bench);
                assert!(wal.append(vec![1; bytes]).await.unwrap_err().is_poisoned());
            });
        }
    }
}

#[test]
fn a_follower_returns_no_entry_that_was_pruned_after_its_last_read() {
    check(&ALL, async |bench| {
        let wal = bench.open(3).await;
        let mut follower = wal.follow(1);
        assert_eq!(follower.next_index().await, 1);
        wal.prune(2).await.unwrap();
        assert!(
            matches!(follower.next().await, Err(Error::Follow(FollowError::Pruned { first })) if first.get() == 3)
        );
    });
}

#[test]
fn the_drop_of_the_last_handle_closes_the_log() {
    for commit in [CommitPolicy::StrictSync, CommitPolicy::NoSync] {
        check(&[Kind::Threads, Kind::Send], async |bench| {
            for round in 1..=20 {
                let (wal, outcome) = bench.open_with(small().commit(commit)).await;
                assert_eq!(outcome, if round == 1 { OpenOutcome::Created } else { OpenOutcome::Clean });
                assert_eq!(wal.append(payload(round)).await.unwrap().get(), round);
            }
        });
    }
}

/// With a blocking drop, this test would never release the disk.
#[test]
fn a_drop_on_an_executor_does_not_wait_for_the_disk() {
    check(&[Kind::Threads, Kind::Send], async |bench| {
        let (hold, last): (_, Box<dyn std::any::Any>) = match bench.open(1).await {
            Handle::Threads(wal) => {
                let mut ticket = wal.append_ticket(b"awaited").unwrap();
                (&mut ticket).await.unwrap();
                (bench.control.hold(Event::Write), Box::new(ticket))
            }
            other => (bench.control.hold(Event::Write), Box::new(other)),
        };
        drop(last);
        hold.reached().await;
        drop(hold);
        assert_eq!(bench.open_with(small()).await.1, OpenOutcome::Clean);
    });
}

#[test]
#[cfg(target_os = "linux")]
fn idle_followers_share_a_descriptor_and_hold_no_buffer() {
    check(&ALL, async |bench| {
        bench.open(2).await.close().await.unwrap();
        let wal = bench.open(0).await;
        let start = |mut follower: handles::AnyFollower| {
            spawn_local(async move {
                assert_eq!([follower.next_index().await, follower.next_index().await], [1, 2]);
                follower
            })
        };
        let mut followers = Vec::new();
        for task in (0..100).map(|_| start(wal.follow(1))).collect::<Vec<_>>() {
            followers.push(task.await.unwrap());
        }
        let targets =
            fs::read_dir("/proc/self/fd").unwrap().filter_map(|fd| fs::read_link(fd.ok()?.path()).ok());
        let segment = bench.segment(1).canonicalize().unwrap();
        assert!(targets.filter(|target| *target == segment).count() <= 3);
        // These two show their buffers. `LocalFollower` has the same cursor.
        let shown = match &followers[0] {
            handles::AnyFollower::Threads(follower, _) => Some(format!("{follower:?}")),
            handles::AnyFollower::Async(follower, _) => Some(format!("{follower:?}")),
            _ => None,
        };
        let is_empty =
            |shown: String| shown.contains("chunk: Chunk { bytes: b\"\"") && !shown.contains("owner: Some");
        assert!(shown.is_none_or(is_empty));
    });
}

#[test]
fn an_append_wakes_only_the_followers_that_it_satisfies() {
    check(&[Kind::Send, Kind::Local], async |bench| {
        let wal = bench.open(0).await;
        let (count, mut follower) = (Arc::<WakeCount>::default(), wal.follow(3));
        let (waker, mut next) = (Waker::from(Arc::clone(&count)), pin!(follower.next()));
        // A spent budget of the thread would wake the follower once.
        while count.0.swap(0, Ordering::SeqCst) > 0 || Arc::strong_count(&count) < 3 {
            assert!(next.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
        }
        for index in 1..=3 {
            assert_eq!(count.0.load(Ordering::SeqCst), 0);
            wal.append(payload(index)).await.unwrap();
        }
        assert_eq!(count.0.load(Ordering::SeqCst), 1);
        assert_eq!(next.await.unwrap().unwrap().index.get(), 3);
    });
}

#[test]
fn a_wait_for_an_entry_shares_the_fate_of_its_append() {
    for fault in [None, Some((Event::Write, ErrorKind::StorageFull))] {
        check(&[Kind::Threads, Kind::Local], async |bench| {
            let wal = bench.open(1).await;
            let wait = |index| match wal.clone() {
                Handle::Threads(wal) => spawn_local(blocking(move || wal.wait_durable(Index::new(index)))),
                Handle::Local(wal) => spawn_local(async move { wal.wait_durable(Index::new(index)).await }),
                _ => unreachable!(),
            };
            wait(1).await.unwrap().unwrap();
            let (hold, writer) = (bench.control.hold(Event::Write), wal.clone());
            let append = spawn_local(async move { writer.append(payload(2)).await });
            hold.reached().await;
            let (second, third) = (wait(2), wait(3));
            let_others_run().await;
            assert!(!second.is_finished());
            bench.control.fail(fault);
            drop(hold);
            assert_eq!(append.await.unwrap().is_ok(), fault.is_none());
            bench.control.fail(None);
            assert!(!third.is_finished());
            while wal.next_index() <= 3 {
                wal.append(payload(3)).await.unwrap();
            }
            third.await.unwrap().unwrap();
            // A thread may have begun its wait only after the failure.
            let second = second.await.unwrap();
            assert!(second.is_ok() == fault.is_none() || (bench.kind == Kind::Threads && second.is_ok()));
        });
    }
}

#[test]
fn each_counter_of_the_metrics_is_exact() {
    check(&SHARED, async |bench| {
        let reports = Arc::new(AtomicUsize::new(0));
        let of_hook = Arc::clone(&reports);
        let hook = SlowSync::new(Duration::ZERO, move |_| _ = of_hook.fetch_add(1, Ordering::SeqCst));
        let (wal, _) = bench.open_with(small().slow_sync(hook)).await;
        for index in 1..=4 {
            wal.append(payload(index)).await.unwrap();
        }
        let metrics = wal.metrics().await.unwrap();
        assert_eq!((metrics.appended_records, metrics.appended_bytes), (4, 4 * 1200));
        assert_eq!((metrics.rotations, metrics.recoveries, metrics.slow_syncs), (2, 0, 4));
        assert!(metrics.operations > 4 + 2 * 4, "a rotation has at least four operations: {metrics:?}");
        assert_eq!((metrics.group_bytes.sum(), metrics.group_records.sum()), (4 * 1240, 4));
        for histogram in
            [metrics.sync_latency_ns, metrics.write_latency_ns, metrics.group_bytes, metrics.group_records]
        {
            assert!(histogram.count() == 4 && histogram.sum() > 0, "{metrics:?}");
        }
        assert_eq!(reports.load(Ordering::SeqCst), 4);
        // The second of these appends waits for the sync of the first.
        let hold = bench.control.hold(Event::Sync);
        let append = |index| {
            let wal = wal.clone();
            spawn_local(async move { wal.append(payload(index)).await.unwrap() })
        };
        let first = append(5);
        hold.reached().await;
        let second = append(6);
        until("the second append is staged", || wal.next_index() == 7).await;
        drop(hold);
        first.await.unwrap();
        second.await.unwrap();
        assert!(wal.metrics().await.unwrap().queue_wait_ns.count() > metrics.queue_wait_ns.count());
        bench.control.fail(Some((Event::Write, ErrorKind::Other)));
        wal.close().await.unwrap_err();
        bench.control.fail(None);
        assert_eq!(bench.open(0).await.metrics().await.unwrap().recoveries, 1);
    });
}
