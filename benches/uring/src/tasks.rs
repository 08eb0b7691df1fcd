//! Rows without a device: tasks, timers, and the shortest way through a ring.

use std::cell::Cell;
use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::path::Path;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use samestep_bench_harness::{Rng, Sample, Stopwatch};

use crate::peers::{Access, Peer};

/// Reads 8 bytes of `/dev/zero`, `count` times in sequence. Each read completes at once.
pub(crate) async fn round_trips<P: Peer>(peer: P, count: u64) -> Sample {
    let file = peer.open(Path::new("/dev/zero"), Access::Cached).await;
    let mut buf = peer.buf(&file, 8);
    let clock = Stopwatch::start();
    for _ in 0..count {
        let read;
        (read, buf) = peer.read(&file, buf, 0).await;
        assert_eq!(read, 8, "/dev/zero has no end");
    }
    let figures = clock.stop(count);
    assert_eq!(P::bytes(&buf)[..8], [0; 8], "zeros");
    figures
}

/// Runs `tasks` tasks that yield `each` times. A task wakes itself and waits for its next turn.
pub(crate) async fn yields<P: Peer>(peer: P, tasks: u64, each: u64) -> Sample {
    let clock = Stopwatch::start();
    let yielding = || async move {
        let mut yields = 0;
        for _ in 0..each {
            yield_now().await;
            yields += 1;
        }
        yields
    };
    let mut sum = 0;
    for task in (0..tasks).map(|_| peer.spawn(yielding())).collect::<Vec<_>>() {
        sum += task.await;
    }
    assert_eq!(sum, tasks * each, "each yields as often as requested");
    clock.stop(sum)
}

/// Spawns tasks from within a task, `batch` at a time, and awaits their outputs.
pub(crate) async fn spawns<P: Peer>(peer: P, batch: u64, count: u64) -> Sample {
    let clock = Stopwatch::start();
    let spawner = peer.clone();
    let spawned = peer.spawn(async move {
        let mut sum = 0;
        let mut tasks = Vec::with_capacity(usize::try_from(batch).expect("a batch is small"));
        for first in (0..count).step_by(usize::try_from(batch).expect("a batch is small")) {
            if batch == 1 {
                sum += spawner.spawn(async move { first }).await;
                continue;
            }
            tasks.extend((first..first + batch).map(|number| spawner.spawn(async move { number })));
            for task in tasks.drain(..) {
                sum += task.await;
            }
        }
        sum
    });
    assert_eq!(spawned.await, count * (count - 1) / 2, "each gives its number");
    clock.stop(count)
}

/// Runs 1000 tasks, each of which sleeps `each` times for one to four milliseconds.
pub(crate) async fn timers_fired<P: Peer>(peer: P, each: u64) -> Sample {
    let clock = Stopwatch::start();
    let late = Rc::new(Cell::new(Duration::ZERO));
    let sleep_all = |task| {
        let (peer, late) = (peer.clone(), Rc::clone(&late));
        async move {
            let mut rng = Rng::new(task);
            // Only some tasks measure how late their timers fire, so that reading the clock does not distort the
            // figures.
            let looks = task % LOOK == 0;
            for _ in 0..each {
                let duration = Duration::from_micros(1000 + rng.below(3000));
                let before = looks.then(Instant::now);
                peer.sleep(duration).await;
                if let Some(before) = before {
                    let slept = before.elapsed();
                    assert!(slept >= duration, "no timer fires early");
                    late.set(late.get() + (slept - duration));
                }
            }
            each
        }
    };
    let mut sum = 0;
    for task in (0..TIMERS).map(|task| peer.spawn(sleep_all(task))).collect::<Vec<_>>() {
        sum += task.await;
    }
    assert_eq!(sum, TIMERS * each, "each slept as often as requested");
    let looks = each * TIMERS.div_ceil(LOOK);
    clock.stop(sum).with(LATE, late.get().as_secs_f64() * 1e6 / looks as f64)
}

/// Sets `count` timers of at least ten seconds, and cancels each after 1000 more are set.
pub(crate) async fn timers_cancelled<P: Peer>(peer: P, count: u64) -> Sample {
    let clock = Stopwatch::start();
    let setter = peer.clone();
    let set = peer.spawn(async move {
        let (mut rng, mut set, mut sleeps) = (Rng::new(1), 0, VecDeque::new());
        for _ in 0..count {
            let until = Duration::from_micros(10_000_000 + rng.below(1_000_000));
            let mut sleep: Pin<Box<dyn Future<Output = ()>>> = Box::pin(setter.sleep(until));
            set += u64::from(poll_once(&mut sleep).await.is_pending());
            sleeps.push_back(sleep);
            if sleeps.len() as u64 > TIMERS {
                drop(sleeps.pop_front());
            }
        }
        set
    });
    assert_eq!(set.await, count, "none fires");
    clock.stop(count)
}

/// Waits for `milliseconds`, in which nothing happens.
pub(crate) async fn idle<P: Peer>(peer: P, milliseconds: u64) -> Sample {
    // Gives the runtime time to finish its start-up.
    peer.sleep(Duration::from_millis(milliseconds / 5)).await;
    let clock = Stopwatch::start();
    peer.sleep(Duration::from_millis(milliseconds)).await;
    assert!(clock.elapsed() >= Duration::from_millis(milliseconds), "timed out");
    clock.stop(milliseconds)
}

/// Spawns `count` tasks that never end, and measures the memory per task.
pub(crate) async fn idle_tasks<P: Peer>(peer: P, count: u64) -> Sample {
    let before = crate::system::resident_bytes();
    let clock = Stopwatch::start();
    let mut tasks = Vec::with_capacity(usize::try_from(count).expect("it fits into memory"));
    tasks.extend((0..count).map(|number| {
        peer.spawn(async move {
            let state = [number; 4];
            std::future::pending::<()>().await;
            state.iter().sum()
        })
    }));
    // This task runs last, so each task before it has been polled.
    peer.spawn(async { 0 }).await;
    let figures = clock.stop(count);
    let bytes = crate::system::resident_bytes().saturating_sub(before);
    // The tasks never end, and some runtimes would wait for them.
    std::mem::forget(tasks);
    figures.with(BYTES, bytes as f64 / count as f64)
}

async fn yield_now() {
    let mut has_yielded = false;
    poll_fn(|cx: &mut Context<'_>| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

async fn poll_once<F: Future + Unpin>(future: &mut F) -> Poll<F::Output> {
    let mut future = pin!(future);
    poll_fn(|cx| Poll::Ready(future.as_mut().poll(cx))).await
}

/// One task in this many measures how late its timers fire.
const LOOK: u64 = 16;
/// Name of the figure for the average delay of a timer, in microseconds.
pub(crate) const LATE: &str = "late_us";
/// Name of the figure for resident bytes per operation.
pub(crate) const BYTES: &str = "bytes";
pub(crate) const TIMERS: u64 = 1000;
