//! One caller meets a full disk, and records of another are rolled back. No sync may then succeed for that one.

use std::io;
use std::time::Duration;

use samestep_memory_providers::{MemoryDisk, MemoryWorld};
use samestep_provider_traits::Providers;
use samestep_wal::{AsyncWal, CommitPolicy, Error, Index, StateRecord, SyncError, Wal};

use crate::support::hooked::Hooked;
use crate::support::small;
use crate::switch::{Switch, on_another_thread};

type Call = (&'static str, fn(&Wal<Hooked>) -> Result<(), Error>);

const ONE: Index = Index::new(1);
const LAZY: [CommitPolicy; 2] = [CommitPolicy::NoSync, CommitPolicy::Interval(Duration::from_secs(3600))];

/// Calls that write the buffer.
const WRITES: [Call; 9] = [
    ("read", |wal| Ok(wal.read(ONE).map(drop)?)),
    ("entries", |wal| Ok(wal.entries(ONE..Index::new(2), 99).map(drop)?)),
    ("reader", |wal| Ok(wal.reader(ONE).map(drop)?)),
    ("flush", |wal| Ok(wal.flush()?)),
    ("sync", |wal| Ok(wal.sync()?)),
    ("rotate", |wal| Ok(wal.rotate()?)),
    ("append", |wal| Ok(wal.append(&[7; 9000]).map(drop)?)),
    ("prune", |wal| Ok(wal.prune_through(Index::new(0))?)),
    ("restart", |wal| Ok(wal.restart_at(Index::new(9))?)),
];

/// Calls whose success would mean that entry 1 is in the log.
const CONFIRMS: [Call; 8] = [
    ("sync", |wal| Ok(wal.sync()?)),
    ("flush", |wal| Ok(wal.flush()?)),
    ("rotate", |wal| Ok(wal.rotate()?)),
    ("wait_durable", |wal| Ok(wal.wait_durable(ONE)?)),
    ("append", |wal| Ok(wal.append(b"next").map(drop)?)),
    ("append_ticket", |wal| Ok(wal.append_ticket(b"next").map(drop)?)),
    ("put_state", |wal| Ok(wal.put_state(1, &StateRecord { index: ONE, aux: 0, payload: Vec::new() })?)),
    ("truncate_suffix", |wal| Ok(wal.truncate_suffix(Index::new(9))?)),
];

/// Lets `other` lose entry 1, and then put its own record there.
fn lose_and_reuse(other: &Wal<Hooked>, full: &Switch, (_, write): Call) {
    let _full = full.during(|| write(other));
    let _reported = other.sync();
    assert_eq!(other.append(b"another record").unwrap(), ONE);
    other.sync().unwrap();
}

#[test]
fn the_writer_gets_the_error_once_although_another_caller_met_it() {
    for (commit, sharing) in
        LAZY.into_iter().flat_map(|commit| ["handle", "thread", "nothing"].map(|it| (commit, it)))
    {
        for (write, (name, confirm)) in WRITES.into_iter().flat_map(|write| CONFIRMS.map(|it| (write, it))) {
            let (disk, full) = Switch::full_disk();
            let wal = disk.open(small().commit(commit));
            let other = wal.clone();
            wal.append(b"lost").unwrap();
            match sharing {
                "handle" => on_another_thread(|| lose_and_reuse(&wal, &full, write)),
                "thread" => lose_and_reuse(&other, &full, write),
                _ => on_another_thread(|| lose_and_reuse(&other, &full, write)),
            }
            let what = format!("{commit:?}, shared {sharing}: {}, then {name}", write.0);
            assert!(confirm(&wal).is_err_and(|error| error.is_no_space()), "{what}");
            confirm(&wal).unwrap_or_else(|error| panic!("{what}, repeated: {error}"));
        }
    }
}

#[test]
fn a_clone_that_syncs_or_closes_for_the_writer_gets_the_error() {
    for closes in [false, true] {
        let (disk, full) = Switch::full_disk();
        let wal = disk.open(small().commit(CommitPolicy::NoSync));
        let other = wal.clone();
        wal.append(b"lost").unwrap();
        on_another_thread(|| lose_and_reuse(&other, &full, WRITES[4]));
        let clone = wal.clone();
        let outcome = on_another_thread(move || if closes { clone.close() } else { clone.sync() });
        assert!(matches!(outcome, Err(SyncError::NoSpace(_))), "{outcome:?}");
    }
}

#[test]
fn callers_that_lost_nothing_can_append() {
    let (disk, full) = Switch::full_disk();
    let root = disk.open(small().commit(CommitPolicy::NoSync));
    let writer = root.clone();
    on_another_thread(|| {
        writer.append(b"lost").and_then(|_| full.during(|| writer.append(&[7; 9000]))).unwrap_err()
    });
    root.append(b"kept").unwrap();
    let _first = root.clone();
    for _ in 0..3 {
        let request = root.clone();
        on_another_thread(move || request.sync()).unwrap();
    }
}

#[test]
fn a_sync_reports_a_lost_record_unless_its_ticket_has() {
    for is_reported in [false, true] {
        let (disk, full) = Switch::full_disk();
        let wal = disk.open(small());
        let other = wal.clone();
        let ticket = wal.append_ticket(b"lost").unwrap();
        on_another_thread(|| full.during(|| other.append(b"refused"))).unwrap_err();
        if is_reported {
            assert!(matches!(ticket.wait(), Err(SyncError::NoSpace(_))));
            assert!(matches!(ticket.wait(), Err(SyncError::NoSpace(_))));
        }
        drop(ticket);
        assert_eq!(wal.sync().is_ok(), is_reported);
        wal.sync().unwrap();
    }
}

#[test]
fn an_asynchronous_read_or_tick_leaves_the_error_for_the_sync() {
    for call in ["read", "entries", "reader", "tick"] {
        let disk = MemoryDisk::new();
        MemoryWorld::with_disk(1, disk.clone()).block_on(|providers| async move {
            let options = small().commit(CommitPolicy::Interval(Duration::ZERO));
            let (mut wal, _) = AsyncWal::open(providers.storage().clone(), "log", options).await.unwrap();
            wal.append(b"lost").await.unwrap();
            disk.fail_after(0, io::ErrorKind::StorageFull);
            let has_failed = match call {
                "read" => wal.read(ONE).await.is_err(),
                "entries" => wal.entries(ONE..Index::new(2), 99).await.is_err(),
                "reader" => wal.reader(ONE).await.is_err(),
                _ => wal.tick(Duration::ZERO).await.is_err(),
            };
            assert!(has_failed, "{call}");
            assert!(matches!(wal.sync().await, Err(SyncError::NoSpace(_))), "{call}");
            wal.sync().await.unwrap();
        });
    }
}
