//! Changes of shares, and time slices, on the real scheduler. The tests count steps, and set no limit in real time.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use samestep_provider_traits::{
    JoinHandle, OpenOptions, Providers, StorageProvider, TaskProvider, TimeProvider,
};
use samestep_test_support::HANG_TIMEOUT;
use samestep_uring_rt::{BacklogController, Latency, Shares, TaskGroup, TaskQueue, UringProviders};

use crate::machine::{Machine, drivers};

/// Starts a task that computes for 1 ms between two calls of `yield_now`, and counts these steps.
fn start_worker(world: &UringProviders, shares: u32) -> (TaskQueue, Rc<Cell<u32>>) {
    let queue =
        world.task().create_queue("worker", TaskGroup::ROOT, Shares::new(shares), Latency::NotImportant);
    let (steps, own) = (Rc::new(Cell::new(0)), world.clone());
    let counted = Rc::clone(&steps);
    drop(world.task().spawn_into(queue, "worker", async move {
        loop {
            let end = own.time().now() + Duration::from_millis(1);
            while own.time().now() < end {}
            counted.set(counted.get() + 1);
            own.task().yield_now().await;
        }
    }));
    (queue, steps)
}

#[test]
fn a_task_knows_its_queue() {
    Machine::Threads.world(|world| async move {
        let queue =
            world.task().create_queue("other", TaskGroup::ROOT, Shares::new(1), Latency::NotImportant);
        let own = world.clone();
        let task = world.task().spawn_into(queue, "asker", async move { own.task().current_queue() });
        assert_eq!(task.await.unwrap(), queue);
        assert_ne!(world.task().current_queue(), queue);
    });
}

/// With its old shares, the slow queue would wait until the busy one has run 1,000 times as long as itself.
#[test]
fn raised_shares_take_effect_at_once() {
    for is_controlled in [false, true] {
        Machine::Threads.with_runtime(async |world, runtime| {
            let ((slow, steps), (_, _busy)) = (start_worker(&world, 1), start_worker(&world, 1000));
            while steps.get() == 0 {
                world.task().yield_now().await;
            }
            assert_eq!(steps.get(), 1, "a step that exceeds the time slice ends the turn");
            if is_controlled {
                world.task().control_shares(slow, BacklogController::new(1, 1..=1_000_000, || 1));
            } else {
                world.task().set_shares(slow, Shares::new(1_000_000));
            }
            let stats = || runtime.stats().queues;
            let (slow_ns, busy_polls) = (stats()[1].run_ns, stats()[2].polls);
            while steps.get() == 1 {
                world.task().yield_now().await;
            }
            let waited = stats()[2].polls - busy_polls;
            assert!(waited <= 3 + slow_ns / 1_000_000_000, "the busy queue made {waited} steps first");
        });
    }
}

#[test]
fn needs_preempt_lets_timers_and_other_queues_run() {
    for machine in drivers() {
        machine.world(async |world| {
            let (tasks, time) = (world.task(), world.time());
            let queue =
                tasks.create_queue("other", TaskGroup::ROOT, Shares::default(), Latency::NotImportant);
            let other = tasks.spawn_into(queue, "other", time.sleep(Duration::from_millis(5)));
            let give_up = time.now() + HANG_TIMEOUT;
            while !other.is_finished() {
                assert!(time.now() < give_up, "the task was never asked to yield");
                if tasks.needs_preempt() {
                    assert!(tasks.needs_preempt(), "the request lasts until the task yields");
                    tasks.yield_now().await;
                }
            }
        });
    }
}

/// Here, the numbers of the other runtime's handles are of the other kind, or do not exist.
#[test]
fn queues_and_groups_of_another_runtime_are_refused() {
    let (shares, latency) = (Shares::default(), Latency::NotImportant);
    let foreign = Cell::new(None);
    Machine::Threads.world(async |world| {
        let queue = || world.task().create_queue("queue", TaskGroup::ROOT, shares, latency);
        let group = || world.task().create_group("group", TaskGroup::ROOT, shares);
        foreign.set(Some([(queue(), group()), (queue(), group())]));
    });
    Machine::Threads.with_runtime(async |world, runtime| {
        let tasks = world.task();
        tasks.create_group("empty", TaskGroup::ROOT, shares);
        tasks.create_queue("queue", TaskGroup::ROOT, shares, latency);
        let file = world.storage().open(Path::new("file"), OpenOptions::read_write().create()).await.unwrap();
        for (queue, group) in foreign.get().unwrap() {
            let calls: [&dyn Fn(); 6] = [
                &|| drop(tasks.spawn_into(queue, "task", async {})),
                &|| tasks.set_shares(queue, shares),
                &|| tasks.control_shares(queue, BacklogController::new(1, 1..=2, || 1)),
                &|| drop(file.in_queue(queue)),
                &|| _ = tasks.create_queue("queue", group, shares, latency),
                &|| _ = tasks.create_group("group", group, shares),
            ];
            for call in calls {
                let panic = catch_unwind(AssertUnwindSafe(call)).unwrap_err();
                assert!(panic.downcast_ref::<&str>().unwrap().contains("belongs to another runtime"));
            }
        }
        let names: Vec<_> = runtime.stats().queues.into_iter().map(|queue| queue.name).collect();
        assert_eq!(names, ["default", "queue"]);
    });
}
