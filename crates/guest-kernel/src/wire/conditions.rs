//! The conditions of a kernel that are neither faults nor decisions about threads.

use std::time::Duration;

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Conditions {
    /// Added to the uptime. The node adds the same time to the wall clock.
    pub fraction: Duration,
    /// The time by which an idle kernel wakes late for a timer.
    pub lateness: Duration,
    /// Changes the random bytes that programs get, and nothing else.
    pub salt: u64,
    /// The number of a read of the wall clock, from 1, or 0. If a second is about to end, that read waits for its end.
    pub tick_read: u64,
    /// Unless this is 0, the wall clock instead leaps before this many reads, from `tick_read` on.
    pub leap_count: u64,
    /// The length of each leap.
    pub leap: Duration,
    /// The uptime of the machine at the monotonic time 0, if the node knows it.
    pub uptime_at_zero: Option<Duration>,
    /// Identifies the boot of the machine, if the node knows it.
    pub boot_id: Option<u64>,
}
