//! The log's asynchronous API on io_uring.

use samestep_provider_traits::Providers;
use samestep_replay_traits::{LaneContext, LaneError, Transcript};
use samestep_uring_rt::DriverChoice;

use super::on_driver;
use crate::scenario::Scenario;
use crate::wal::{digest_of, expect_alike, through_async_api, through_blocking_api};

/// The history of `wal/faces`, with the same transcript.
pub(crate) const WAL_ASYNC: Scenario = Scenario {
    name: "uring/wal-face",
    about: "the history of wal/faces through the async API, on io_uring and on the threads driver: the same bytes",
    run: wal_async,
};

fn wal_async(context: &LaneContext, transcript: &mut Transcript) -> Result<(), LaneError> {
    let blocking_dir = context.scratch().join("blocking/log");
    let blocking = through_blocking_api(&blocking_dir)?;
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
