//! Signals: the actions of a process, and the threads that will handle them. See signal(7).

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use super::Exit;
use crate::kernel::ids::INIT;
use crate::kernel::{Kernel, ThreadId};
use crate::wire::ProgramId;

/// `struct sigaction` as programs on x86-64 give it to Linux.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(C)]
pub struct SignalAction {
    /// Address of the handler, or [`DEFAULT`](Self::DEFAULT) or [`IGNORE`](Self::IGNORE).
    pub handler: u64,
    pub flags: u64,
    pub restorer: u64,
    /// Signals that are blocked while the handler runs.
    pub mask: u64,
}

impl SignalAction {
    pub const DEFAULT: u64 = 0;
    pub const IGNORE: u64 = 1;

    pub fn has_handler(self) -> bool {
        self.handler > Self::IGNORE
    }

    /// Whether it has one of the `SA_` flags.
    pub fn has(self, flag: i32) -> bool {
        self.flags & u64::from(flag.cast_unsigned()) != 0
    }

    /// The signals that are blocked in addition while the handler of `signal` runs.
    pub fn blocked(self, signal: u8) -> u64 {
        self.mask | if self.has(libc::SA_NODEFER) { 0 } else { bit(signal) }
    }
}

/// The fields of `siginfo_t` that say where a signal came from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Origin {
    /// `si_code`. 0 is that of kill(2).
    pub code: i32,
    /// A process, or the id of a timer.
    pub sender: u32,
    /// For SIGCHLD, the exit code or the signal of the child.
    pub status: u8,
    /// For the signal of a timer, `si_value` and `si_overrun`.
    pub value: u64,
    pub overruns: u32,
}

/// The effect of a signal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// No effect, or none yet because the signal is blocked.
    None,
    /// Process 1 has no handler for the signal, which would end or stop another process.
    Discarded,
    /// This thread handles the signal, or ends with its process.
    Handled(ThreadId),
    /// The signal ends the last leader, and with it the kernel.
    Ends,
}

/// The signal state of a process.
#[derive(Debug, Default)]
pub struct Signals {
    actions: BTreeMap<u8, SignalAction>,
    /// Signals that were sent while all threads blocked them, a bit for each.
    deferred: u64,
    origins: BTreeMap<u8, Origin>,
}

/// The signal state of a thread. Sets have a bit for each signal.
#[derive(Debug, Default)]
pub struct ThreadSignals {
    pub mask: u64,
    pub pending: u64,
    /// The signals that the thread waits for in sigtimedwait(2).
    pub awaited: u64,
    /// The mask to restore after the handler that interrupted a call such as ppoll(2).
    pub saved_mask: Option<u64>,
    /// The stack of sigaltstack(2).
    pub stack: Range<u64>,
    /// Whether the thread is in a wait that no signal interrupts.
    pub is_held: bool,
    /// Whether the thread is in a wait that a stop of its process interrupts, as that of epoll_wait(2).
    pub fails_at_stop: bool,
    /// Whether the thread ends instead of returning from its call.
    pub is_killed: bool,
}

/// The timer of setitimer(2) that sends SIGALRM.
#[derive(Clone, Copy, Debug)]
pub struct Alarm {
    pub deadline: Duration,
    /// Zero for a timer that expires once.
    pub interval: Duration,
}

impl ThreadSignals {
    /// The lowest signal that the thread has to handle.
    pub fn next(&self) -> Option<u8> {
        let signals = if self.is_killed { bit(SIGKILL) } else { self.pending & !self.mask };
        lowest(signals).filter(|_| !self.is_held)
    }
}

impl Signals {
    pub fn action(&self, signal: u8) -> SignalAction {
        self.actions.get(&signal).copied().unwrap_or_default()
    }

    pub fn set_action(&mut self, signal: u8, action: SignalAction) {
        self.actions.insert(signal, action);
    }

    pub(super) fn deferred(&self) -> u64 {
        self.deferred
    }

    pub(super) fn take_origin(&mut self, signal: u8) -> Origin {
        self.origins.remove(&signal).unwrap_or_default()
    }

    /// The set of the signals that are ignored, and of those that have a handler.
    pub fn ignored_and_caught(&self) -> [u64; 2] {
        let set = |is_in: fn(SignalAction) -> bool| {
            self.actions.iter().filter(|(_, action)| is_in(**action)).map(|(signal, _)| bit(*signal)).sum()
        };
        [set(|action| action.handler == SignalAction::IGNORE), set(SignalAction::has_handler)]
    }

    pub fn has_handlers(&self) -> bool {
        self.actions.values().any(|action| action.has_handler())
    }

    /// Whether a handler waits for a signal that asks programs to end.
    pub fn handles_end(&self) -> bool {
        [libc::SIGTERM, libc::SIGINT, libc::SIGHUP, libc::SIGQUIT]
            .into_iter()
            .any(|signal| self.action(signal.to_le_bytes()[0]).has_handler())
    }

    /// Whether a handler waits for a signal other than those that a program causes itself.
    pub fn handles_external(&self) -> bool {
        use libc::{SIGABRT, SIGBUS, SIGCHLD, SIGFPE, SIGILL, SIGPIPE, SIGSEGV};
        let is_own = |signal: u8| {
            matches!(i32::from(signal), SIGABRT | SIGBUS | SIGCHLD | SIGFPE | SIGILL | SIGPIPE | SIGSEGV)
        };
        self.actions.iter().any(|(signal, action)| action.has_handler() && !is_own(*signal))
    }

    /// The state of a child.
    pub(super) fn inherited(&self) -> Self {
        Self { actions: self.actions.clone(), ..Self::default() }
    }

    /// execve(2) keeps only the ignored signals.
    pub(super) fn remove_handlers(&mut self) {
        self.actions.retain(|_, action| action.handler == SignalAction::IGNORE);
    }
}

impl Kernel {
    /// Sets the blocked signals of a thread. Returns those that waited for this, which are to be sent again.
    pub fn set_signal_mask(&mut self, thread: ThreadId, mask: u64) -> Vec<u8> {
        let mask = mask & !(bit(SIGKILL) | bit(SIGSTOP));
        self.thread(thread).signals.mask = mask;
        // An ignored signal stays pending only while it is blocked, and then interrupts no call.
        if self.thread(thread).signals.pending & !mask != 0 {
            let [ignored, _] = self.process.signals.ignored_and_caught();
            self.thread(thread).signals.pending &= mask | !ignored;
        }
        let free = self.process.signals.deferred & !mask;
        if free == 0 {
            return Vec::new();
        }
        self.process.signals.deferred &= mask;
        self.update_signalfds(self.process.id);
        (1..=64).filter(|signal| free & bit(*signal) != 0).collect()
    }

    /// Sends a signal to a thread of the running process, or to the first one that does not block it.
    pub fn send_signal(&mut self, signal: u8, thread: Option<ThreadId>) -> Effect {
        self.signal_process(self.process.id, signal, thread, None)
    }

    /// Sends a signal from outside of the node to the leader of a program.
    pub fn signal_program(&mut self, program: ProgramId, signal: u8) -> Effect {
        let Some(leader) = self.leader_of(program) else { return Effect::None };
        // The process group of a leader is orphaned, so Linux discards the stop signals of a terminal.
        let action = self.find_process(leader).map(|process| process.signals.action(signal));
        if is_stop(signal) && !action.is_some_and(SignalAction::has_handler) {
            return Effect::None;
        }
        self.signal_process(leader, signal, None, None)
    }

    /// Like [`Self::send_signal`], for any process. The thread that gets the signal no longer waits.
    pub fn signal_process(
        &mut self,
        id: u32,
        signal: u8,
        thread: Option<ThreadId>,
        origin: Option<Origin>,
    ) -> Effect {
        if signal == SIGCONT {
            self.continue_process(id);
        }
        let threads: Vec<_> = thread.map_or_else(|| self.threads.of_process(id).collect(), |one| vec![one]);
        let Some(process) = self.find_process(id).filter(|_| !threads.is_empty()) else {
            return Effect::None;
        };
        process.signals.origins.extend(origin.map(|origin| (signal, origin)));
        let is_fatal = matches!(signal, SIGKILL | SIGSTOP);
        let handler = if is_fatal { SignalAction::DEFAULT } else { process.signals.action(signal).handler };
        let Some(&receiver) = threads.iter().find(|one| self.thread(**one).signals.mask & bit(signal) == 0)
        else {
            match thread {
                Some(thread) => self.thread(thread).signals.pending |= bit(signal),
                None => self.existing_process(id).signals.deferred |= bit(signal),
            }
            for waiter in threads {
                if self.thread(waiter).signals.awaited & bit(signal) != 0 {
                    self.threads.interrupt(waiter);
                }
            }
            self.update_signalfds(id);
            return Effect::None;
        };
        let is_harmless =
            matches!(i32::from(signal), libc::SIGCHLD | libc::SIGURG | libc::SIGWINCH | libc::SIGCONT);
        // Only a crash, and SIGKILL or SIGSTOP from outside of the container, get past the protection of process 1.
        let is_forced = origin.map_or(is_fatal, |origin| origin.sender == id && is_crash(signal));
        match handler {
            SignalAction::IGNORE => return Effect::None,
            SignalAction::DEFAULT if is_harmless => return Effect::None,
            SignalAction::DEFAULT if id == INIT && !is_forced => return Effect::Discarded,
            SignalAction::DEFAULT if is_stop(signal) && self.node.personality.has_processes => {
                self.stop_process(id, signal);
                return Effect::None;
            }
            SignalAction::DEFAULT => {
                self.kill_process(id, Exit::Signal(signal));
                // Other signals end a stopped process only when it continues.
                if signal == SIGKILL {
                    self.threads.resume(id);
                }
                if self.is_last_leader(id) {
                    return Effect::Ends;
                }
            }
            _ => {
                self.thread(receiver).signals.pending |= bit(signal);
                self.threads.interrupt(receiver);
            }
        }
        Effect::Handled(receiver)
    }

    /// The next signal that a thread is to handle, and its action.
    pub fn take_signal(&mut self, thread: ThreadId) -> Option<(u8, SignalAction)> {
        let signals = &mut self.thread(thread).signals;
        let signal = signals.next().filter(|_| !signals.is_killed)?;
        signals.pending &= !bit(signal);
        self.update_signalfds(self.process.id);
        let action = self.process.signals.action(signal);
        if action.has(libc::SA_RESETHAND) {
            self.process.signals.actions.remove(&signal);
        }
        Some((signal, action))
    }

    /// The signals that wait for a thread, also those that it blocks.
    pub fn pending_signals(&mut self, thread: ThreadId) -> u64 {
        self.thread(thread).signals.pending | self.process.signals.deferred
    }

    /// Removes the lowest pending signal of a set, for sigtimedwait(2) and signalfd(2).
    pub fn accept_signal(&mut self, thread: ThreadId, set: u64) -> Option<(u8, Origin)> {
        let signal = lowest(self.pending_signals(thread) & set)?;
        self.thread(thread).signals.pending &= !bit(signal);
        self.process.signals.deferred &= !bit(signal);
        self.update_signalfds(self.process.id);
        Some((signal, self.take_origin(signal)))
    }

    /// Updates the readiness of a process's signalfds.
    pub fn update_signalfds(&mut self, id: u32) {
        if self.node.files.has_signal_files(id) {
            let deferred = self.existing_process(id).signals.deferred;
            self.node.files.set_pending_signals(id, deferred | self.threads.pending_signals(id));
        }
    }

    /// Sets or removes the alarm of the running process, and returns the old one.
    pub fn set_alarm(&mut self, alarm: Option<Alarm>) -> Option<Alarm> {
        let before = self.alarms.remove(&self.process.id);
        self.alarms.extend(alarm.map(|alarm| (self.process.id, alarm)));
        before
    }

    pub fn alarm(&self) -> Option<Alarm> {
        self.alarms.get(&self.process.id).copied()
    }

    pub(in crate::kernel) fn expire_alarms(&mut self, now: Duration) {
        while let Some((&id, &Alarm { interval, .. })) = self.alarms.iter().find(|(_, it)| it.deadline <= now)
        {
            self.alarms.remove(&id);
            if !interval.is_zero() {
                self.alarms.insert(id, Alarm { deadline: now.saturating_add(interval), interval });
            }
            self.signal_process(id, SIGALRM, None, Some(Origin::KERNEL));
        }
    }
}

impl Origin {
    pub(in crate::kernel) const KERNEL: Self =
        Self { code: libc::SI_KERNEL, sender: 0, status: 0, value: 0, overruns: 0 };
}

pub fn bit(signal: u8) -> u64 {
    1 << (signal - 1)
}

/// Whether this is SIGILL, SIGTRAP, SIGABRT, SIGBUS, SIGFPE or SIGSEGV.
pub fn is_crash(signal: u8) -> bool {
    bit(signal) & 0b100_1111_1000 != 0
}

pub(super) fn is_stop(signal: u8) -> bool {
    matches!(i32::from(signal), libc::SIGSTOP | libc::SIGTSTP | libc::SIGTTIN | libc::SIGTTOU)
}

fn lowest(signals: u64) -> Option<u8> {
    (signals != 0).then(|| signals.trailing_zeros().to_le_bytes()[0] + 1)
}

pub(super) const SIGKILL: u8 = 9;
pub const SIGPIPE: u8 = 13;
const SIGALRM: u8 = 14;
pub(super) const SIGCHLD: u8 = 17;
pub(super) const SIGCONT: u8 = 18;
pub(super) const SIGSTOP: u8 = 19;
pub(in crate::kernel) const SIGIO: u8 = 29;
