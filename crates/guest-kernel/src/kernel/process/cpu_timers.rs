//! The timers of setitimer(2) that count CPU time.
//!
//! They count the simulated time in which a thread of their process is not blocked.

use std::time::Duration;

use super::Origin;
use crate::kernel::Kernel;

#[derive(Clone, Copy, Debug)]
pub struct CpuTimer {
    /// The CPU time until the next signal.
    pub left: Duration,
    /// Zero for a timer that expires once.
    pub interval: Duration,
}

impl Kernel {
    /// The running process's timer that sends `signal`.
    pub fn cpu_timer(&mut self, signal: u8) -> Option<CpuTimer> {
        self.advance_cpu_timers();
        self.cpu_timers.get(&(self.process.id, signal)).copied()
    }

    /// Sets or removes that timer, and returns the old one.
    pub fn set_cpu_timer(&mut self, signal: u8, timer: Option<CpuTimer>) -> Option<CpuTimer> {
        self.advance_cpu_timers();
        let key = (self.process.id, signal);
        let before = self.cpu_timers.remove(&key);
        self.cpu_timers.extend(timer.map(|timer| (key, timer)));
        before
    }

    /// Charges the time since the last call. Call it before a thread blocks, and before time wakes one.
    pub(in crate::kernel) fn advance_cpu_timers(&mut self) {
        let now = self.clocks().monotonic;
        let elapsed = now.saturating_sub(std::mem::replace(&mut self.cpu_timers_advanced, now));
        let mut expired = Vec::new();
        self.cpu_timers.retain(|&(process, signal), timer| {
            if self.threads.is_busy(process) {
                timer.left = timer.left.saturating_sub(elapsed);
            }
            if timer.left.is_zero() {
                expired.push((process, signal));
                timer.left = timer.interval;
            }
            !timer.left.is_zero()
        });
        for (process, signal) in expired {
            self.signal_process(process, signal, None, Some(Origin::KERNEL));
        }
    }

    /// The times at which the timers of busy processes expire.
    pub(in crate::kernel) fn cpu_deadlines(&self) -> impl Iterator<Item = Duration> {
        let running = self.cpu_timers.iter().filter(|((process, _), _)| self.threads.is_busy(*process));
        running.map(|(_, timer)| self.cpu_timers_advanced.saturating_add(timer.left))
    }
}
