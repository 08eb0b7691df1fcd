//! The delivery of signals to the program's handlers.

use super::{Threads, current, end, with, with_kernel};
use crate::linux::kernel::{Effect, ThreadId};
use crate::linux::wire::ExitReason;

/// The next step of a call that a signal has interrupted, if the call can be restarted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Resumption {
    /// The handlers have run, and the call continues.
    Continue,
    /// The call returns, and the program makes it again after the handler.
    Restart,
    /// The call fails with `EINTR`.
    Fail,
}

/// Runs the handlers of the signals that the calling thread received, unless those must wait for the call's return.
pub(crate) fn handle_signals() -> Resumption {
    let me = current();
    let Threads::Native { handle_signal, .. } = with(|process| process.machine.threads) else {
        return with_kernel(|kernel| match kernel.thread(me).signals.next() {
            None => Resumption::Continue,
            Some(signal) if kernel.process.signals.action(signal).has(libc::SA_RESTART) => {
                Resumption::Restart
            }
            Some(_) => Resumption::Fail,
        });
    };
    let mut resumption = Resumption::Continue;
    while let Some((signal, action)) = with_kernel(|kernel| kernel.take_signal(me)) {
        if !action.has_handler() {
            // The program has removed its handler since the signal came.
            send_signal(signal, Some(me));
            continue;
        }
        if !action.has(libc::SA_RESTART) {
            resumption = Resumption::Fail;
        }
        handle_signal(signal, action);
    }
    with_kernel(|kernel| kernel.final_exit()).map_or(resumption, |exit| end(exit.into()))
}

/// The signals that the calling thread blocks, a bit for each.
pub(crate) fn signal_mask() -> u64 {
    with_kernel(|kernel| kernel.thread(current()).signals.mask)
}

pub(crate) fn set_signal_mask(mask: u64) {
    let me = current();
    for signal in with_kernel(|kernel| kernel.set_signal_mask(me, mask)) {
        send_signal(signal, Some(me));
    }
}

/// Sends a signal to a thread of the process, or to whichever does not block it.
pub(crate) fn send_signal(signal: u8, thread: Option<ThreadId>) {
    if with_kernel(|kernel| kernel.send_signal(signal, thread)) == Effect::Ends {
        end(ExitReason::Signal(signal));
    }
}
