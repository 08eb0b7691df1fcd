//! Lanes of the io_uring runtime: a program has the same transcript on it as on other implementations.

mod echo;
mod wal_async;

pub(crate) use echo::ECHO;
pub(crate) use wal_async::WAL_ASYNC;

use std::path::Path;

use samestep_replay_traits::LaneError;
use samestep_replicated_outbox::runtime::is_ring_unavailable;
use samestep_uring_rt::{DriverChoice, Runtime, UringProviders};

/// Runs `program` with the given driver and with files below `root`, then shuts the runtime down.
fn on_driver<Fut: Future>(
    driver: DriverChoice,
    root: &Path,
    seed: u64,
    program: impl FnOnce(UringProviders) -> Fut,
) -> Result<Fut::Output, LaneError> {
    std::fs::create_dir(root)?;
    let runtime = match Runtime::builder().driver(driver).build() {
        Ok(runtime) => runtime,
        Err(error) if is_ring_unavailable(&error) => return Err(LaneError::skipped(error.to_string())),
        Err(error) => return Err(error.into()),
    };
    let world = runtime.providers(root, seed)?;
    let output = runtime.block_on(program(world));
    runtime.shutdown()?;
    Ok(output)
}
