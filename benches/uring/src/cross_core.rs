//! Rows between two threads, each on its own core.

use std::thread;

use samestep_bench_harness::{Sample, Stopwatch};
use samestep_uring_rt::{Runtime, run_shards};

use crate::peers::{Peer, SPIN, Setup};
use crate::system;

/// Sends a number to the other thread and waits for the next one, `count` times.
pub(crate) fn ping_pong<P: Peer>(waiting: WaitMode, answering: Responder, count: u64) -> Sample {
    let ((tx, other_rx), (other_tx, rx)) = (P::channel(), P::channel());
    let other = thread::spawn(move || {
        P::run(setup(waiting, 1), |peer| async move {
            let (mut sender, mut receiver) = P::connect(other_tx, other_rx).await;
            let spawner = peer.clone();
            let answers = peer.spawn(async move {
                let mut answers = 0;
                while let Some(value) = P::receive(&mut receiver).await {
                    let answer = match answering {
                        Responder::AtOnce => value + 1,
                        Responder::ByTask => spawner.spawn(async move { value + 1 }).await,
                    };
                    P::send(&mut sender, answer).await;
                    answers += 1;
                }
                answers
            });
            answers.await
        })
    });
    let figures = P::run(setup(waiting, 0), |peer| async move {
        let (mut sender, mut receiver) = P::connect(tx, rx).await;
        let clock = Stopwatch::start();
        let asked = peer.spawn(async move {
            for value in 0..count {
                P::send(&mut sender, value).await;
                let answer = P::receive(&mut receiver).await;
                assert_eq!(answer, Some(value + 1), "each is answered, in order");
            }
            count
        });
        assert_eq!(asked.await, count, "all were answered");
        clock.stop(count)
    });
    assert_eq!(other.join().expect("it does not panic"), count, "all requests were answered");
    figures
}

/// Has the other shard compute the next number by `submit_to`, `count` times.
pub(crate) fn calls_of_ours(waiting: WaitMode, count: u64) -> Sample {
    let mut builder = Runtime::builder();
    if waiting == WaitMode::Awake {
        builder = builder.spin_before_park(SPIN);
    }
    let outputs = run_shards(2, &builder, move |shard| async move {
        system::pin(shard.number());
        if shard.number() == 1 {
            return None;
        }
        // The other shard has answered, so it has started.
        assert_eq!(shard.submit_to(1, || async { 1 }).await, Ok(1), "it answers");
        let clock = Stopwatch::start();
        for value in 0..count {
            let answer = shard.submit_to(1, move || async move { value + 1 }).await;
            assert_eq!(answer, Ok(value + 1), "each is answered");
        }
        Some(clock.stop(count))
    });
    outputs.expect("two shards start").swap_remove(0).expect("the first one measures")
}

/// Does the same by tokio's handle to a runtime on another thread.
#[cfg(feature = "peers")]
pub(crate) fn calls_of_tokio(count: u64) -> Sample {
    let runtime = || tokio::runtime::Builder::new_current_thread().build().expect("the runtime starts");
    let (other, (end, ended)) = (runtime(), tokio::sync::oneshot::channel::<()>());
    let handle = other.handle().clone();
    let other = thread::spawn(move || {
        system::pin(1);
        other.block_on(ended)
    });
    system::pin(0);
    let figures = runtime().block_on(async {
        let clock = Stopwatch::start();
        for value in 0..count {
            let answer = handle.spawn(async move { value + 1 }).await.expect("it does not panic");
            assert_eq!(answer, value + 1, "each is answered");
        }
        clock.stop(count)
    });
    drop(end);
    assert!(other.join().expect("it does not panic").is_err(), "it exits on request");
    figures
}

fn setup(waiting: WaitMode, core: usize) -> Setup {
    match waiting {
        WaitMode::Awake => Setup::Spinning(core),
        WaitMode::Asleep => {
            system::pin(core);
            Setup::Plain
        }
    }
}

/// How a thread waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WaitMode {
    /// It spins before it sleeps.
    Awake,
    Asleep,
}

/// Where the answer is computed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Responder {
    /// In the task that receives the question.
    AtOnce,
    /// In a new task per question, as for a call.
    ByTask,
}
