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

/// No node runs here, so there is nothing to copy.
#[expect(missing_docs, clippy::missing_errors_doc, reason = "see the module for Linux")]
pub mod snapshots {
    pub fn fork_worker() -> Result<Option<i32>, String> {
        super::check_support().map(|()| None).map_err(|error| error.to_string())
    }

    pub const fn join_worker(_id: i32) {}

    pub fn save() -> Result<(), String> {
        unreachable!("{NO_WORKER}")
    }

    pub fn restore() -> bool {
        unreachable!("{NO_WORKER}")
    }

    pub fn branch() -> Result<bool, String> {
        unreachable!("{NO_WORKER}")
    }

    pub fn exit(_code: u8) -> ! {
        unreachable!("{NO_WORKER}")
    }

    const NO_WORKER: &str = "no worker runs on this system";
}
