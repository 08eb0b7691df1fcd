//! The drop of a log's last handle.

use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use samestep_test_support::wait_until;
use samestep_wal::{CommitPolicy, Index, LogId, OpenOutcome, Options, SendWal, Wal};

use crate::support::disk::SimDisk;
use crate::support::hooked::Hooked;

/// No test lasts as long as this interval.
const INTERVAL: CommitPolicy = CommitPolicy::Interval(Duration::from_secs(1 << 20));

fn options(policy: CommitPolicy) -> Options {
    Options::create(LogId::new([7; 16])).commit(policy).segment_bytes(16 << 10)
}

/// The number of entries on `disk`, and whether the log was closed.
fn found(disk: &SimDisk) -> (u64, bool) {
    let (_, report) = Wal::open_on(SimDisk::from_image(&disk.image()), Options::default()).unwrap();
    (report.next_index.get() - 1, report.outcome == OpenOutcome::Clean)
}

#[test]
fn only_the_drop_of_the_last_handle_closes_the_log() {
    for policy in [INTERVAL, CommitPolicy::NoSync] {
        let disk = SimDisk::default();
        let (wal, _) = Wal::open_on(disk.clone(), options(policy)).unwrap();
        wal.append(b"a").unwrap();
        disk.take_trace();
        drop(wal.clone());
        assert!(disk.take_trace().is_empty());
        drop(wal);
        assert_eq!(found(&disk), (1, true));
    }
}

#[test]
fn last_ticket_writes_the_records_of_several_segments() {
    for policy in [INTERVAL, CommitPolicy::NoSync, CommitPolicy::StrictSync] {
        for prepares_segments in [false, true] {
            let disk = SimDisk::default();
            let (wal, _) =
                Wal::open_on(disk.clone(), options(policy).prepares_segments(prepares_segments)).unwrap();
            let tickets: Vec<_> = (0..100).map(|_| wal.append_ticket(&[7; 500]).unwrap()).collect();
            drop(wal);
            drop(tickets);
            assert_eq!(found(&disk), (100, true), "{policy:?}");
        }
    }
}

#[test]
fn last_follower_of_a_send_wal_writes_the_buffer() {
    let disk = SimDisk::default();
    let follower = tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(async {
        let (wal, _) = SendWal::open_on(disk.clone(), options(INTERVAL)).await.unwrap();
        wal.run(|wal| wal.append(b"a")).await.unwrap();
        wal.follow(Index::new(1))
    });
    drop(follower);
    wait_until("the log is closed", || found(&disk) == (1, true));
}

#[test]
fn drop_ignores_a_failing_disk() {
    for policy in [INTERVAL, CommitPolicy::NoSync] {
        for kind in [io::ErrorKind::StorageFull, io::ErrorKind::Other] {
            let is_broken = Arc::new(AtomicBool::new(false));
            let fails = Arc::clone(&is_broken);
            let disk =
                Hooked::new(move |_| if fails.load(Ordering::SeqCst) { Err(kind.into()) } else { Ok(()) });
            let wal = disk.open(options(policy));
            wal.append(b"a").unwrap();
            wal.sync().unwrap();
            wal.append(b"b").unwrap();
            is_broken.store(true, Ordering::SeqCst);
            drop(wal);
            assert_eq!(found(&disk.disk), (1, false));
        }
    }
}

#[test]
fn waker_on_the_background_thread_can_drop_the_last_handle() {
    struct LastOwner(Mutex<Option<Wal<Hooked>>>);

    impl Wake for LastOwner {
        fn wake(self: Arc<Self>) {
            let wal = self.0.lock().unwrap().take().unwrap();
            wal.append(b"b").unwrap();
        }
    }

    for policy in [CommitPolicy::Interval(Duration::from_millis(1)), CommitPolicy::NoSync] {
        let gate = Arc::new(Mutex::new(()));
        let of_disk = Arc::clone(&gate);
        let disk = SimDisk::default();
        let gated = Hooked::wrap(disk.clone(), move |disk, op| {
            drop(of_disk.lock());
            disk.apply(op)
        });
        let (wal, _) = Wal::open_on(gated, options(policy)).unwrap();
        let shut = gate.lock().unwrap();
        let mut ticket = wal.append_ticket(b"a").unwrap();
        let waker = Waker::from(Arc::new(LastOwner(Mutex::new(Some(wal)))));
        assert!(Pin::new(&mut ticket).poll(&mut Context::from_waker(&waker)).is_pending());
        drop(ticket);
        drop(shut);
        wait_until("the log drops its disks", || Arc::strong_count(&gate) == 1);
        assert_eq!(found(&disk), (2, true));
    }
}
