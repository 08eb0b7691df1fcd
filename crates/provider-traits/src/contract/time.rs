//! Tests for every [`TimeProvider`].

use std::cell::{Cell, RefCell};
use std::future::{pending, poll_fn, ready};
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use super::{Case, HANG_TIMEOUT, Harness, Outcome, bounded, case};
use crate::{JoinHandle, Providers, TaskProvider, TimeProvider};

/// The test cases for clocks and timers. Pass them to [`check`](super::check).
pub fn cases<H: Harness>() -> Vec<Case<H>> {
    vec![
        case!(now_never_goes_back),
        case!(a_sleep_is_never_short),
        case!(a_sleep_of_zero_ends),
        case!(a_deadline_that_passed_ends_at_once),
        case!(sleeps_end_in_the_order_of_their_deadlines),
        case!(a_sleep_starts_at_its_first_poll),
        case!(a_future_in_time_gives_its_output),
        case!(a_future_that_is_ready_beats_a_limit_of_zero),
        case!(a_limit_that_passes_drops_the_future),
        case!(a_dropped_sleep_wakes_nobody),
        case!(a_loop_of_due_sleeps_lets_other_tasks_run),
        case!(a_loop_of_due_sleeps_lets_time_pass),
        case!(a_loop_of_due_sleeps_does_not_starve_a_timer_of_its_task),
    ]
}

async fn now_never_goes_back<P: Providers>(world: P) {
    let mut last = world.time().now();
    for _ in 0..100 {
        world.task().yield_now().await;
        let now = world.time().now();
        assert!(now >= last, "the clock went back from {last:?} to {now:?}");
        last = now;
    }
}

async fn a_sleep_is_never_short<P: Providers>(world: P) {
    for duration in [Duration::from_nanos(1), Duration::from_micros(700), Duration::from_millis(5)] {
        let start = world.time().now();
        world.time().sleep(duration).await;
        let slept = world.time().now() - start;
        assert!(slept >= duration, "a sleep of {duration:?} ended too early, after {slept:?}");
    }
}

async fn a_sleep_of_zero_ends<P: Providers>(world: P) {
    bounded(&world, "sleep", world.time().sleep(Duration::ZERO)).await;
}

async fn a_deadline_that_passed_ends_at_once<P: Providers>(world: P) {
    world.time().sleep(Duration::from_millis(1)).await;
    bounded(&world, "sleep_until", world.time().sleep_until(Duration::ZERO)).await;
    let deadline = world.time().now() + Duration::from_millis(2);
    world.time().sleep_until(deadline).await;
    assert!(world.time().now() >= deadline, "`sleep_until` returned before the deadline");
}

async fn sleeps_end_in_the_order_of_their_deadlines<P: Providers>(world: P) {
    // A sleep whose deadline has already passed ends at once, before sleeps that begin later. On a real clock this
    // happens if the machine stalls. Such an attempt proves nothing and is repeated.
    let mut began_in_time = false;
    while !began_in_time {
        let (ended, last_began) = (Rc::new(RefCell::new(Vec::new())), Rc::new(Cell::new(Duration::ZERO)));
        let start = world.time().now();
        let tasks: Vec<_> = [30_u64, 10, 20, 40]
            .into_iter()
            .map(|ms| {
                let (ended, last_began) = (Rc::clone(&ended), Rc::clone(&last_began));
                let time = world.time().clone();
                world.task().spawn("sleeper", async move {
                    last_began.set(time.now());
                    time.sleep_until(start + Duration::from_millis(ms)).await;
                    ended.borrow_mut().push(ms);
                })
            })
            .collect();
        for task in tasks {
            bounded(&world, "a sleeper", task).await.unwrap();
        }
        began_in_time = last_began.get() < start + Duration::from_millis(10);
        assert!(
            !began_in_time || *ended.borrow() == [10, 20, 30, 40],
            "sleeps ended in the order {:?}, not in that of their deadlines",
            ended.borrow()
        );
    }
}

async fn a_sleep_starts_at_its_first_poll<P: Providers>(world: P) {
    let sleep = world.time().sleep(Duration::from_millis(4));
    world.time().sleep(Duration::from_millis(6)).await;
    let start = world.time().now();
    sleep.await;
    assert!(
        world.time().now() - start >= Duration::from_millis(4),
        "a sleep must begin at its first poll, but this one began earlier"
    );
}

async fn a_future_in_time_gives_its_output<P: Providers>(world: P) {
    let time = world.time().clone();
    let slow = async move {
        time.sleep(Duration::from_millis(1)).await;
        7
    };
    assert_eq!(world.time().timeout(HANG_TIMEOUT, slow).await, Ok(7));
}

async fn a_future_that_is_ready_beats_a_limit_of_zero<P: Providers>(world: P) {
    assert_eq!(world.time().timeout(Duration::ZERO, ready(1)).await, Ok(1));
}

async fn a_limit_that_passes_drops_the_future<P: Providers>(world: P) {
    let (limit, held) = (Duration::from_millis(2), Rc::new(()));
    let start = world.time().now();
    let forever = {
        let held = Rc::clone(&held);
        async move {
            pending::<()>().await;
            drop(held);
        }
    };
    let elapsed = world.time().timeout(limit, forever).await.unwrap_err();
    assert!(world.time().now() - start >= limit, "`timeout` returned before its limit had passed");
    assert_eq!(elapsed.limit(), limit);
    assert_eq!(io::Error::from(elapsed).kind(), io::ErrorKind::TimedOut);
    assert_eq!(Rc::strong_count(&held), 1, "`timeout` did not drop the future after the limit");
}

async fn a_dropped_sleep_wakes_nobody<P: Providers>(world: P) {
    let time = world.time().clone();
    let task = world.task().spawn("impatient", async move {
        let _ = time.timeout(Duration::from_millis(1), time.sleep(Duration::from_secs(3600))).await;
    });
    bounded(&world, "the task", task).await.unwrap();
    let mut idle = world.task().spawn("idle", pending::<()>());
    world.time().sleep(Duration::from_millis(2)).await;
    assert!(!idle.is_finished());
    idle.abort();
    bounded(&world, "the aborted task", &mut idle).await.unwrap_err();
}

async fn a_loop_of_due_sleeps_lets_other_tasks_run<P: Providers>(world: P) {
    for wait in DUE_WAITS {
        let other = world.task().spawn("other", async {});
        wait.repeat_until(&world, || other.is_finished()).await;
    }
}

async fn a_loop_of_due_sleeps_lets_time_pass<P: Providers>(world: P) {
    for wait in DUE_WAITS {
        let sleeper = world.task().spawn("sleeper", world.time().sleep(Duration::from_millis(2)));
        wait.repeat_until(&world, || sleeper.is_finished()).await;
    }
}

async fn a_loop_of_due_sleeps_does_not_starve_a_timer_of_its_task<P: Providers>(world: P) {
    for limit in [Duration::ZERO, Duration::from_nanos(1), Duration::from_millis(2)] {
        let mut endless = pin!(DueWait::ZeroSleep.repeat_until(&world, || false));
        world.time().timeout(limit, endless.as_mut()).await.unwrap_err();
        let mut sleep = pin!(world.time().sleep(limit));
        poll_fn(|cx| {
            assert!(endless.as_mut().poll(cx).is_pending());
            sleep.as_mut().poll(cx)
        })
        .await;
    }
}

/// A way to wait for a time that has come.
#[derive(Clone, Copy, Debug)]
enum DueWait {
    ZeroSleep,
    PastDeadline,
    ZeroTimeout,
}

impl DueWait {
    async fn repeat_until<P: Providers>(self, world: &P, is_done: impl Fn() -> bool) {
        let time = world.time();
        for _ in 0..DUE_WAITS_MAX {
            if is_done() {
                return;
            }
            match self {
                Self::ZeroSleep => time.sleep(Duration::ZERO).await,
                Self::PastDeadline => time.sleep_until(Duration::ZERO).await,
                Self::ZeroTimeout => assert!(time.timeout(Duration::ZERO, pending::<()>()).await.is_err()),
            }
        }
        panic!("{DUE_WAITS_MAX} waits of the kind {self:?} starved another task or a timer");
    }
}

const DUE_WAITS: [DueWait; 3] = [DueWait::ZeroSleep, DueWait::PastDeadline, DueWait::ZeroTimeout];
/// Ends a loop that no timeout can end. Even at 1 ns per wait, it outlasts the timers of the cases many times.
const DUE_WAITS_MAX: u32 = 50_000_000;
