//! CPU time and memory that this process has used.

use std::fs;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

/// User and system time of all threads of this process.
pub fn process_cpu_time() -> Duration {
    clock(ClockId::ProcessCPUTime)
}

/// User and system time of this thread.
pub fn thread_cpu_time() -> Duration {
    clock(ClockId::ThreadCPUTime)
}

/// CPU seconds of the children that this process has reaped, and of those that they have reaped.
pub fn reaped_cpu_seconds() -> f64 {
    stat_seconds("self", &[CUTIME, CSTIME])
}

/// CPU seconds of this process and all its descendants, running or reaped.
pub fn tree_cpu_seconds() -> f64 {
    tree_seconds("self")
}

/// Like [`tree_cpu_seconds`], for the process `id`.
pub fn tree_cpu_seconds_of(id: u32) -> f64 {
    tree_seconds(&id.to_string())
}

/// A memory field of `/proc/self/status`, such as `VmRSS` or `VmHWM`, in KiB.
pub fn memory_kib(field: &str) -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find(|line| line.starts_with(field))?;
    line.split_whitespace().nth(1)?.parse().ok()
}

fn clock(id: ClockId) -> Duration {
    let time = clock_gettime(id);
    Duration::new(time.tv_sec.unsigned_abs(), u32::try_from(time.tv_nsec).unwrap_or_default())
}

fn tree_seconds(process: &str) -> f64 {
    let own = stat_seconds(process, &[UTIME, STIME, CUTIME, CSTIME]);
    let threads = fs::read_dir(format!("/proc/{process}/task")).into_iter().flatten().flatten();
    let children = threads.filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok());
    own + children.map(|children| children.split_whitespace().map(tree_seconds).sum::<f64>()).sum::<f64>()
}

/// The sum of some time fields of a process. It is zero if the process is gone.
fn stat_seconds(process: &str, numbers: &[usize]) -> f64 {
    let stat = fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
    // Field 2 is the name, in parentheses. It may contain spaces and parentheses itself.
    let fields: Vec<&str> = stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
    let ticks: f64 = numbers.iter().filter_map(|number| fields.get(number - 3)?.parse::<f64>().ok()).sum();
    ticks / rustix::param::clock_ticks_per_second() as f64
}

// Field numbers in proc_pid_stat(5).
const UTIME: usize = 14;
const STIME: usize = 15;
const CUTIME: usize = 16;
const CSTIME: usize = 17;
