//! Rows in which each shard has 64 calls to the next shard in flight. The threads are not pinned.

use std::sync::{Arc, Barrier};
use std::thread;

use samestep_bench_harness::{Sample, Stopwatch};
use samestep_provider_traits::{Providers, TaskProvider};
use samestep_uring_rt::{Runtime, run_shards};

use crate::peers::{Peer, Setup};

/// Each of 64 tasks per shard has the next shard compute `count` numbers by `submit_to`.
pub(crate) fn of_ours(shards: usize, count: u64) -> Sample {
    let builder = Runtime::builder();
    measure(shards, count, || {
        let ended = run_shards(shards, &builder, move |shard| async move {
            let world = shard.providers("/", 1).expect("the root is a directory");
            let spawn = |_| {
                let (shard, next) = (shard.clone(), (shard.number() + 1) % shards);
                world.task().spawn("", async move {
                    for value in 0..count {
                        assert_eq!(
                            shard.submit_to(next, move || async move { value + 1 }).await,
                            Ok(value + 1)
                        );
                    }
                })
            };
            for caller in (0..CALLERS).map(spawn).collect::<Vec<_>>() {
                caller.await.expect("each call is answered");
            }
        });
        ended.expect("the shards start");
    })
}

/// Does the same on one runtime of tokio per thread, by `Handle::spawn`.
#[cfg(feature = "peers")]
pub(crate) fn of_tokio(shards: usize, count: u64) -> Sample {
    measure(shards, count, || {
        let build = |_| tokio::runtime::Builder::new_current_thread().build().expect("the runtime starts");
        let runtimes: Vec<_> = (0..shards).map(build).collect();
        let end = &tokio::sync::Barrier::new(shards);
        thread::scope(|scope| {
            for (number, runtime) in runtimes.iter().enumerate() {
                let next = runtimes[(number + 1) % shards].handle();
                scope.spawn(move || {
                    runtime.block_on(async {
                        call_by_tokio(next, CALLERS, count).await;
                        end.wait().await;
                    });
                });
            }
        });
    })
}

/// Does the same on tokio's multi-threaded runtime. It chooses the thread of a call, which is mostly the caller's.
#[cfg(feature = "peers")]
pub(crate) fn of_tokio_workers(shards: usize, count: u64) -> Sample {
    measure(shards, count, || {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(shards).build();
        let runtime = runtime.expect("the runtime starts");
        runtime.block_on(call_by_tokio(runtime.handle(), CALLERS * shards as u64, count));
    })
}

#[cfg(feature = "peers")]
async fn call_by_tokio(target: &tokio::runtime::Handle, callers: u64, count: u64) {
    let spawn = |_| {
        let target = target.clone();
        tokio::spawn(async move {
            for value in 0..count {
                assert_eq!(target.spawn(async move { value + 1 }).await.ok(), Some(value + 1));
            }
        })
    };
    for caller in (0..callers).map(spawn).collect::<Vec<_>>() {
        caller.await.expect("each call is answered");
    }
}

/// Two threads keep 64 numbers each in flight through channels, without a task per call or per caller.
pub(crate) fn by_channels<P: Peer>(count: u64) -> Sample {
    // The ends that ask, and the ends that answer.
    let link = || {
        let ((ask, asked), (answer, answered)) = (P::channel(), P::channel());
        ((ask, answered), (answer, asked))
    };
    let ((first_asks, second_answers), (second_asks, first_answers)) = (link(), link());
    let end = Arc::new(Barrier::new(2));
    // Both threads connect the links in the same order.
    let start = |ends: [(P::Tx, P::Rx); 2], asks_first: bool| {
        let end = Arc::clone(&end);
        thread::spawn(move || {
            P::run(Setup::Plain, |peer| async move {
                let [one, other] = ends;
                let (one, other) = (P::connect(one.0, one.1).await, P::connect(other.0, other.1).await);
                let (asking, answering) = if asks_first { (one, other) } else { (other, one) };
                let answers = peer.spawn(answer::<P>(answering));
                ask::<P>(asking, CALLERS * count).await;
                assert_eq!(answers.await, CALLERS * count, "all were answered");
                end.wait();
            });
        })
    };
    measure(2, count, || {
        for thread in [start([first_asks, first_answers], true), start([second_answers, second_asks], false)]
        {
            thread.join().expect("it does not panic");
        }
    })
}

async fn ask<P: Peer>((mut sender, mut receiver): (P::Sender, P::Receiver), count: u64) {
    for value in 0..count + CALLERS {
        if let Some(asked) = value.checked_sub(CALLERS) {
            assert_eq!(P::receive(&mut receiver).await, Some(asked + 1), "each is answered, in order");
        }
        if value < count {
            P::send(&mut sender, value).await;
        }
    }
}

async fn answer<P: Peer>((mut sender, mut receiver): (P::Sender, P::Receiver)) -> u64 {
    let mut count = 0;
    while let Some(value) = P::receive(&mut receiver).await {
        P::send(&mut sender, value + 1).await;
        count += 1;
    }
    count
}

fn measure(shards: usize, count: u64, run: impl FnOnce()) -> Sample {
    let clock = Stopwatch::start();
    run();
    clock.stop(shards as u64 * CALLERS * count)
}

/// Calls in flight per shard.
pub(crate) const CALLERS: u64 = 64;
