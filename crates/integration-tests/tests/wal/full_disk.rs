//! A full disk removes no acknowledged change, and keeps no change whose call failed.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::task::{Context, Waker};
use std::time::Duration;

use samestep_memory_providers::{MemoryDisk, MemoryWorld};
use samestep_provider_traits::Providers;
use samestep_test_support::wait_until;
use samestep_wal::{AsyncWal, CommitPolicy, Error, Index, Op, SendWal, StateRecord, SyncError, Wal};

use crate::model::{ByIndex, Call, Model, contents, try_run};
use crate::support::disk::{SimDisk, Tear, crash_images};
use crate::support::hooked::Hooked;
use crate::support::small;
use crate::switch::Switch;
use crate::tickets::block_on;

type Write = (&'static str, fn(&Wal<Hooked>) -> Result<(), Error>);

const ONE: Index = Index::new(1);
const LAZY: [CommitPolicy; 2] = [CommitPolicy::NoSync, CommitPolicy::Interval(Duration::from_secs(3600))];

/// One change of each kind, after three durable entries.
const CHANGES: [Call; 5] = [
    Call::Append { seed: 1, len: 9 },
    Call::State { slot: 1, seed: 2 },
    Call::Truncate { back: 2 },
    Call::Batch { seed: 3, lens: [5, 6, 7] },
    Call::Mark { back: 0, seed: 4 },
];

/// Calls that must write the buffer, and so fail on a full disk.
const WRITES: [Write; 9] = [
    ("flush", |wal| Ok(wal.flush()?)),
    ("sync", |wal| Ok(wal.sync()?)),
    ("rotate", |wal| Ok(wal.rotate()?)),
    ("append that fills the buffer", |wal| Ok(wal.append(&[7; 1500]).map(drop)?)),
    ("append that fills the segment", |wal| Ok(wal.append(&[7; 9000]).map(drop)?)),
    ("put_state", |wal| Ok(wal.put_state(1, &StateRecord { index: ONE, aux: 0, payload: vec![7; 1500] })?)),
    ("mark_snapshot", |wal| Ok(wal.mark_snapshot(ONE, 0, &[7; 1500])?)),
    ("prune", |wal| Ok(wal.prune_through(Index::new(0))?)),
    ("restart", |wal| Ok(wal.restart_at(Index::new(9))?)),
];

fn payloads(wal: &Wal<Hooked>) -> Vec<Vec<u8>> {
    let found = contents(&mut wal.clone(), ByIndex::Too).unwrap();
    found.entries.into_values().map(|(_, payload)| payload).collect()
}

fn assert_durable(disk: &Hooked, model: &Model, what: &str) {
    for image in crash_images(&disk.disk.0.borrow(), Tear::Sectors, 2) {
        let (mut wal, _) = Wal::open_on(SimDisk::from_image(&image), small()).unwrap();
        assert_eq!(&contents(&mut wal, ByIndex::No).unwrap(), model, "{what}");
    }
}

#[test]
fn changes_stay_readable_and_every_sync_fails_until_they_are_written() {
    let kinds = [io::ErrorKind::StorageFull, io::ErrorKind::PermissionDenied];
    for (commit, kind) in LAZY.into_iter().zip(kinds) {
        for (count, (name, write)) in (1..=CHANGES.len()).flat_map(|count| WRITES.map(|it| (count, it))) {
            let what = format!("{commit:?}, {count} changes, then {name}");
            let full = Arc::new(Switch::default());
            let switch = Arc::clone(&full);
            let disk = Hooked::new(move |op| match op {
                Op::WriteAt { .. } if switch.is_on.load(SeqCst) => Err(kind.into()),
                _ => Ok(()),
            });
            let (mut wal, mut model) = (disk.open(small().commit(commit).buffer_bytes(1000)), Model::new());
            for &call in
                [Call::Batch { seed: 0, lens: [1, 2, 3] }, Call::Sync].iter().chain(&CHANGES[..count])
            {
                try_run(&wal, call).unwrap();
                model.apply(call);
            }
            full.during(|| {
                assert!(write(&wal).is_err_and(|error| !error.is_poisoned()), "{what}");
                assert!(wal.sync().is_err() && wal.sync().is_err() && wal.flush().is_err(), "{what}");
                assert!(wal.append(b"refused").is_err() && wal.append_ticket(b"refused").is_err(), "{what}");
                assert_eq!(contents(&mut wal, ByIndex::Too).unwrap(), model, "{what}");
            });
            for call in [CHANGES[0], Call::Sync] {
                try_run(&wal, call).unwrap();
                model.apply(call);
            }
            assert_durable(&disk, &model, &what);
        }
    }
}

/// The advice of earlier versions: after the error, continue from `next_index`.
#[test]
fn a_program_that_continues_from_next_index_stores_each_record_once() {
    let record = |index: u64| vec![u8::try_from(index).unwrap(); 300];
    for commit in [CommitPolicy::StrictSync, LAZY[0], LAZY[1]] {
        for (period, uses_tickets) in (2..8).flat_map(|period| [(period, false), (period, true)]) {
            let (disk, full) = Switch::full_disk();
            let wal = disk.open(small().commit(commit).buffer_bytes(1000));
            for round in 0..60 {
                full.is_on.store(round % period == 0, SeqCst);
                let store = || {
                    for index in (wal.next_index().get()..=40).take(2) {
                        if uses_tickets {
                            drop(wal.append_ticket(&record(index))?);
                        } else {
                            wal.append(&record(index))?;
                        }
                    }
                    if round % 3 == 0 {
                        wal.sync()?;
                    }
                    Ok::<_, Error>(())
                };
                assert!(store().err().is_none_or(|error| error.is_no_space()));
            }
            full.is_on.store(false, SeqCst);
            wal.sync().unwrap();
            assert!(full.hits.load(SeqCst) > 0);
            assert!(payloads(&wal).into_iter().eq((1..=40).map(record)), "{commit:?}, every {period}");
        }
    }
}

/// The other advice of earlier versions: repeat the call that failed.
#[test]
fn threads_that_repeat_failed_calls_store_each_record_once() {
    for commit in [CommitPolicy::StrictSync, CommitPolicy::NoSync] {
        let (disk, full) = Switch::full_disk();
        let (wal, _) = block_on(SendWal::open_on(disk, small().commit(commit))).unwrap();
        full.is_on.store(true, SeqCst);
        std::thread::scope(|scope| {
            for thread in 0..4_u8 {
                let wal = &wal;
                scope.spawn(move || {
                    for number in 0..5 {
                        let record = [thread, number];
                        let append = || match thread {
                            0 => block_on(wal.run(move |wal| wal.append(&record))).is_ok(),
                            _ => block_on(wal.append(&record)).is_ok(),
                        };
                        while !append() {}
                    }
                });
            }
            wait_until("several writes have failed", || full.hits.load(SeqCst) > 30);
            full.is_on.store(false, SeqCst);
        });
        let mut found = block_on(wal.run(payloads));
        found.sort();
        let expected = (0..4).flat_map(|thread| (0..5).map(move |number| vec![thread, number]));
        assert_eq!(found, expected.collect::<Vec<_>>(), "{commit:?}");
    }
}

#[test]
fn tickets_that_are_waited_for_in_order_and_repeated_store_each_record_once() {
    // With a long first record, some or all of the others wait for a new segment.
    for (first_bytes, is_awaited) in [9, 3000, 3900].into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let (disk, full) = Switch::full_disk();
        let wal = disk.open(small());
        wal.append(&vec![0; first_bytes]).unwrap();
        let records = [1, 2, 3, 4].map(|number| vec![number; 300]);
        let tickets = records.each_ref().map(|record| wal.append_ticket(record).unwrap());
        full.during(|| {
            for ticket in tickets {
                let outcome = if is_awaited { block_on(ticket) } else { ticket.wait() };
                assert!(matches!(outcome, Err(SyncError::NoSpace(_))));
            }
        });
        for record in &records {
            wal.append(record).unwrap();
        }
        wal.sync().unwrap();
        assert_eq!(payloads(&wal)[1..], records);
    }
}

#[test]
fn a_withdrawn_ticket_that_is_not_asked_fails_one_sync_of_each_handle() {
    let wait_durable: Write = ("wait_durable", |wal| Ok(wal.wait_durable(ONE)?));
    for (name, call) in WRITES[..3].iter().chain([&wait_durable]) {
        for is_dropped in [false, true] {
            let (disk, full) = Switch::full_disk();
            let wal = disk.open(small());
            let (other, last) = (wal.clone(), wal.clone());
            let [first, second] = [1, 2].map(|number| wal.append_ticket(&[number]).unwrap());
            full.during(|| assert!(first.wait().is_err()));
            let _held = (!is_dropped).then_some(second);
            assert!(call(&other).is_err_and(|error| error.is_no_space()), "{name}");
            assert_eq!(wal.append(b"next").unwrap(), ONE);
            assert!(call(&wal).is_err_and(|error| error.is_no_space()), "{name}");
            assert!(call(&wal).is_ok() && call(&other).is_ok(), "{name}");
            assert!(matches!(last.close(), Err(SyncError::NoSpace(_))), "{name}");
        }
    }
}

#[test]
fn a_ticket_keeps_its_record_if_an_acknowledged_change_follows() {
    // With a long first record, the others wait for a new segment.
    for (first_bytes, is_awaited) in [(9, false), (9, true), (3900, false), (3900, true)] {
        let (disk, full) = Switch::full_disk();
        let wal = disk.open(small());
        wal.append(&vec![1; first_bytes]).unwrap();
        let [mut pinned, dropped, mut newest] =
            [2, 3, 4].map(|number| wal.append_ticket(&[number; 300]).unwrap());
        drop(dropped);
        let wait =
            |ticket: &mut samestep_wal::Ticket<_>| if is_awaited { block_on(ticket) } else { ticket.wait() };
        full.during(|| {
            assert!(matches!(wait(&mut newest), Err(SyncError::NoSpace(_))));
            assert!(matches!(wait(&mut pinned), Err(SyncError::NoSpace(_))));
            assert!(pinned.try_outcome().is_none());
            assert!(matches!(wal.sync(), Err(SyncError::NoSpace(_))));
        });
        assert_eq!(wait(&mut pinned).unwrap(), Index::new(2));
        assert_eq!(wal.append(b"next").unwrap(), newest.index());
        assert!(matches!(newest.try_outcome(), Some(Err(SyncError::NoSpace(_)))));
        assert_eq!(payloads(&wal)[1..], [vec![2; 300], vec![3; 300], b"next".to_vec()]);
    }
}

#[test]
fn a_send_wal_keeps_what_run_has_staged_and_refuses_its_own_calls() {
    let vote = |aux| StateRecord { index: ONE, aux, payload: Vec::new() };
    let (disk, full) = Switch::full_disk();
    let (wal, _) = block_on(SendWal::open_on(disk, small().commit(CommitPolicy::NoSync))).unwrap();
    full.is_on.store(true, SeqCst);
    // This future is not polled while the change of `run` follows it.
    let mut early = pin!(wal.append(b"refused"));
    let first_poll = early.as_mut().poll(&mut Context::from_waker(Waker::noop()));
    let switch = Arc::clone(&full);
    let voted = wal.run(move |wal| {
        switch.is_on.store(false, SeqCst);
        wal.put_state(1, &vote(1))
    });
    block_on(voted).unwrap();
    assert!(first_poll.is_ready() || block_on(early).is_err());
    full.during(|| {
        assert!(block_on(wal.put_state(1, vote(2))).unwrap_err().is_no_space());
        assert!(block_on(wal.append(b"refused")).unwrap_err().is_no_space());
    });
    block_on(wal.run(Wal::sync)).unwrap();
    assert_eq!((wal.state(1), wal.indices()), (Some(vote(1)), ONE..ONE));
}

#[test]
fn an_interval_writes_the_buffer_once_there_is_space() {
    for first_bytes in [9, 3900] {
        let (disk, full) = Switch::full_disk();
        let wal = disk.open(small().commit(CommitPolicy::Interval(Duration::from_millis(1))));
        wal.append(&vec![1; first_bytes]).unwrap();
        wal.sync().unwrap();
        full.during(|| {
            let index = wal.append_ticket(&[2; 300]).unwrap().index();
            assert!(matches!(wal.wait_durable(index), Err(SyncError::NoSpace(_))));
        });
        wait_until("the record is durable", || wal.durable_index() == Some(Index::new(2)));
    }
}

#[test]
fn an_asynchronous_log_keeps_its_buffer() {
    for call in ["read", "entries", "reader", "tick", "append", "prune"] {
        let disk = MemoryDisk::new();
        MemoryWorld::with_disk(1, disk.clone()).block_on(|providers| async move {
            let options = small().commit(CommitPolicy::Interval(Duration::ZERO)).buffer_bytes(1000);
            let (mut wal, _) = AsyncWal::open(providers.storage().clone(), "log", options).await.unwrap();
            wal.append(b"kept").await.unwrap();
            disk.fail_after(0, io::ErrorKind::StorageFull);
            match call {
                "read" => assert_eq!(wal.read(ONE).await.unwrap().payload, b"kept".as_slice()),
                "entries" => assert_eq!(wal.entries(ONE..Index::new(2), 99).await.unwrap().len(), 1),
                "reader" => assert!(wal.reader(ONE).await.unwrap().next_entry().await.unwrap().is_some()),
                "tick" => assert!(wal.tick(Duration::ZERO).await.is_err()),
                "append" => assert!(wal.append(&[7; 1500]).await.is_err()),
                _ => wal.prune_through(Index::new(0)).await.unwrap(),
            }
            wal.sync().await.unwrap();
            assert_eq!((wal.durable_index(), wal.last_index()), (Some(ONE), Some(ONE)), "{call}");
        });
    }
}
