//! Poisons a log in each way, and then makes each call that changes it. The call must fail, and touch no file.

use std::io::{self, ErrorKind};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use samestep_memory_providers::MemoryWorld;
use samestep_provider_traits::{Providers, StorageProvider};
use samestep_wal::sans_io::{Failure, Log, Opening, StageError};
use samestep_wal::{
    AppendError, AsyncWal, CommitPolicy, Disk, Error, Index, Op, Options, SendWal, SnapshotMark, StateRecord,
    Wal,
};

use crate::faults::CLASSES;
use crate::model::{Call, try_run};
use crate::support::disk::SimDisk;
use crate::support::hooked::Hooked;
use crate::support::small;

#[derive(Clone, Copy, Debug)]
enum Way {
    Write,
    Sync(ErrorKind),
    /// A sync fails with `EMFILE`, after which the log would repeat any other operation.
    Descriptors,
    /// The driver panics, or abandons an operation.
    Driver,
}

/// Both drivers have these calls. Some have nothing to do in a healthy log.
const CALLS: [Call; 12] = [
    Call::Append { seed: 1, len: 5 },
    Call::Batch { seed: 2, lens: [1, 2, 3] },
    Call::State { slot: 1, seed: 3 },
    Call::Truncate { back: 0 },
    Call::Truncate { back: 2 },
    Call::Prune { front: 0 },
    Call::Prune { front: 1 },
    Call::Mark { back: 1, seed: 4 },
    Call::Restart { ahead: 0 },
    Call::Restart { ahead: 9 },
    Call::Rotate,
    Call::Sync,
];

#[test]
fn the_core_refuses_each_change() {
    fn staged(staged: Result<(), StageError>) -> bool {
        staged.is_err_and(|error| matches!(error, StageError::Append(AppendError::Poisoned(_))))
    }
    fn failed<T>(result: Result<T, Failure>) -> bool {
        result.is_err_and(|failure| matches!(failure, Failure::Poisoned(_)))
    }
    let calls: [fn(&mut Log) -> bool; 13] = [
        |log| staged(log.stage(&["entry".into()]).map(drop)),
        |log| staged(log.stage_state(1, &StateRecord { index: FIRST, aux: 0, payload: vec![] })),
        |log| is_poisoned(log.stage_truncate(FIRST)),
        |log| is_poisoned(log.stage_snapshot(&SnapshotMark { index: FIRST, aux: 0, payload: vec![] })),
        |log| is_poisoned(log.request_restart(Index::new(9))),
        |log| failed(log.prune_through(FIRST)),
        |log| failed(log.request_flush()),
        |log| failed(log.request_sync()),
        |log| failed(log.request_rotate()),
        |log| failed(log.handle_tick(Duration::ZERO)),
        |log| failed(log.stage_close()),
        |log| failed(log.finish_close()),
        |log| failed(log.abandon_op()),
    ];
    for way in ways() {
        for (number, call) in calls.iter().enumerate() {
            let mut log = poisoned_core(way, small().commit(CommitPolicy::Interval(HOUR)));
            assert!(call(&mut log), "{way:?}: call {number} is accepted");
            assert!(log.poison().is_some() && !log.wants_work() && log.poll_op().is_none(), "{way:?}");
        }
        let mut log = poisoned_core(way, small().prepares_segments(true));
        assert!(log.poll_spare_op().is_none(), "{way:?}");
    }
}

#[test]
fn a_wal_refuses_each_change() {
    let others: [fn(Wal<Hooked>) -> bool; 5] = [
        |wal| is_poisoned(wal.append_ticket(b"entry")),
        |wal| is_poisoned(wal.append_batch_ticket(&["entry".into()])),
        |wal| is_poisoned(wal.flush()),
        |wal| is_poisoned(wal.wait_durable(Index::new(99))),
        |wal| is_poisoned(wal.close()),
    ];
    let group = CommitPolicy::Group { max_bytes: 100 };
    for commit in [CommitPolicy::StrictSync, group, CommitPolicy::Interval(HOUR), CommitPolicy::NoSync] {
        for way in ways() {
            let (disk, has_failed) = failing(way);
            let wal = disk.open(small().commit(commit));
            wal.append_batch(&["one".into(), "two".into()]).unwrap();
            wal.sync().unwrap();
            has_failed.store(true, Ordering::SeqCst);
            let ticket = wal.append_ticket(b"lost").unwrap();
            assert!(!catch_unwind(AssertUnwindSafe(|| wal.sync())).is_ok_and(|synced| synced.is_ok()));
            let files = disk.disk.image();
            assert!(is_poisoned(ticket.try_outcome().unwrap()) && is_poisoned(ticket.wait()), "{way:?}");
            for call in CALLS {
                assert!(is_poisoned(try_run(&wal, call)), "{commit:?}, {way:?}: {call:?} is accepted");
            }
            for (number, call) in others.iter().enumerate() {
                assert!(call(wal.clone()), "{commit:?}, {way:?}: call {number} is accepted");
            }
            drop((ticket, wal));
            assert!(disk.disk.image() == files, "{commit:?}, {way:?}: a file has changed");
        }
    }
}

#[test]
fn a_send_wal_refuses_each_change_and_ends_its_followers() {
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(async {
        let (disk, has_failed) = failing(Way::Sync(ErrorKind::Other));
        let (wal, _) = SendWal::open_on(disk, small()).await.unwrap();
        wal.append(b"one").await.unwrap();
        has_failed.store(true, Ordering::SeqCst);
        assert!(is_poisoned(wal.append(b"lost").await));
        assert!(is_poisoned(wal.append_batch(&["entry".into()]).await));
        assert!(is_poisoned(wal.put_state(1, StateRecord { index: FIRST, aux: 0, payload: vec![] }).await));
        assert!(is_poisoned(wal.truncate_suffix(FIRST).await));
        assert!(is_poisoned(wal.prune_through(FIRST).await));
        let mut follower = wal.follow(Index::new(2));
        let next = pin!(follower.next_entry()).poll(&mut Context::from_waker(Waker::noop()));
        assert_eq!(next.map(is_poisoned), Poll::Ready(true));
        assert!(is_poisoned(wal.close().await));
    });
}

#[test]
fn an_async_wal_refuses_each_change() {
    MemoryWorld::new(1).block_on(|world| async move {
        let (storage, dir) = (world.storage(), Path::new("log"));
        let options = small().commit(CommitPolicy::Interval(HOUR));
        let (mut wal, _) = AsyncWal::open(storage.clone(), dir, options).await.unwrap();
        wal.append_batch(&["one".into(), "two".into()]).await.unwrap();
        // The sync of a removed file fails.
        for entry in storage.list(dir).await.unwrap() {
            storage.remove(&dir.join(entry.name)).await.unwrap();
        }
        assert!(is_poisoned(wal.sync().await));
        for call in CALLS {
            assert!(is_poisoned(crate::recorder::try_run(&mut wal, call).await), "{call:?} is accepted");
        }
        assert!(is_poisoned(wal.flush().await) && is_poisoned(wal.tick(HOUR).await));
        assert!(is_poisoned(wal.close().await));
        assert!(storage.list(dir).await.unwrap().is_empty());
    });
}

#[test]
fn a_close_fails_if_a_file_cannot_be_closed() {
    let is_closing = Arc::new(AtomicBool::new(false));
    let fails = Arc::clone(&is_closing);
    let wal = Hooked::new(move |op| match op {
        Op::Close { .. } if fails.load(Ordering::SeqCst) => Err(ErrorKind::Other.into()),
        _ => Ok(()),
    })
    .open(small());
    is_closing.store(true, Ordering::SeqCst);
    assert!(is_poisoned(wal.close()));
}

/// A later record keeps that of the ticket in the buffer, so the ticket outlives a full disk.
#[test]
fn a_ticket_that_waits_for_space_reports_the_poison() {
    let error = Arc::new(Mutex::new(None::<ErrorKind>));
    let of_writes = Arc::clone(&error);
    let disk = Hooked::new(move |op| match (op, *of_writes.lock().unwrap()) {
        (Op::WriteAt { .. }, Some(kind)) => Err(kind.into()),
        _ => Ok(()),
    });
    let wal = disk.open(small());
    let ticket = wal.append_ticket(b"pinned").unwrap();
    drop(wal.append_ticket(b"later").unwrap());
    *error.lock().unwrap() = Some(ErrorKind::StorageFull);
    assert!(ticket.wait().is_err() && ticket.try_outcome().is_none());
    *error.lock().unwrap() = Some(ErrorKind::Other);
    assert!(is_poisoned(wal.sync()));
    assert!(ticket.try_outcome().is_some_and(is_poisoned));
}

/// Each operation of a reader fails once, or reads nothing. A reader that continued might skip entries.
#[test]
fn a_reader_repeats_its_first_error() {
    let disk = SimDisk::default();
    let (wal, _) = Wal::open_on(disk.clone(), small().force_rotate_every(2)).unwrap();
    (0..5).for_each(|seed| try_run(&wal, Call::Append { seed, len: 9 }).unwrap());
    wal.close().unwrap();
    for is_short in [false, true] {
        let mut failures = 0;
        for at in 1..20 {
            let countdown = Arc::new(AtomicI64::new(0));
            let left = Arc::clone(&countdown);
            let hooked = Hooked::wrap(disk.fork(), move |disk: &mut SimDisk, op: &mut Op| {
                match (left.fetch_sub(1, Ordering::SeqCst), is_short, &op) {
                    (1, false, _) => Err(ErrorKind::Other.into()),
                    (1, true, Op::ReadAt { .. }) => Ok(0),
                    _ => disk.apply(op),
                }
            });
            let wal = hooked.open(small());
            let mut reader = wal.reader(FIRST).unwrap();
            countdown.store(at, Ordering::SeqCst);
            let mut next =
                || reader.next_entry().map(|entry| entry.is_some()).map_err(|error| error.to_string());
            let outcomes = [(); 7].map(|()| next());
            let entries = outcomes.iter().take_while(|outcome| **outcome == Ok(true)).count();
            assert!(outcomes[entries..].iter().all(|outcome| *outcome == outcomes[entries]), "{outcomes:?}");
            assert_eq!(outcomes[entries].is_ok(), entries == 5, "{outcomes:?}");
            failures += usize::from(entries < 5);
        }
        assert!(failures > 0);
    }
}

fn ways() -> impl Iterator<Item = Way> {
    CLASSES.map(Way::Sync).into_iter().chain([Way::Write, Way::Descriptors, Way::Driver])
}

/// A disk that fails once, after its flag is set. A log that repeated the operation would succeed.
fn failing(way: Way) -> (Hooked, Arc<AtomicBool>) {
    let flag = Arc::new(AtomicBool::new(false));
    let is_armed = Arc::clone(&flag);
    let disk = Hooked::new(move |op| {
        let is_hit = match way {
            Way::Write => matches!(op, Op::WriteAt { .. }),
            _ => matches!(op, Op::SyncData { .. }),
        };
        if !(is_hit && is_armed.swap(false, Ordering::SeqCst)) {
            return Ok(());
        }
        Err(match way {
            Way::Write => ErrorKind::Other.into(),
            Way::Sync(kind) => kind.into(),
            Way::Descriptors => io::Error::from_raw_os_error(EMFILE),
            Way::Driver => panic!("on purpose"),
        })
    });
    (disk, flag)
}

/// A core with one durable entry, which fills half of its segment. The commit of a second entry has failed.
fn poisoned_core(way: Way, options: Options) -> Log {
    let (mut disk, is_armed) = failing(way);
    let mut opening = Opening::new(options).unwrap();
    while let Some(mut op) = opening.poll_op() {
        let outcome = disk.perform(&mut op);
        opening.handle_completion(op, outcome).unwrap();
    }
    let (mut log, _) = opening.finish().unwrap();
    let drive = |log: &mut Log| {
        while let Some(mut op) = log.poll_op() {
            let outcome = disk.clone().perform(&mut op);
            log.handle_completion(op, outcome)?;
        }
        Ok::<_, Failure>(())
    };
    for payload in [&[1; 3000][..], b"lost"] {
        drive(&mut log).unwrap();
        log.stage(&[payload.into()]).unwrap();
        log.request_sync().unwrap();
    }
    match way {
        Way::Driver => drop(log.poll_op()),
        _ => is_armed.store(true, Ordering::SeqCst),
    }
    let failed = drive(&mut log).and_then(|()| log.abandon_op());
    assert!(matches!(failed, Err(Failure::Poisoned(_))), "{way:?}: {failed:?}");
    log
}

fn is_poisoned<T>(result: Result<T, impl Into<Error>>) -> bool {
    result.is_err_and(|error| error.into().is_poisoned())
}

const EMFILE: i32 = 24;
const FIRST: Index = Index::new(1);
const HOUR: Duration = Duration::from_secs(3600);
