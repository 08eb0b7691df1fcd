//! The parts that all tests share: faults, readiness, and the count of confirmed operations.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use samestep_sim::{Chaos, Check, SimContext, Test, current_sim_seed, mark_progress};

use crate::Fallible;

/// Defines a system with its workload.
pub(crate) type Define = fn(&mut Test, Run);

#[derive(Clone, Copy)]
pub(crate) struct Settings {
    pub(crate) faults: Faults,
    /// Whether the test says nothing about its readiness, progress and first start.
    pub(crate) is_plain: bool,
    pub(crate) master_seed: u64,
}

#[derive(Clone, Copy)]
pub(crate) enum Faults {
    None,
    Swarm,
    Datacenter,
}

/// The number of confirmed operations of each seed's first run.
pub(crate) type WorkBySeed = Arc<Mutex<BTreeMap<u64, Arc<AtomicU64>>>>;

/// One run of a test.
#[derive(Clone)]
pub(crate) struct Run {
    settings: Settings,
    has_first_start_crashes: bool,
    confirmed: Arc<AtomicU64>,
    work: WorkBySeed,
}

impl Settings {
    /// A search on one core. All other settings that affect its runs have their defaults.
    pub(crate) fn check(self, runs: usize) -> Check {
        let check = Check::new().seeds(runs).master_seed(self.master_seed).jobs(1);
        check.ignore_environment().without_regressions().without_process()
    }
}

impl Run {
    pub(crate) fn new(settings: Settings) -> Self {
        Self {
            settings,
            has_first_start_crashes: settings.is_plain,
            confirmed: Arc::default(),
            work: WorkBySeed::default(),
        }
    }

    pub(crate) fn with_first_start_crashes(self) -> Self {
        Self { has_first_start_crashes: true, ..self }
    }

    /// Reports the run's confirmed operations in `work`.
    pub(crate) fn counted_in(self, work: &WorkBySeed) -> Self {
        Self { work: Arc::clone(work), ..self }
    }

    /// Sets the disks and the faults, which last for `duration`.
    pub(crate) fn add_faults(&self, test: &mut Test, duration: Duration) {
        test.ext4_disks();
        // Without faults, the limit counts from the start of the run.
        test.liveness_limit(duration + RECOVERY_TIME_MAX);
        let chaos = match self.settings.faults {
            Faults::None => return,
            Faults::Swarm => Chaos::swarm().for_duration(duration),
            Faults::Datacenter => Chaos::datacenter().for_duration(duration),
        };
        test.chaos(if self.has_first_start_crashes { chaos } else { chaos.without_first_start_crashes() });
    }

    /// Adds the client that makes the system ready. In a plain test, it runs beside the other clients.
    pub(crate) fn add_setup<R>(&self, test: &mut Test, setup: impl Fn(SimContext) -> R + 'static)
    where
        R: Future<Output = Fallible> + 'static,
    {
        if self.settings.is_plain {
            test.client("setup", setup);
        } else {
            test.setup("setup", setup);
        }
    }

    /// Records the run's seed. Servers call this at each boot, because a run can fail before its clients start.
    pub(crate) fn record_seed(&self) {
        let mut work = self.work.lock().expect("no thread panics with this lock");
        work.entry(current_sim_seed()).or_insert_with(|| Arc::clone(&self.confirmed));
    }

    /// Counts an operation that was confirmed while faults act.
    pub(crate) fn count_confirmed(&self) {
        self.confirmed.fetch_add(1, Relaxed);
        if !self.settings.is_plain {
            mark_progress("confirmed writes");
        }
    }
}

/// Duration of the faults and the workload, unless a system's timeouts need more.
pub(crate) const CHAOS_TIME: Duration = Duration::from_secs(10);
/// Time in which a system must answer again after all faults are healed.
pub(crate) const RECOVERY_TIME_MAX: Duration = Duration::from_secs(60);
