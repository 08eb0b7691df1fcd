//! Starts and stops the runtime.

use std::path::Path;

use samestep_replay_traits::LaneError;
use samestep_test_support::kernel;
use samestep_uring_rt::{DriverChoice, Runtime, UringProviders};

/// Runs `program` with the given driver and with files below `root`, then shuts the runtime down.
pub(crate) fn on_driver<Fut: Future>(
    driver: DriverChoice,
    root: &Path,
    seed: u64,
    program: impl FnOnce(UringProviders) -> Fut,
) -> Result<Fut::Output, LaneError> {
    std::fs::create_dir(root)?;
    let runtime = match Runtime::builder().driver(driver).build() {
        Ok(runtime) => runtime,
        Err(error) => {
            if driver == DriverChoice::Ring {
                kernel::io_uring().map_err(|missing| LaneError::skipped(missing.to_string()))?;
            }
            return Err(error.into());
        }
    };
    let world = runtime.providers(root, seed)?;
    let output = runtime.block_on(program(world));
    runtime.shutdown()?;
    Ok(output)
}
