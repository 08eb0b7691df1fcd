//! Systems without simulated nodes for programs: all runs fail with the reason.

use std::collections::BTreeMap;
use std::env::consts::{ARCH, OS};
use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Termination};
use std::time::Duration;

use samestep_provider_traits::Providers;

use crate::error::{RunError, Unsupported};
use crate::jobs::Job;
use crate::service::{Bind, RootEntry};
use crate::settings::Main;

/// Checks whether this machine can run programs on simulated nodes. To skip a test on machines that cannot, call this
/// function first, and return early if it fails.
///
/// # Errors
///
/// [`Unsupported`] with the reason in one line.
pub fn check_support() -> Result<(), Unsupported> {
    let reason = match (OS, ARCH) {
        ("linux", "x86_64") => "this build does not use glibc; build for x86_64-unknown-linux-gnu".to_owned(),
        _ => format!(
            "nodes need Linux on x86-64, and this is {OS} on {ARCH}; use such a host, or a full x86-64 virtual machine"
        ),
    };
    Err(Unsupported { reason })
}

/// No file is mapped here.
pub fn tracks_dirty_pages() -> bool {
    false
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

/// A debugger for which no program stops.
#[derive(Debug)]
pub struct Debugger;

#[expect(missing_docs, reason = "see the version for Linux")]
impl Debugger {
    pub fn new(_input: File, _output: File, _start: Duration) -> Self {
        Self
    }

    pub fn finish(&self, _text: &str, _code: u8) -> bool {
        false
    }
}

/// The files of a service that cannot start.
#[derive(Debug)]
pub struct RootFiles;

#[expect(missing_docs, reason = "see the version for Linux")]
impl RootFiles {
    pub fn open(_directory: Option<&Path>, _binds: &[(PathBuf, Bind)]) -> io::Result<Self> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub fn list(&self, _directory: &Path) -> io::Result<BTreeMap<OsString, RootEntry>> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// No node runs here, so there is nothing to copy.
#[expect(missing_docs, clippy::missing_errors_doc, reason = "see the module for Linux")]
pub mod snapshots {
    pub fn fork_worker() -> Result<Option<i32>, String> {
        super::check_support().map(|()| None).map_err(|error| error.to_string())
    }

    pub use self::fork_worker as fork_plain_worker;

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
