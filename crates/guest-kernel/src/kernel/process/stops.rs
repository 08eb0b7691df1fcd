//! Stopped processes: SIGSTOP, the stop signals of a terminal, and SIGCONT.

use std::time::Duration;

use super::signals::{SIGCHLD, SIGSTOP, SignalAction, is_stop};
use super::{Change, Process};
use crate::kernel::Kernel;

/// A stop that other processes do not see yet.
#[derive(Clone, Copy, Debug)]
pub(in crate::kernel) struct LateStop {
    pub(in crate::kernel) deadline: Duration,
    /// `None` until the signal has its effect.
    signal: Option<u8>,
}

impl Kernel {
    /// Whether the running thread must give way, because its own process was stopped.
    pub fn is_stopped(&self) -> bool {
        self.threads.is_stopped(self.process.id)
    }

    /// Whether `signal` stops another process, unless that blocks it.
    pub fn would_stop(&mut self, id: u32, signal: u8) -> bool {
        let is_default = |it: &mut Process| it.signals.action(signal).handler == SignalAction::DEFAULT;
        is_stop(signal)
            && id != self.process.id
            && !self.threads.is_stopped(id)
            && self.find_process(id).is_some_and(is_default)
    }

    /// Hides a stop of the process for this time, because it must get a CPU to stop. It runs no code of its own meanwhile.
    pub fn delay_stop(&mut self, id: u32, time: Duration) {
        self.late_stops.insert(id, LateStop { deadline: self.clocks().monotonic + time, signal: None });
    }

    /// Whether other processes see that this one is stopped.
    pub(in crate::kernel) fn appears_stopped(&self, id: u32) -> bool {
        self.threads.is_stopped(id) && !self.late_stops.contains_key(&id)
    }

    pub(in crate::kernel) fn complete_late_stops(&mut self, now: Duration) {
        while let Some((&id, &LateStop { signal, .. })) =
            self.late_stops.iter().find(|(_, it)| it.deadline <= now)
        {
            self.late_stops.remove(&id);
            if let Some(signal) = signal.filter(|_| self.threads.is_stopped(id))
                && self.find_process(id).is_some_and(|it| it.exit.is_none())
            {
                self.report_change(id, Change::Stopped(signal));
            }
        }
    }

    /// The default action of a stop signal.
    pub(super) fn stop_process(&mut self, id: u32, signal: u8) {
        let group = self.existing_process(id).group;
        let is_discarded = signal != SIGSTOP && self.is_orphaned(group);
        if !is_discarded && self.existing_process(id).exit.is_none() && self.threads.stop(id) {
            match self.late_stops.get_mut(&id) {
                Some(late) => late.signal = Some(signal),
                None => self.report_change(id, Change::Stopped(signal)),
            }
        }
    }

    /// SIGCONT discards a stop signal that has had no effect yet.
    pub(super) fn continue_process(&mut self, id: u32) {
        let has_stopped = self.late_stops.remove(&id).is_none();
        if self.threads.resume(id) && has_stopped {
            self.report_change(id, Change::Continued);
        }
    }

    /// Whether no shell could continue the group: no member has a parent in another group of its session.
    fn is_orphaned(&self, group: u32) -> bool {
        let has_shell = |member: &Process| {
            self.processes()
                .any(|it| it.id == member.parent && it.group != group && it.session == member.session)
        };
        !self.processes().filter(|it| it.group == group).any(has_shell)
    }

    fn report_change(&mut self, id: u32, change: Change) {
        let process = self.existing_process(id);
        process.change = Some(change);
        let parent = process.parent;
        self.wake_family_waiters();
        if self.find_process(parent).is_some_and(|it| !it.signals.action(SIGCHLD).has(libc::SA_NOCLDSTOP)) {
            self.signal_process(parent, SIGCHLD, None, Some(change.origin(id)));
        }
    }
}
