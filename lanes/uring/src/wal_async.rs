//! The log's asynchronous API on io_uring.

use std::net::{IpAddr, Ipv4Addr};

use samestep_lanes_scenario::Scenario;
use samestep_lanes_wal::{digest_of, expect_alike, through_async_api, through_blocking_api};
use samestep_provider_traits::Providers;
use samestep_replay_traits::{LaneContext, LaneError, Transcript};
use samestep_sim::SimWorld;
use samestep_uring_rt::DriverChoice;

use crate::driver::on_driver;

/// The history of `wal/faces`, with the same transcript.
pub(crate) const WAL_ASYNC: Scenario = Scenario {
    name: "uring/wal-face",
    about: "the history of wal/faces through the async API, simulated, on io_uring and on the threads driver: the contents are equal",
    run: wal_async,
};

fn wal_async(context: &LaneContext, transcript: &mut Transcript) -> Result<(), LaneError> {
    let blocking_dir = context.scratch().join("blocking/log");
    let blocking = through_blocking_api(&blocking_dir)?;
    expect_alike("async in a simulated world", &in_simulation(context.seed().get())?, &blocking)?;
    for (name, driver) in [("threads", DriverChoice::Threads), ("ring", DriverChoice::Ring)] {
        let root = context.scratch().join(name);
        let program = |world: samestep_uring_rt::UringProviders| through_async_api(world.storage().clone());
        let seen = on_driver(driver, &root, context.seed().get(), program)??;
        expect_alike(name, &seen, &blocking)?;
        if digest_of(&blocking_dir)? != digest_of(&root.join("log"))? {
            return Err(LaneError::failed(format!(
                "{name}: the async API wrote other bytes than the blocking one"
            )));
        }
    }
    blocking.lines().for_each(|line| transcript.line(line));
    Ok(())
}

fn in_simulation(seed: u64) -> Result<Transcript, LaneError> {
    let world = SimWorld::new_with_seed(seed);
    let node = world.add_node("node", IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1)));
    let storage = *world.providers(node).storage();
    let mut task = world.spawn(Some(node), "face", through_async_api(storage));
    match world.block_on(&mut task) {
        Some(ended) => ended?,
        None => Err(LaneError::failed("the log is stuck")),
    }
}
