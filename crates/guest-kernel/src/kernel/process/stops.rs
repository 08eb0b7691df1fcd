//! Stopped processes: SIGSTOP, the stop signals of a terminal, and SIGCONT.

use super::signals::{SIGCHLD, SIGSTOP};
use super::{Change, Process};
use crate::kernel::Kernel;

impl Kernel {
    /// Whether the running thread must give way, because its own process was stopped.
    pub fn is_stopped(&self) -> bool {
        self.threads.is_stopped(self.process.id)
    }

    /// The default action of a stop signal.
    pub(super) fn stop_process(&mut self, id: u32, signal: u8) {
        let group = self.existing_process(id).group;
        let is_discarded = signal != SIGSTOP && self.is_orphaned(group);
        if !is_discarded && self.existing_process(id).exit.is_none() && self.threads.stop(id) {
            self.report_change(id, Change::Stopped(signal));
        }
    }

    pub(super) fn continue_process(&mut self, id: u32) {
        if self.threads.resume(id) {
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
