//! Measures tasks that sleep.

use std::net::IpAddr;
use std::time::Duration;

use samestep_bench_harness::Rng;
use samestep_provider_traits::TimeProvider;
use samestep_sim::{SimWorld, WorldConfig};

use crate::sleeps::sleep_micros;

/// Each of the `tasks` on one node sleeps `each` times. The tasks are spawned before the work begins.
pub(crate) fn prepare(tasks: u64, each: u64) -> impl FnOnce() -> u64 {
    let world = SimWorld::with_config(WorldConfig::new(1));
    let node = world.add_node("node", IpAddr::from([10, 0, 0, 1]));
    let time = *world.providers(node).time();
    for task in 0..tasks {
        let sleeper = async move {
            let mut rng = Rng::new(task);
            for _ in 0..each {
                time.sleep(Duration::from_micros(sleep_micros(&mut rng))).await;
            }
        };
        drop(world.spawn(Some(node), "sleeper", sleeper));
    }
    move || {
        world.run_until_empty();
        assert!(world.panics().is_empty() && world.task_states().is_empty(), "every task slept to its end");
        tasks * each
    }
}
