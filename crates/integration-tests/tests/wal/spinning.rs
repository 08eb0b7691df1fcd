//! A loop over an asynchronous call that never waits lets other tasks run.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use samestep_memory_providers::MemoryWorld;
use samestep_provider_traits::{Providers, StorageProvider};
use samestep_wal::{AsyncWal, CommitPolicy, Index, SendWal, StateRecord, Wal};

use crate::support::small;

/// The budget of a task that is known to loop and of the calls that know no provider, and the call that finds none.
const CALLS_MAX: u32 = 128 + 2;
const FIRST: Index = Index::new(1);
const FAR: Index = Index::new(1 << 40);

/// Repeats each call, and fails unless its task returns to the executor at least once per [`CALLS_MAX`] calls.
macro_rules! check {
    ($($call:expr),+ $(,)?) => {$(
        let streak = Cell::new(0);
        let calls = async {
            for _ in 0..2 * CALLS_MAX {
                let _ = $call.await;
                streak.set(streak.get() + 1);
                assert!(streak.get() <= CALLS_MAX, "a loop over `{}` keeps the thread", stringify!($call));
            }
        };
        drive(&streak, Box::pin(calls)).await;
    )+};
}

async fn drive(streak: &Cell<u32>, mut calls: Pin<Box<dyn Future<Output = ()> + '_>>) {
    poll_fn(|cx| {
        streak.set(0);
        calls.as_mut().poll(cx)
    })
    .await;
}

fn state() -> StateRecord {
    StateRecord { index: FIRST, aux: 0, payload: Vec::new() }
}

#[test]
fn calls_of_an_async_log_yield() {
    MemoryWorld::new(1).block_on(|providers| async move {
        let storage = providers.storage().clone();
        // A task's first budget is far larger, so spend it.
        poll_fn(|cx| {
            while storage.poll_budget(cx).is_ready() {}
            Poll::Ready(())
        })
        .await;
        let options = small().segment_bytes(1 << 20).commit(CommitPolicy::NoSync);
        check![AsyncWal::open(storage.clone(), "log", options.clone().segment_bytes(1))];
        let (mut wal, _) = AsyncWal::open(storage.clone(), "log", options).await.unwrap();
        check![wal.append(b"x"), wal.append_batch(&[]), wal.put_state(0, &state()), wal.truncate_suffix(FAR)];
        check![
            wal.mark_snapshot(FAR, 0, b""),
            wal.sync(),
            wal.flush(),
            wal.rotate(),
            wal.tick(Duration::ZERO)
        ];
        check![wal.read(FAR), wal.entries(FIRST..FIRST, 0), wal.reader(FIRST), wal.reader_exact(FAR)];
        let (mut reader, mut follower) = (wal.reader(FIRST).await.unwrap(), wal.follow(FIRST));
        check![
            reader.next_entry(),
            reader.next_entry_owned(),
            follower.next_entry(&wal),
            follower.next_entry_owned(&wal)
        ];
        wal.close().await.unwrap();
        // This log refuses each change, like a poisoned one.
        let (mut wal, _) = AsyncWal::open_read_only(storage, "log").await.unwrap();
        check![
            wal.append(b"x"),
            wal.put_state(0, &state()),
            wal.truncate_suffix(FIRST),
            wal.prune_through(FIRST)
        ];
        check![wal.restart_at(FAR), wal.sync(), wal.flush(), wal.rotate(), wal.mark_snapshot(FIRST, 0, b"")];
    });
}

#[test]
fn calls_without_a_provider_yield() {
    let dir = tempfile::tempdir().unwrap();
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(async {
        let (wal, _) = Wal::open(dir.path(), small()).unwrap();
        let mut ticket = wal.append_ticket(b"x").unwrap();
        check![(&mut ticket)];
        drop((ticket, wal));
        let (wal, _) = SendWal::open(dir.path(), small()).await.unwrap();
        let mut follower = wal.follow(FAR);
        wal.clone().close().await.unwrap();
        check![
            follower.next_entry(),
            wal.append(b"x"),
            wal.put_state(0, state()),
            wal.truncate_suffix(FIRST)
        ];
        check![wal.prune_through(FIRST), wal.entries(FIRST..FAR, 0), wal.run(|_| ()), wal.clone().close()];
    });
}
