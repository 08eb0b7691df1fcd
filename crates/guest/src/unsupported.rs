//! Systems without simulated nodes for programs: all runs fail with the reason.

use std::process::{ExitStatus, Termination};

use samestep_provider_traits::Providers;

use crate::error::{RunError, Unsupported};
use crate::jobs::Job;
use crate::settings::Main;

/// Checks whether this machine can run programs on simulated nodes. To skip a test on machines that cannot, call this
/// function first, and return early if it fails.
///
/// # Errors
///
/// [`Unsupported`] with the reason in one line.
pub fn check_support() -> Result<(), Unsupported> {
    Err(Unsupported { reason: "use Linux on x86-64 with glibc".to_owned() })
}

/// A main function that nothing calls.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Entry;

impl Entry {
    pub(crate) fn new<T: Termination>(_main: fn() -> T) -> Self {
        Self
    }
}

pub(crate) fn ask_test(_bytes: &[u8]) -> Option<Vec<u8>> {
    None
}

pub(crate) async fn execute<P: Providers>(
    _main: Main<Entry>,
    _job: Job,
    _providers: P,
) -> Result<(), RunError> {
    Ok(check_support()?)
}

pub(crate) fn exit_status(_status: i32) -> ExitStatus {
    unreachable!("no command runs on this system")
}
