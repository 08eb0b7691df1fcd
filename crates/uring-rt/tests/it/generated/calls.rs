//! Pipelined calls to a shard. Within each service group, and among the calls without one, they start in the order of
//! their first polls. A call that waits needs no further poll, and a full group blocks no other call.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use proptest::prelude::*;
use proptest::sample::{Index, select};
use samestep_provider_traits::{Providers, TaskProvider, TimeProvider};
use samestep_test_support::{HANG_TIMEOUT, size};
use samestep_uring_rt::{CallError, RemoteCall, Shard, run_shards, shard_channel};

use super::{for_each, poll_once};
use crate::machine::{builders, run_on_one, until};

#[derive(Clone, Debug)]
struct Program {
    /// Shard 0 makes the calls. It serves those to itself only when it yields.
    target: usize,
    group_calls_max: [usize; 2],
    steps: Vec<Step>,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Start { group: Option<usize>, count: usize },
    Poll,
    Drop { first: Index, count: usize },
    Yield,
}

#[test]
fn calls_start_in_the_order_of_their_first_polls() {
    let count = || select(&[1, 3, 130, 700, 1100][..]);
    let step = prop_oneof![
        4 => (prop::option::of(0..2_usize), count()).prop_map(|(group, count)| Step::Start { group, count }),
        1 => Just(Step::Poll),
        1 => (any::<Index>(), count()).prop_map(|(first, count)| Step::Drop { first, count }),
        3 => Just(Step::Yield),
    ];
    let calls_max = || select(&[1, 2, 200, 2000][..]);
    let programs = (0..2_usize, [calls_max(), calls_max()], prop::collection::vec(step, 1..14))
        .prop_map(|(target, group_calls_max, steps)| Program { target, group_calls_max, steps });
    for (seed, builder) in (1..).zip(builders()) {
        for_each(seed, size(16, 4000), &programs, |program| {
            let program = program.clone();
            run_on_one(0, 2, &builder, move |shard| run(shard, program.clone())).unwrap();
        });
    }
}

async fn run(shard: Shard, Program { target, group_calls_max, steps }: Program) {
    let (caller, world) = (shard.caller(), shard.providers(".", 1).unwrap());
    let groups = group_calls_max.map(|calls_max| caller.service_group("group", calls_max));
    // This group stays full until the end, and has a call that waits.
    let (full, (release, mut released)) = (caller.service_group("full", 1), shard_channel::<()>(1));
    let mut blocker = caller.submit_in(&full, target, move || async move { _ = released.recv().await });
    let mut waiting = caller.submit_in(&full, target, || async {});
    assert!(poll_once(&mut blocker).await.is_pending() && poll_once(&mut waiting).await.is_pending());

    let started = Arc::new(Mutex::new(BTreeMap::<Option<usize>, Vec<usize>>::new()));
    let (mut numbers, mut kept) = (0_usize.., Vec::new());
    for step in steps {
        match step {
            Step::Start { group, count } => {
                for number in numbers.by_ref().take(count) {
                    let started = Arc::clone(&started);
                    let note =
                        move || async move { started.lock().unwrap().entry(group).or_default().push(number) };
                    let mut call = match group {
                        Some(group) => caller.submit_in(&groups[group], target, note),
                        None => caller.submit_to(target, note),
                    };
                    if poll_once(&mut call).await.map(Result::unwrap).is_pending() {
                        kept.push(call);
                    }
                }
            }
            Step::Poll => poll_all(&mut kept).await,
            Step::Drop { first, count } => {
                let first = first.index(kept.len() + 1);
                kept.drain(first..kept.len().min(first + count));
            }
            Step::Yield => world.task().yield_now().await,
        }
    }
    while !kept.is_empty() {
        poll_all(&mut kept).await;
        world.time().sleep(Duration::from_micros(50)).await;
    }
    for (group, numbers) in started.lock().unwrap().iter() {
        let pair = numbers.windows(2).find(|pair| pair[0] >= pair[1]);
        assert_eq!(pair, None, "two calls of the group {group:?} started in this order");
    }
    drop(release);
    assert_eq!((waiting.await, blocker.await), (Ok(()), Ok(())));
    let are_free = || groups.iter().chain([&full]).all(|group| group.calls(target) == (0, 0));
    until(&world, "the groups have all their permits again", are_free).await;
}

/// Polls the newest call first, and removes the calls that have ended.
async fn poll_all(calls: &mut Vec<RemoteCall<()>>) {
    calls.reverse();
    poll_fn(|cx| {
        calls.retain_mut(|call| Pin::new(call).poll(cx).map(Result::unwrap).is_pending());
        Poll::Ready(())
    })
    .await;
    calls.reverse();
}

/// The calls beyond the limit wait, so a drop withdraws them. The permit of such a call passes to the next one.
#[test]
fn an_inbox_takes_1024_calls() {
    for builder in builders() {
        let program = async |shard: Shard| {
            let (caller, started) = (shard.caller(), Arc::new(Mutex::new(0)));
            let (group, mut calls) = (caller.service_group("group", 1030), Vec::new());
            for _ in 0..1040 {
                let started = Arc::clone(&started);
                calls.push(caller.submit_in(&group, 0, move || async move { *started.lock().unwrap() += 1 }));
                assert!(poll_once(calls.last_mut().unwrap()).await.is_pending());
            }
            assert_eq!(group.calls(0), (1030, 10));
            drop(calls);
            assert_eq!(group.calls(0), (1024, 0));
            shard.submit_to(0, || async {}).await.unwrap();
            assert_eq!(*started.lock().unwrap(), 1024);
        };
        run_on_one(0, 1, &builder, program).unwrap();
    }
}

#[test]
fn a_call_that_waits_needs_no_further_poll() {
    let program = async |shard: Shard| {
        let (caller, started) = (shard.caller(), Arc::new(Mutex::new(0)));
        let (group, mut calls) = (caller.service_group("group", 1100), Vec::new());
        for _ in 0..1200 {
            let started = Arc::clone(&started);
            calls.push(caller.submit_in(&group, 0, move || async move { *started.lock().unwrap() += 1 }));
            assert!(poll_once(calls.last_mut().unwrap()).await.is_pending());
        }
        let last = caller.submit_in(&group, 0, move || async move { *started.lock().unwrap() });
        let world = shard.providers(".", 1).unwrap();
        assert_eq!(world.time().timeout(HANG_TIMEOUT, last).await, Ok(Ok(1200)));
    };
    run_on_one(0, 1, &builders()[0], program).unwrap();
}

/// The end of a shard passes one permit through all calls that wait for it. A recursion would overflow the stack.
#[test]
fn the_end_of_a_shard_fails_each_call_that_waits() {
    let outputs = run_shards(1, &builders()[0], async |shard: Shard| {
        let (caller, mut calls) = (shard.caller(), Vec::new());
        let group = caller.service_group("group", 1);
        for _ in 0..50_000 {
            calls.push(caller.submit_in(&group, 0, std::future::pending::<()>));
            assert!(poll_once(calls.last_mut().unwrap()).await.is_pending());
        }
        calls
    });
    for call in outputs.unwrap().remove(0) {
        assert_eq!(call.wait(), Err(CallError::Ended { shard: 0 }));
    }
}
