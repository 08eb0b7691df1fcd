//! CPU affinity, memory and resource limits of this process.

use std::fs;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use rustix::thread::{CpuSet, sched_setaffinity};

/// Pins this thread, and the threads that it starts, to one core. If the machine has fewer cores, it uses the
/// last one.
pub(crate) fn pin(core: usize) {
    let mut set = CpuSet::new();
    set.set(core.min(cores_of_machine() - 1));
    let _best_effort = sched_setaffinity(None, &set);
}

/// Resident memory of this process, in bytes.
pub(crate) fn resident_bytes() -> u64 {
    let statm = fs::read_to_string("/proc/self/statm").unwrap_or_default();
    let pages: u64 = statm.split_whitespace().nth(1).and_then(|pages| pages.parse().ok()).unwrap_or_default();
    pages * rustix::param::page_size() as u64
}

/// Raises the limit of open descriptors to its maximum, for a thousand connections.
pub(crate) fn raise_descriptors() {
    let limit = getrlimit(Resource::Nofile);
    let _best_effort = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
}

/// Checks that io_uring is available. The error says why it is not.
pub(crate) fn ring() -> Result<(), String> {
    match io_uring::IoUring::new(2) {
        Ok(_) => Ok(()),
        Err(error) => Err(format!("io_uring is not available: {error}")),
    }
}

/// Number of all cores, including those that this thread may not use.
fn cores_of_machine() -> usize {
    let cores = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    cores.lines().filter(|line| line.starts_with("processor")).count().max(1)
}
