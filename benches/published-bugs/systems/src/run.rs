//! The settings that all searches share.

use std::time::Duration;

use samestep_sim::{Chaos, Check, Test};

/// Defines a system with its workload and its faults.
pub(crate) type Define = fn(&mut Test, Settings);

#[derive(Clone, Copy)]
pub(crate) struct Settings {
    pub(crate) chaos: fn() -> Chaos,
    pub(crate) has_first_start_crashes: bool,
    pub(crate) master_seed: u64,
}

impl Settings {
    /// A search on one core. All other settings that affect its runs have their defaults.
    pub(crate) fn check(self, runs: usize) -> Check {
        let check = Check::new().seeds(runs).master_seed(self.master_seed).jobs(1);
        check.ignore_environment().without_regressions().without_process()
    }

    /// Sets the disks and the faults, which last for `duration`.
    pub(crate) fn add_faults(self, test: &mut Test, duration: Duration) {
        test.ext4_disks();
        let chaos = (self.chaos)().for_duration(duration);
        test.chaos(if self.has_first_start_crashes { chaos } else { chaos.without_first_start_crashes() });
    }
}

/// Duration of the faults and the workload, unless a system's timeouts need more.
pub(crate) const CHAOS_TIME: Duration = Duration::from_secs(10);
