//! Runs, recordings and files of failures for `samestep crash`.

use std::collections::BTreeMap;
use std::io;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use samestep_provider_traits::simulator::Contents;
use samestep_provider_traits::{Attributes, StorageProvider};
use samestep_secrets::Masked;

use crate::campaign::check::test_scenario;
use crate::campaign::parallel::run_in_order;
use crate::campaign::progress::print_now;
use crate::disk::crash::recording::snapshot::Snapshot;
use crate::disk::crash::recording::{Fill, Recording};
use crate::report::FailureDirectory;
use crate::run::request::{Request, Scenario};
use crate::scenario::Test;
use crate::scenario::context::SimContext;
use crate::world::enter;

/// Makes the run of a seed. Returns its first failure, and its warnings by their keys.
pub fn run_once(
    seed: u64,
    define: &(dyn Fn(&mut Test) + Sync),
) -> (Option<String>, BTreeMap<String, String>) {
    let outcome = test_scenario(define).run(&Request::of_seed(seed));
    (outcome.failure().map(ToString::to_string), outcome.report.diagnostics.warnings)
}

/// Calls `run` for each item, on `jobs` threads.
pub fn map_in_order<I: Sync, T: Send>(items: &[I], jobs: usize, run: impl Fn(&I) -> T + Sync) -> Vec<T> {
    let mut results = Vec::new();
    let merge = |_, result| {
        results.push(result);
        ControlFlow::Continue(())
    };
    run_in_order(items.len(), jobs.min(items.len()), |index| run(&items[index]), merge);
    results
}

/// The directory for the failures of one search.
#[derive(Debug)]
pub struct Failures(FailureDirectory);

impl Failures {
    /// Removes the earlier failures of `subject`, unless another search still runs.
    pub fn new(directory: &Path, subject: &str) -> Self {
        let directory = FailureDirectory::for_search(directory.to_owned(), subject);
        directory.removal_note().into_iter().for_each(print_now);
        Self(directory)
    }

    /// Writes the files of one failure, given by name and contents. Returns its directory.
    pub fn write(&self, files: &[(String, Masked)]) -> io::Result<PathBuf> {
        self.0.try_write(files)
    }
}

#[doc(hidden)]
impl SimContext {
    /// Gives this node's unused disk the files of `start` and `files`, and records its calls. The test must have ext4.
    pub fn begin_recording(&self, start: Option<&Snapshot>, files: &[(&Path, &[u8])]) -> io::Result<()> {
        enter(self.providers().boot_id.world, |core| core.disks.begin_recording(self.node(), start));
        let disk = self.storage().inodes().ok_or(io::ErrorKind::Unsupported)?;
        files
            .iter()
            .try_for_each(|(path, bytes)| disk.preload(path, Contents::File(bytes), Attributes::default()))
    }

    /// Sets the point at which the recorded disk gets full.
    pub fn plan_fill(&self, fill: Fill) {
        enter(self.providers().boot_id.world, |core| core.disks.plan_fill(self.node(), fill));
    }

    /// Notes that the program has written `count` more bytes to standard output (0) or standard error (1).
    pub fn record_output(&self, stream: usize, count: usize) {
        enter(self.providers().boot_id.world, |core| {
            core.disks.record_output(self.node(), core.kernel.now, stream, count);
        });
    }

    pub fn end_recording(&self) -> Recording {
        enter(self.providers().boot_id.world, |core| core.disks.end_recording(self.node(), core.kernel.now))
    }
}
