//! Calls, values and messages between shards.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use samestep_provider_traits::{Providers, TaskProvider, TimeProvider};
use samestep_test_support::{Capability, HANG_TIMEOUT, skip, wait_until};
use samestep_uring_rt::{
    CallError, Caller, Choice, Feature, Mesh, MeshSendError, RuntimeBuilder, ShardPtr, ShardStats, Sharded,
    run_shards, shard_channel,
};

use crate::machine::{builders, run_on_one};

/// Counts drops on its own thread and on other threads.
struct ThreadBound {
    home: thread::ThreadId,
    dropped: Arc<[AtomicUsize; 2]>,
}

impl ThreadBound {
    fn new(dropped: &Arc<[AtomicUsize; 2]>) -> Self {
        Self { home: here(), dropped: Arc::clone(dropped) }
    }
}

#[expect(clippy::disallowed_methods, reason = "the test checks which thread drops a value")]
fn here() -> thread::ThreadId {
    thread::current().id()
}

impl Drop for ThreadBound {
    fn drop(&mut self) {
        self.dropped[usize::from(self.home != here())].fetch_add(1, Ordering::Relaxed);
    }
}

fn counts(dropped: &[AtomicUsize; 2]) -> [usize; 2] {
    [0, 1].map(|index| dropped[index].load(Ordering::Relaxed))
}

#[test]
fn sharded_value_is_created_used_and_dropped_on_its_shard() {
    for builder in builders() {
        let dropped: Arc<[AtomicUsize; 2]> = Arc::default();
        let counted = Arc::clone(&dropped);
        let ended = run_on_one(1, 3, &builder, move |shard| {
            let dropped = Arc::clone(&dropped);
            async move {
                let (caller, made) = (shard.caller(), Arc::clone(&dropped));
                let values = Sharded::start(&caller, move |shard| {
                    let body = ThreadBound::new(&made);
                    async move { (body, Cell::new(shard.number())) }
                });
                let values = values.await.unwrap();
                values.invoke_on(2, |value| async move { value.1.set(value.1.get() + 100) }).await.unwrap();
                assert_eq!(values.local(&shard).unwrap().1.get(), 1);
                let all = values.invoke_on_all(|value| async move { value.1.get() }).await;
                assert_eq!(all, Ok(vec![0, 1, 102]));
                let read = |value: Rc<(ThreadBound, Cell<usize>)>| async move { value.1.get() };
                let text = values.map_reduce(read, String::new(), |text, number| format!("{text} {number}"));
                assert_eq!(text.await.unwrap(), " 0 1 102");
                let error = values.invoke_on(3, |_| async {}).await;
                assert_eq!(error, Err(CallError::NoSuchShard { shard: 3, count: 3 }));
                assert_eq!(counts(&dropped), [0, 0]);
                values.stop(|value| async move { assert!(value.1.get() < 200) }).await.unwrap();
                assert_eq!(counts(&dropped), [3, 0]);
                assert!(values.local(&shard).is_none());
                let error = values.invoke_on(0, |_| async {}).await;
                assert_eq!(error, Err(CallError::Stopped { shard: 0 }));
            }
        });
        ended.unwrap();
        assert_eq!(counts(&counted), [3, 0], "dropped on its shard, and elsewhere");
    }
}

/// A sharded value that was not stopped is dropped when its shard ends, on the thread of that shard.
#[test]
fn a_sharded_value_that_is_not_stopped_ends_with_its_shard() {
    for builder in builders() {
        let dropped: Arc<[AtomicUsize; 2]> = Arc::default();
        let counted = Arc::clone(&dropped);
        let ended = run_shards(2, &builder, move |shard| {
            let dropped = Arc::clone(&dropped);
            async move {
                if shard.number() == 0 {
                    let made = move |_| {
                        let body = ThreadBound::new(&dropped);
                        async move { body }
                    };
                    drop(Sharded::start(&shard.caller(), made).await.unwrap());
                }
            }
        });
        ended.unwrap();
        assert_eq!(counts(&counted), [2, 0]);
    }
}

/// If a value cannot be created on one shard, the values on the other shards are dropped.
#[test]
fn a_sharded_value_is_on_all_shards_or_on_none() {
    for builder in builders() {
        let dropped: Arc<[AtomicUsize; 2]> = Arc::default();
        let counted = Arc::clone(&dropped);
        let ended = run_shards(3, &builder, move |shard| {
            let dropped = Arc::clone(&dropped);
            async move {
                if shard.number() == 0 {
                    let (caller, made) = (shard.caller(), Arc::clone(&dropped));
                    let error = Sharded::start(&caller, move |shard| {
                        let body = ThreadBound::new(&made);
                        async move {
                            assert_ne!(shard.number(), 2, "on purpose");
                            body
                        }
                    });
                    let error = error.await.unwrap_err();
                    assert!(
                        matches!(&error, CallError::Panicked { message } if message.contains("on purpose"))
                    );
                    assert_eq!(counts(&dropped), [3, 0], "the one that panicked had its body, too");
                }
            }
        });
        ended.unwrap();
        assert_eq!(counts(&counted), [3, 0]);
    }
}

/// A handle can be sent to any thread. Its value stays on its shard.
#[test]
fn shard_ptr_value_is_used_and_dropped_on_its_shard() {
    for builder in builders() {
        let dropped: Arc<[AtomicUsize; 2]> = Arc::default();
        let counted = Arc::clone(&dropped);
        let ended = run_on_one(0, 2, &builder, move |shard| {
            let dropped = Arc::clone(&dropped);
            async move {
                let kept: ShardPtr<(ThreadBound, RefCell<u32>)> =
                    shard.share((ThreadBound::new(&dropped), RefCell::new(5)));
                assert_eq!((kept.home(), *kept.local(&shard).unwrap().1.borrow()), (0, 5));
                let there = shard.submit_to(1, move || async move {
                    kept.invoke(|value| async move { *value.1.borrow_mut() += 1 }).await.unwrap();
                    let sum = kept.invoke(|value| async move { *value.1.borrow() }).await;
                    drop(kept);
                    sum
                });
                assert_eq!(there.await.unwrap(), Ok(6));
                // This call is in the inbox after the drop.
                shard.submit_to(0, || async {}).await.unwrap();
                assert_eq!(counts(&dropped), [1, 0]);
            }
        });
        ended.unwrap();
        assert_eq!(counts(&counted), [1, 0]);
    }
}

/// A group limits its calls per shard, and calls of another group do not wait for it.
#[test]
fn a_service_group_bounds_its_calls_and_no_others() {
    const CALLS: usize = 20;
    for builder in builders() {
        let ended = run_on_one(0, 2, &builder, |shard| async move {
            let world = shard.providers("/", 1).unwrap();
            let (group, other) =
                (shard.caller().service_group("reads", 3), shard.caller().service_group("own", 1));
            assert_eq!((group.name(), group.calls_max()), ("reads", 3));
            let (running, most) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
            let calls: Vec<_> = (0..CALLS)
                .map(|number| {
                    let (running, most, inner) = (Arc::clone(&running), Arc::clone(&most), shard.caller());
                    let call = shard.caller().submit_in(&group, 1, move || async move {
                        most.fetch_max(1 + running.fetch_add(1, Ordering::Relaxed), Ordering::Relaxed);
                        // Long enough for the other calls to arrive.
                        for _ in 0..3 {
                            inner.submit_to(0, || async {}).await.unwrap();
                        }
                        running.fetch_sub(1, Ordering::Relaxed);
                        number
                    });
                    world.task().spawn("call", call)
                })
                .collect();
            world.task().yield_now().await;
            assert_eq!(group.calls(1), (3, CALLS - 3));
            assert_eq!(group.calls(0), (0, 0));
            assert_eq!(shard.caller().submit_in(&other, 1, || async { 7 }).await, Ok(7));
            for (number, call) in calls.into_iter().enumerate() {
                assert_eq!(call.await.unwrap(), Ok(number));
            }
            assert_eq!(most.load(Ordering::Relaxed), 3);
            assert_eq!(group.calls(1), (0, 0));
        });
        ended.unwrap();
    }
}

/// If a call is cancelled while it waits for a permit, or just after it got one, the permit goes to the next caller.
#[test]
fn cancelled_call_passes_its_permit_on() {
    for builder in builders() {
        let ended = run_shards(1, &builder, |shard| async move {
            let world = shard.providers("/", 1).unwrap();
            let group = shard.caller().service_group("one", 1);
            let time = world.time().clone();
            let slow = {
                let time = time.clone();
                let caller = shard.caller();
                let (go, gone) = shard_channel::<()>(1);
                let mut gone = gone;
                let call = caller.submit_in(&group, 0, move || async move { gone.recv().await });
                let task = world.task().spawn("slow", call);
                world.task().yield_now().await;
                let given_up = shard.caller().submit_in(&group, 0, || async { panic!("it was cancelled") });
                time.timeout(Duration::from_millis(1), given_up)
                    .await
                    .map(|_: Result<(), _>| ())
                    .unwrap_err();
                drop(go);
                task
            };
            assert_eq!(shard.caller().submit_in(&group, 0, || async { 9 }).await, Ok(9));
            assert_eq!(slow.await.unwrap(), Ok(None), "its channel has ended");
            let panicked = shard.caller().submit_in(&group, 0, || async { panic!("on purpose") }).await;
            assert!(matches!(panicked, Err::<(), _>(CallError::Panicked { .. })));
            assert_eq!(group.calls(0), (0, 0), "a panic releases its permit");
        });
        ended.unwrap();
    }
}

#[test]
fn mesh_delivers_between_all_peers() {
    const EACH: usize = 500;
    for builder in builders() {
        let mesh = Mesh::new(3, 4);
        assert!(mesh.join(3).is_none(), "there are three");
        let ended = run_shards(3, &builder, move |shard| {
            let (mut senders, mut receivers) = mesh.join(shard.number()).unwrap();
            assert!(mesh.join(shard.number()).is_none(), "joined twice");
            async move {
                let world = shard.providers("/", 1).unwrap();
                let me = shard.number();
                let sending = world.task().spawn("sender", async move {
                    for number in 0..EACH {
                        for target in 0..senders.peers() {
                            senders.send_to(target, (me, number)).await.unwrap();
                        }
                    }
                    let error = senders.send_to(3, (0, 0)).await;
                    assert_eq!(error, Err(MeshSendError::NoSuchPeer((0, 0))));
                });
                let mut next = [0; 3];
                while let Some((from, (sender, number))) = receivers.recv().await {
                    assert_eq!((sender, number), (from, next[from]), "order within one peer");
                    next[from] += 1;
                }
                assert_eq!(next, [EACH; 3]);
                sending.await.unwrap();
            }
        });
        ended.unwrap();
    }
}

#[test]
fn mesh_reports_full_channels_and_closed_peers() {
    let mesh = Mesh::new(2, 1);
    let (mut senders, _receivers) = mesh.join(0).unwrap();
    let (_, other) = mesh.join(1).unwrap();
    senders.try_send_to(1, 1).unwrap();
    assert_eq!(senders.try_send_to(1, 2), Err(MeshSendError::Full(2)));
    drop(other);
    assert_eq!(senders.try_send_to(1, 3), Err(MeshSendError::Closed(3)));
    assert_eq!(senders.try_send_to(2, 4), Err(MeshSendError::NoSuchPeer(4)));
}

/// Runs `calls` on another thread while a shard has nothing else to do. Returns the counters of the shard.
fn called_by_a_thread(builder: &RuntimeBuilder, calls: fn(&Caller)) -> ShardStats {
    let stats = run_shards(1, builder, move |shard| async move {
        let (caller, (ended, mut end)) = (shard.caller(), shard_channel::<()>(1));
        #[expect(clippy::disallowed_methods, reason = "the test calls from a thread that is not a shard")]
        let thread = thread::spawn(move || {
            // Dropping this notifies the shard, even after a panic.
            let _ended = ended;
            calls(&caller);
        });
        assert_eq!(end.recv().await, None);
        thread.join().unwrap();
        shard.stats()
    });
    stats.unwrap().remove(0)
}

/// A sleeping shard is woken by a message to its ring if the kernel supports it, and otherwise by its eventfd.
#[test]
fn a_sleeping_shard_is_woken() {
    for builder in builders() {
        let stats = called_by_a_thread(&builder, |caller| {
            wait_until("calls find the shard asleep", || caller.stats_of(0).wait().unwrap().bell_rings >= 10);
            let beyond = caller.submit_to(1, || async {}).wait();
            assert_eq!(beyond, Err(CallError::NoSuchShard { shard: 1, count: 1 }));
        });
        let runtime = builder.build().unwrap();
        let is_used = |choice: &Choice| choice.feature() == Feature::RingMessage && choice.is_used();
        let expected = if runtime.info().choices().iter().any(is_used) { stats.bell_rings } else { 0 };
        assert_eq!(stats.ring_messages, expected, "by messages, of {} wakes", stats.bell_rings);
    }
}

/// If a shard spins before it sleeps, a call that comes soon finds it awake.
#[test]
fn spinning_shard_needs_no_wake_up() {
    for builder in builders() {
        let builder = builder.spin_before_park(HANG_TIMEOUT);
        let info = builder.clone().build().unwrap().info();
        if let Some(choice) = info.choices().iter().find(|choice| choice.reason().contains("cpu quota")) {
            return skip(&Capability::Cpus.missing(choice.reason()));
        }
        let stats = called_by_a_thread(&builder, |caller| {
            wait_until("calls find the shard idle", || {
                let stats = caller.stats_of(0).wait().unwrap();
                stats.parks_spared + stats.parks >= 10
            });
        });
        assert_eq!((stats.bell_rings, stats.parks), (0, 0), "{stats:?}");
    }
}
