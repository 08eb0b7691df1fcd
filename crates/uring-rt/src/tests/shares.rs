//! A task queue with controlled shares, on the event loop.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use samestep_provider_traits::{Providers, TaskProvider, TimeProvider};
use samestep_test_support::HANG_TIMEOUT;

use super::{loops::immediate, runtime};
use crate::{DeadlineController, DeadlineWork, Latency, Shares, TaskGroup};

/// Two queues always have work. While the controlled one is ahead of its schedule, it gets little of the time. When it
/// has more work than it can finish, it gets most of it.
#[test]
fn a_queue_that_falls_behind_gets_more_turns() {
    let root = tempfile::tempdir().unwrap();
    let (runtime, _) = runtime(immediate(), HANG_TIMEOUT);
    let world = runtime.providers(root.path(), 1).unwrap();
    let tasks = world.task().clone();
    let [urgent, bulk] = ["urgent", "bulk"]
        .map(|name| tasks.create_queue(name, TaskGroup::ROOT, Shares::new(100), Latency::NotImportant));
    let work = DeadlineWork::new(0);
    tasks.control_shares(urgent, DeadlineController::new(&work, Duration::from_millis(5), 10..=1000));
    let reader = runtime.stats_reader();
    // The shares of the controlled queue, and the run time of both.
    let sample = move || {
        let stats = reader.read().queues;
        let [urgent, bulk] =
            ["urgent", "bulk"].map(|name| stats.iter().find(|queue| queue.name == name).unwrap());
        (urgent.shares, urgent.run_ns, bulk.run_ns)
    };
    runtime.block_on(async {
        let is_over = Rc::new(Cell::new(false));
        let spinners = [urgent, bulk].map(|queue| {
            let (tasks, is_over) = (tasks.clone(), Rc::clone(&is_over));
            tasks.clone().spawn_into(queue, "spinner", async move {
                while !is_over.get() {
                    tasks.yield_now().await;
                }
            })
        });
        // Measures the first queue's part of the run time once it has these shares. It measures for a fifth of a
        // second, and continues until the part is as expected. On a busy machine the system may take time from either
        // queue, and the scheduler makes up for that later.
        let give_up = world.time().now() + HANG_TIMEOUT;
        let part_with = async |shares, is_expected: fn(u64) -> bool| {
            while sample().0 != shares {
                assert!(world.time().now() < give_up, "the shares never changed");
                tasks.yield_now().await;
            }
            let (_, urgent, bulk) = sample();
            loop {
                tasks.yield_now().await;
                let now = sample();
                let (urgent, bulk) = (now.1 - urgent, now.2 - bulk);
                if urgent + bulk > 200_000_000 {
                    let part = urgent * 100 / (urgent + bulk);
                    if is_expected(part) {
                        break;
                    }
                    assert!(world.time().now() < give_up, "{part} of a hundred with {shares} shares");
                }
            }
        };
        // First one of eleven shares, then ten of eleven.
        part_with(10, |part| part < 40).await;
        work.set_total(u64::MAX);
        part_with(1000, |part| part > 60).await;
        is_over.set(true);
        for spinner in spinners {
            spinner.await.unwrap();
        }
    });
}
