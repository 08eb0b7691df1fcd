//! Abandons a run that the host cannot complete. Real time and real memory are not deterministic, so they never
//! change the course of a run, and only end it.

use std::error::Error;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use samestep_provider_traits::simulator::{self, Simulator};

use crate::error::RunError;
use crate::linux::launcher::Process;
use crate::linux::sys::Shortage;
use crate::linux::usage;
use crate::linux::wire::Turn;
use crate::service::{MemoryLimit, Service};

/// The limits of one kernel.
pub(super) struct Limits {
    simulator: Option<Rc<dyn Simulator>>,
    is_service: bool,
    memory: Option<MemoryLimit>,
    /// The real time of the turns since the last check, and the time at which the next one is due.
    busy: Duration,
    interval: Duration,
    /// The last exact measurement, and the least resident memory since then.
    used: u64,
    resident: u64,
    check_count: u64,
}

impl Limits {
    pub(super) fn new(service: &Service) -> Self {
        Self {
            simulator: simulator::current(),
            is_service: service.is_compose,
            memory: service.memory_limit,
            busy: Duration::ZERO,
            interval: INTERVAL_MIN,
            used: 0,
            resident: 0,
            check_count: 0,
        }
    }

    /// The next turn. `None` if the process is gone, or if the run is abandoned.
    pub(super) fn receive(&mut self, process: &Process) -> Option<Turn> {
        let mut since = now();
        let mut goes_on = || {
            let before = std::mem::replace(&mut since, now());
            self.busy += since.saturating_sub(before);
            self.busy < self.interval || self.check(process)
        };
        process.receive_while(&mut goes_on).ok().filter(|_| goes_on())
    }

    /// Abandons the run if a program could not start for a reason of the host.
    pub(super) fn judge_start(&self, error: &RunError) {
        let source = error.source().and_then(|source| source.downcast_ref::<io::Error>());
        let is_gone = |it: &io::Error| {
            matches!(
                it.kind(),
                io::ErrorKind::BrokenPipe
                    | io::ErrorKind::ConnectionReset
                    | io::ErrorKind::UnexpectedEof
                    | io::ErrorKind::Unsupported
            )
        };
        match (error, source.and_then(io::Error::raw_os_error).and_then(Shortage::of_errno)) {
            (RunError::Process(_), Some(shortage)) | (_, Some(shortage @ Shortage::Descriptors)) => {
                self.abandon_for(shortage);
            }
            (RunError::Process(source), None) if is_gone(source) => {
                self.judge_loss(Some(libc::SIGKILL), true);
            }
            // The project has checked the host before, so this is a shortage too.
            (RunError::Unsupported(reason), _) if self.is_service => {
                self.abandon(&format!("could not start: {reason}. Lower --jobs"));
            }
            _ => {}
        }
    }

    /// Abandons the run if a process has ended without a last turn. Only a function can do that by itself.
    pub(super) fn judge_loss(&self, signal: Option<i32>, is_executable: bool) {
        match signal.unwrap_or(0) {
            signal @ (libc::SIGKILL | libc::SIGTERM | libc::SIGINT | libc::SIGHUP | libc::SIGXCPU | libc::SIGXFSZ) => self.abandon(&format!(
                "lost a process, which the host killed with signal {signal}. That mostly means too little memory: look for a leak, add memory, or {}", self.fewer_jobs()
            )),
            signal if is_executable => self.abandon(&format!(
                "lost its simulated kernel (signal {signal}). If the host has enough memory, this is a bug of Samestep: please report it"
            )),
            _ => {}
        }
    }

    pub(super) fn abandon_for(&self, shortage: Shortage) {
        let (resource, limits) = match shortage {
            Shortage::Processes => ("processes", "`ulimit -u` or `pids.max`"),
            Shortage::Memory => ("memory", "`ulimit -d` or `vm.max_map_count`"),
            Shortage::Descriptors => ("file descriptors", "`ulimit -n`"),
            Shortage::Addresses => {
                return self.abandon(
                    "needed addresses for a sanitizer at which the simulator's own process has memory. Allow `personality` in \
                     the container's seccomp profile, or run `sysctl vm.mmap_rnd_bits=28` on its host",
                );
            }
        };
        self.abandon(&format!(
            "needed more {resource} than the host allows. Look for a leak, raise {limits}, or {}",
            self.fewer_jobs()
        ));
    }

    /// Returns whether the run goes on.
    fn check(&mut self, process: &Process) -> bool {
        let busy = std::mem::take(&mut self.busy);
        let Some(simulator) = self.simulator.clone() else { return true };
        let began_at = cpu_time();
        let hosts = process.hosts();
        let resident = hosts.iter().copied().map(usage::resident).sum();
        let available = if resident > LARGE_BYTES { usage::available() } else { u64::MAX };
        // The checks take one in this many parts of the time.
        let share = if self.memory.is_some() { 50 } else { 300 };
        self.interval = (cpu_time().saturating_sub(began_at) * share).clamp(INTERVAL_MIN, INTERVAL_MAX);
        if let Some(limit) = self.memory
            && self.measure(&hosts, resident, limit.with_swap) > limit.with_swap
        {
            self.abandon(&format!(
                "used {} MiB of memory, above its limit of {} MiB and {} MiB of swap, so Docker would kill it. Look for a leak, or raise `mem_limit`",
                self.used.div_ceil(1 << 20), limit.bytes >> 20, (limit.with_swap - limit.bytes) >> 20
            ));
        } else if available < (resident / 8).min(LARGE_BYTES) {
            self.abandon(&format!(
                "used {} MiB of memory, and the host has only {} MiB left. Look for a leak, add memory, or {}",
                resident >> 20, available >> 20, self.fewer_jobs()
            ));
        }
        simulator.add_busy_time(busy)
    }

    /// The memory of the programs. A measurement is slow, so it is repeated only if they may have grown beyond `limit`.
    fn measure(&mut self, hosts: &[i32], resident: u64, limit: u64) -> u64 {
        self.resident = self.resident.min(resident);
        self.check_count += 1;
        // A write to a page that two processes have shared does not change their resident memory.
        let is_stale = resident > limit && self.check_count.is_multiple_of(CHECKS_PER_MEASUREMENT_MAX);
        if is_stale || self.used + (resident - self.resident) > limit {
            self.used = hosts.iter().copied().map(usage::of_program).sum();
            self.resident = resident;
        }
        self.used
    }

    fn abandon(&self, reason: &str) {
        self.simulator.iter().for_each(|simulator| simulator.abandon(reason));
    }

    const fn fewer_jobs(&self) -> &'static str {
        if self.is_service { "lower --jobs" } else { "lower SIM_JOBS" }
    }
}

/// The simulator may intercept the clocks of the C library.
fn now() -> Duration {
    clock_gettime(ClockId::Monotonic).try_into().unwrap_or_default()
}

fn cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

const INTERVAL_MIN: Duration = Duration::from_millis(10);
const INTERVAL_MAX: Duration = Duration::from_millis(200);
const CHECKS_PER_MEASUREMENT_MAX: u64 = 16;
/// A smaller node is not the reason why a host runs out of memory.
const LARGE_BYTES: u64 = 256 << 20;
