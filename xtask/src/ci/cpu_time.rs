//! The CPU time of all processes that this one has started, directly or not.
//!
//! Linux adds the time of a process to the one that waits for it. The processes of guest's nodes outlive their parent,
//! so this process adopts them.
#![expect(clippy::disallowed_methods, reason = "a command: it waits for real processes")]

use std::process::Command;
use std::time::Duration;
use std::{fs, io, thread};

use rustix::io::retry_on_intr;
use rustix::process::{Pid, WaitOptions, wait};

/// Runs `command` and returns whether it succeeded. Meanwhile it waits for the orphans among its descendants.
pub(super) fn run(command: &mut Command) -> io::Result<bool> {
    #[cfg(target_os = "linux")]
    rustix::process::set_child_subreaper(Some(rustix::process::getpid()))?;
    let child = Pid::from_child(&command.spawn()?);
    loop {
        if let Some((pid, status)) = retry_on_intr(|| wait(WaitOptions::empty()))?
            && pid == child
        {
            wait_for_orphans();
            return Ok(status.exit_status() == Some(0));
        }
    }
}

/// Gives the last orphans a second to end.
fn wait_for_orphans() {
    let mut pauses = 0..100;
    while let Ok(ended) = wait(WaitOptions::NOHANG) {
        if ended.is_none() {
            let Some(_) = pauses.next() else { return };
            thread::sleep(Duration::from_millis(10));
        }
    }
}

/// The seconds of user and system time of the descendants that have ended, as text. Without `/proc` it is `?`.
pub(super) fn seconds() -> String {
    let read = || {
        let stat = fs::read_to_string("/proc/self/stat").ok()?;
        // `cutime` and `cstime` are the fields 16 and 17 in proc_pid_stat(5). The name before field 3 may have spaces.
        let fields = stat.rsplit_once(')')?.1.split_whitespace().skip(16 - 3).take(2);
        let ticks = fields.map(|field| field.parse::<u64>().ok()).sum::<Option<u64>>()?;
        Some(ticks / rustix::param::clock_ticks_per_second())
    };
    read().map_or_else(|| "?".to_owned(), |seconds| seconds.to_string())
}
