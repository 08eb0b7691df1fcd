//! Several shards, and calls from other threads.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::mpsc;
use std::task::{Poll, Waker};
use std::thread;
use std::time::Duration;

use samestep_provider_traits::{Providers, TaskProvider, TimeProvider};
use samestep_test_support::size;
use samestep_uring_rt::{CallError, run_shards, shard_channel};

use crate::machine::{builders, machines, run_on_one};

#[test]
fn calls_return_from_every_shard() {
    for builder in builders() {
        let sums = run_shards(3, &builder, |shard| async move {
            let mut sum = 0;
            for round in 0..50 {
                for target in 0..shard.count() {
                    let here = shard.number();
                    // The future of the call does not need to be `Send`.
                    sum += shard
                        .submit_to(target, move || async move { *Rc::new(target * 10 + here + round) })
                        .await
                        .unwrap();
                }
            }
            sum
        });
        let expected = |here: usize| {
            (0..50).flat_map(|round| (0..3).map(move |target| target * 10 + here + round)).sum::<usize>()
        };
        assert_eq!(sums.unwrap(), [0, 1, 2].map(expected));
    }
}

#[test]
fn panicking_call_does_not_end_its_shard() {
    for builder in builders() {
        let ended = run_on_one(0, 2, &builder, |shard| async move {
            let error = shard.submit_to(1, || async { panic!("on purpose") }).await;
            assert_eq!(error, Err::<(), _>(CallError::Panicked { message: "on purpose".into() }));
            assert_eq!(shard.submit_to(1, || async { 7 }).await, Ok(7));
            let error = shard.submit_to(2, || async {}).await;
            assert_eq!(error, Err(CallError::NoSuchShard { shard: 2, count: 2 }));
        });
        ended.unwrap();
    }
}

/// A thread that is not a shard calls one, and gets an error after the shard has ended.
#[test]
fn other_threads_call_shards() {
    for builder in builders() {
        let callers = run_shards(1, &builder, |shard| async move {
            let (caller, (ended, mut end)) = (shard.caller(), shard_channel::<()>(1));
            #[expect(clippy::disallowed_methods, reason = "the test calls from a thread that is not a shard")]
            let thread = thread::spawn(move || {
                // Dropping this notifies the shard.
                let _ended = ended;
                caller.submit_to(0, || async { 5 }).wait()
            });
            assert_eq!(end.recv().await, None);
            assert_eq!(thread.join().unwrap(), Ok(5));
            shard.caller()
        });
        let late = callers.unwrap()[0].submit_to(0, || async {});
        assert_eq!(late.wait(), Err(CallError::Ended { shard: 0 }));
    }
}

#[test]
fn a_channel_carries_everything_in_order_and_ends() {
    let numbers: u32 = size(500, 20_000);
    for builder in builders() {
        let ended = run_on_one(0, 2, &builder, move |shard| async move {
            let (mut there, mut from_here) = shard_channel(7);
            let (mut back, mut echoed) = shard_channel(5);
            let echo = shard.submit_to(1, move || async move {
                let mut count = 0;
                while let Some(number) = from_here.recv().await {
                    back.send(number).await.unwrap();
                    count += 1;
                }
                count
            });
            let world = shard.providers("/", 1).unwrap();
            let echo = world.task().spawn("echo", echo);
            let sender = world.task().spawn("sender", async move {
                for number in 0..numbers {
                    there.send(number).await.unwrap();
                }
            });
            for number in 0..numbers {
                assert_eq!(echoed.recv().await, Some(number));
            }
            sender.await.unwrap();
            assert_eq!(echo.await.unwrap(), Ok(numbers));
            assert_eq!(echoed.recv().await, None);
        });
        ended.unwrap();
    }
}

#[test]
fn failed_channel_send_returns_the_value() {
    let (mut sender, receiver) = shard_channel(1);
    sender.try_send(1).unwrap();
    assert_eq!(sender.try_send(2), Err(2), "full");
    drop(receiver);
    assert_eq!(sender.try_send(3), Err(3), "no receiver");
    assert!(sender.is_closed());
}

/// If a program panics, `run_shards` panics after all shards have ended.
#[test]
fn panic_of_a_program_resumes_after_all_shards_end() {
    for builder in builders() {
        let unwound = std::panic::catch_unwind(|| {
            run_shards(2, &builder, |shard| async move {
                assert_eq!(shard.number(), 0, "on purpose");
                // The call returns a result or `CallError::Ended`, and does not hang.
                let _ = shard.submit_to(1, || async {}).await;
            })
        });
        let payload = unwound.unwrap_err();
        assert!(payload.downcast_ref::<String>().unwrap().contains("on purpose"));
    }
}

/// Wakers can be used on any thread, any number of times, and after the runtime is gone.
#[test]
fn wakers_outlive_task_runtime_and_thread() {
    for machine in machines() {
        let runtime = machine.runtime();
        let root = tempfile::tempdir().unwrap();
        let world = runtime.providers(root.path(), 1).unwrap();
        let polls = Rc::new(Cell::new(0));
        let (wakers, for_wakers) = mpsc::channel::<Waker>();
        #[expect(clippy::disallowed_methods, reason = "the test wakes from another thread")]
        let thread = thread::spawn(move || {
            let waker = for_wakers.recv().unwrap();
            let clones: Vec<Waker> = (0..size(10_000, 100_000)).map(|_| waker.clone()).collect();
            for waker in clones {
                waker.wake();
            }
            waker
        });
        runtime.block_on(async {
            let task = {
                let polls = Rc::clone(&polls);
                world.task().spawn(
                    "waits",
                    std::future::poll_fn(move |cx| {
                        polls.set(polls.get() + 1);
                        if polls.get() == 1 {
                            wakers.send(cx.waker().clone()).unwrap();
                            return Poll::Pending;
                        }
                        Poll::Ready(())
                    }),
                )
            };
            task.await.unwrap();
        });
        assert_eq!(polls.get(), 2, "woken from elsewhere, and not polled after its end");
        drop(world);
        runtime.shutdown().unwrap();
        let waker = thread.join().unwrap();
        waker.wake_by_ref();
        drop(waker);
    }
}

/// If the program of a shard panics, the others are notified at once, so that they can end, too. This also works for
/// tasks that cancel the wait, or begin it later.
#[test]
fn other_shards_are_notified_of_a_failed_shard() {
    for builder in builders() {
        let ended = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            run_shards(3, &builder, |shard| async move {
                let world = shard.providers(".", 1).unwrap();
                assert!(shard.number() != 1, "on purpose");
                let tasks = [(); 3].map(|()| world.task().spawn("watch", shard.failed_shard()));
                let given_up = world.time().timeout(Duration::ZERO, shard.failed_shard()).await;
                assert!(given_up.is_err() || given_up == Ok(1));
                for task in tasks {
                    assert_eq!(task.await, Ok(1));
                }
                assert_eq!(shard.failed_shard().await, 1);
            })
        }));
        let panic = ended.expect_err("the panic is handed on");
        assert_eq!(panic.downcast_ref::<&str>(), Some(&"on purpose"));
    }
}

/// The others are also notified if a program returns early, for example with an error.
#[test]
fn other_shards_are_notified_of_an_ended_shard() {
    for builder in builders() {
        let ended = run_shards(2, &builder, |shard| async move {
            if shard.number() == 1 {
                return Err("no descriptors");
            }
            assert_eq!(shard.ended_shard().await, 1);
            let world = shard.providers(".", 1).unwrap();
            world.time().timeout(Duration::ZERO, shard.failed_shard()).await.unwrap_err();
            Ok(shard.number())
        });
        assert_eq!(ended.unwrap(), [Ok(0), Err("no descriptors")]);
    }
}
