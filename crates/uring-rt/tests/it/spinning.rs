//! A loop over a call that never waits lets other tasks run. The contract suite `loops` has the calls of the provider
//! traits, and these tables have all other public calls.

use std::cell::Cell;
use std::future::{pending, poll_fn, ready};
use std::path::Path;
use std::pin::{Pin, pin};
use std::process::{Command, Stdio};
use std::task::{Context, Waker};
use std::time::Duration;

use samestep_provider_traits::{File, OpenOptions, Providers, StorageProvider, TcpListener, TimeProvider};
use samestep_uring_rt::sync::{self, Barrier, CancelToken, Gate, Mutex, Notify, OnceCell, RwLock, Semaphore};
use samestep_uring_rt::{
    ListenOptions, Merging, Mesh, MetricsEndpoint, Runtime, Shard, Sharded, Streaming, run_shards,
    shard_channel,
};

use crate::machine::{ANY_PORT, Machine, builders, drivers};

/// The documented number of calls per poll, and the call that finds no budget.
const CALLS_MAX: u32 = 128 + 2;

/// Repeats each call, and fails unless its task returns to the shard at least once per [`CALLS_MAX`] calls.
macro_rules! check {
    ($($call:expr),+ $(,)?) => {$(
        let streak = Cell::new(0);
        let calls = async {
            for _ in 0..2 * CALLS_MAX {
                let _ = $call.await;
                streak.set(streak.get() + 1);
                assert!(streak.get() <= CALLS_MAX, "a loop over `{}` keeps the shard", stringify!($call));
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

#[test]
fn locks_and_channels_yield() {
    Machine::Threads.world(async |_| {
        let (sender, mut receiver) = sync::unbounded_channel();
        check![sender.send(1), receiver.recv()];
        let (closed, mut ended) = (sync::channel(1).0, sync::channel::<u8>(1).1);
        let (mut watch, mut broadcast) = (sync::watch(0).1, sync::broadcast::<u8>(1).1);
        check![closed.send(1), ended.recv(), watch.changed(), watch.wait_for(|_| true), broadcast.recv()];
        let (mutex, lock, semaphore, cell) =
            (Mutex::new(0), RwLock::new(0), Semaphore::new(1), OnceCell::new());
        check![mutex.lock(), lock.read(), lock.write(), semaphore.acquire(1)];
        check![cell.get_or_try_init(async || Err(())), cell.get_or_init(async || 1)];
        let (token, notify) = (CancelToken::new(), Notify::new());
        check![token.run(ready(())), Barrier::new(1).wait(), Gate::new().close()];
        semaphore.close();
        token.cancel();
        let signal = || {
            notify.notify_one();
            notify.notified()
        };
        check![semaphore.acquire(1), token.cancelled(), token.run(pending::<()>()), signal()];
    });
}

#[test]
fn timers_tasks_and_processes_yield() {
    Machine::Threads.world(async |world| {
        let (time, process) = (world.time(), world.process());
        let mut sleep = pin!(time.sleep(Duration::ZERO));
        check![sleep.as_mut(), time.timeout(Duration::MAX, ready(())), world.task().run_blocking(|| ())];
        let mut child =
            process.spawn(Command::new("true").stdin(Stdio::piped()).stdout(Stdio::piped())).unwrap();
        let (stdin, stdout) = (child.stdin.take().unwrap(), child.stdout.take().unwrap());
        check![child.wait(), stdout.read(vec![0]), stdout.read(Vec::new())];
        check![stdin.write("x"), stdin.write(""), stdin.write_all("x"), stdin.write_all("")];
    });
}

#[test]
fn calls_on_files_yield() {
    for machine in drivers() {
        machine.world(async |world| {
            let (storage, invalid, streaming) =
                (world.storage(), Path::new("../invalid"), Streaming::default());
            let open = |options| storage.open(Path::new("file"), options);
            let (appended, null) = (open(OpenOptions::read_write().create().append()).await.unwrap(), || {
                std::fs::File::options().append(true).open("/dev/null").unwrap()
            });
            check![
                storage.hard_link(invalid, invalid),
                storage.remove_dir(invalid),
                storage.file_from(null())
            ];
            check![storage.create_unnamed(invalid, OpenOptions::read_write())];
            check![storage.create_immutable(invalid, streaming), storage.open_immutable(invalid)];
            let (file, closed) = (
                open(OpenOptions::read_write()).await.unwrap(),
                open(OpenOptions::read_write()).await.unwrap(),
            );
            file.write_all_at(vec![1; 4096], 0).await.0.unwrap();
            closed.clone().close().await.unwrap();
            for file in [&file, &closed] {
                check![
                    file.read_range(0..0),
                    file.read_range(0..1),
                    file.read_shared(0..0),
                    file.read_shared(0..1)
                ];
                check![
                    file.deallocate(0..0),
                    file.copy_range(0..1, &appended, 0),
                    file.copy_range(0..1, &closed, 0)
                ];
                let mut empty = file.read_many(std::iter::repeat(0..0), Merging::default());
                let mut ended = file.read_many([], Merging::default());
                check![empty.next(), ended.next(), poll_fn(|cx| ended.poll_next(cx))];
                let mut reader = file.stream_reader(0..4096, streaming);
                check![
                    reader.read(&mut []),
                    reader.read(&mut [0]),
                    reader.next_chunk(),
                    reader.read(&mut [0])
                ];
            }
            for file in [&file, &appended] {
                let mut writer = file.stream_writer(streaming);
                check![writer.write(b""), writer.write(b"x"), writer.advance(0)];
            }
            check![appended.stream_writer(streaming).finish()];
            let mut writer = storage.create_immutable(Path::new("sealed"), streaming).await.unwrap();
            check![writer.write(b"")];
            let sealed = writer.seal().await.unwrap();
            check![sealed.read(0..1), sealed.clone().close()];
        });
    }
}

#[test]
fn calls_on_sockets_yield() {
    for machine in drivers() {
        machine.with_runtime(async |world, runtime| {
            let (network, dir) = (world.network(), tempfile::tempdir().unwrap());
            let missing = dir.path().join("missing/socket");
            let endpoint = MetricsEndpoint::at(ANY_PORT);
            check![
                network.bind_unix(&missing),
                network.connect_unix(&missing),
                runtime.serve_metrics(&endpoint)
            ];
            check![network.listen(ANY_PORT, ListenOptions::new())];
            let bound = || std::net::TcpListener::bind(ANY_PORT).unwrap();
            let adopted = || network.listener_from(bound(), ListenOptions::new()).unwrap();
            let (near, _) = network.unix_datagram_pair().unwrap();
            check![near.send("x"), near.send_to("x", &missing), adopted().close()];
            check![network.unix_datagram_pair().unwrap().0.close()];
        });
    }
}

#[test]
fn calls_between_shards_yield() {
    run_shards(2, &builders()[0], async |shard| check_calls_from(&shard).await).unwrap();
}

/// The other shard ends at once, for `ended_shard`.
async fn check_calls_from(shard: &Shard) {
    if shard.number() == 1 {
        return;
    }
    let (mut sender, mut receiver) = (shard_channel(1).0, shard_channel::<u8>(1).1);
    let (mut senders, mut receivers) = Mesh::new(2, 1).join(0).unwrap();
    check![sender.send(1), receiver.recv(), senders.send_to(1, 1), senders.send_to(2, 1)];
    drop(senders);
    check![receivers.recv(), receivers.recv_from(1), receivers.recv_from(2), shard.ended_shard()];
    check![Sharded::join(shard, std::rc::Rc::new(1))];
    let caller = shard.caller();
    let (group, pointer) = (caller.service_group("group", 1), shard.share(1));
    let sharded = Sharded::start(&caller, async |_| 1).await.unwrap();
    for target in 0..3 {
        check![shard.submit_to(target, async || ()), caller.submit_in(&group, target, async || ())];
        check![caller.stats_of(target), caller.tasks_of(target), sharded.invoke_on(target, async |_| ())];
    }
    check![pointer.invoke(async |_| ()), sharded.invoke_on_all(async |_| ()), sharded.stop(async |_| ())];
}

#[test]
fn calls_to_a_shard_that_has_failed_yield() {
    let run = || {
        run_shards(2, &builders()[0], |shard| async move {
            assert!(shard.number() == 1, "on purpose");
            check![shard.failed_shard(), shard.submit_to(0, async || ())];
            HAS_PASSED.store(true, std::sync::atomic::Ordering::Relaxed);
        })
    };
    std::panic::catch_unwind(run).unwrap_err();
    assert!(HAS_PASSED.load(std::sync::atomic::Ordering::Relaxed));
}

static HAS_PASSED: std::sync::atomic::AtomicBool = std::sync::atomic::AtomicBool::new(false);

/// Another executor inside a task gets no new budget. Each call yields at most once, so it still makes progress.
#[test]
fn a_nested_executor_finishes_its_calls() {
    Machine::Threads.world(async |world| {
        let (mutex, (mut sender, mut receiver)) = (Mutex::new(0), shard_channel(1));
        let mut calls = pin!(async {
            for value in 0..1000 {
                *mutex.lock().await += 1;
                sender.send(value).await.unwrap();
                assert_eq!(world.time().timeout(Duration::MAX, receiver.recv()).await, Ok(Some(value)));
            }
        });
        assert!((0..=4000).any(|_| calls.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready()));
    });
}

#[test]
fn a_nested_runtime_leaves_the_budget_as_it_was() {
    Machine::Threads.world(async |_| {
        let (inner, mutex): (Runtime, _) = (Machine::Threads.runtime(), Mutex::new(0));
        let lock = || {
            inner.block_on(async {});
            mutex.lock()
        };
        check![lock()];
    });
}
