//! Lanes of the io_uring runtime: a program has the same transcript on it as on other implementations.

mod echo;
mod wal_face;

pub(crate) use echo::ECHO;
pub(crate) use wal_face::WAL_FACE;

use std::io::ErrorKind;
use std::path::Path;

use samestep_replay_traits::LaneError;
use samestep_uring_rt::{DriverChoice, Runtime, StartError, UringProviders};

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
        Err(error) if is_unavailable(&error) => return Err(LaneError::skipped(error.to_string())),
        Err(error) => return Err(error.into()),
    };
    let world = runtime.providers(root, seed)?;
    let output = runtime.block_on(program(world));
    runtime.shutdown()?;
    Ok(output)
}

/// Whether io_uring is denied or absent on this machine. Any other error, such as `EINVAL`, must fail the lane.
pub(crate) fn is_unavailable(error: &StartError) -> bool {
    match error {
        StartError::DeniedBySeccomp { .. }
        | StartError::DisabledBySysctl { .. }
        | StartError::TooOld { .. } => true,
        // A security module denies it.
        StartError::Refused { source, .. } => source.kind() == ErrorKind::PermissionDenied,
        _ => false,
    }
}
