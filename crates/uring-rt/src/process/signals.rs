//! Signals.

use std::fmt;
use std::io;
use std::os::unix::net::UnixStream;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use signal_hook::SigId;
use signal_hook::low_level::{pipe, unregister};

use super::pipe::ready;
use crate::base::budget;
use crate::shard::ShardCore;
use crate::sys::Descriptor;

/// A Unix signal, identified by its number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Signal(i32);

impl Signal {
    /// `SIGINT`: Ctrl-C.
    pub const INTERRUPT: Self = Self(libc::SIGINT);
    /// `SIGTERM`: the service manager asks the program to stop.
    pub const TERMINATE: Self = Self(libc::SIGTERM);
    /// `SIGHUP`: the terminal was closed. Many servers have no terminal, and use this signal as a request to reload
    /// their configuration.
    pub const HANGUP: Self = Self(libc::SIGHUP);
    /// `SIGQUIT`: Ctrl-\\. If the signal is not caught, the process ends with a core dump.
    pub const QUIT: Self = Self(libc::SIGQUIT);
    /// `SIGUSR1`: has no predefined meaning, so programs can use it freely.
    pub const USER1: Self = Self(libc::SIGUSR1);
    /// `SIGUSR2`: has no predefined meaning, so programs can use it freely.
    pub const USER2: Self = Self(libc::SIGUSR2);
    /// `SIGWINCH`: the terminal was resized.
    pub const WINDOW_CHANGE: Self = Self(libc::SIGWINCH);

    /// Creates the signal with this number. [`UringProcess::signals`](crate::UringProcess::signals) checks whether the
    /// signal can be caught.
    pub const fn new(number: i32) -> Self {
        Self(number)
    }

    /// The signal number.
    pub const fn number(self) -> i32 {
        self.0
    }
}

/// A stream of caught signals. Created by [`UringProcess::signals`](crate::UringProcess::signals).
pub struct UringSignals {
    core: Rc<ShardCore>,
    /// Becomes readable when a signal arrives.
    reader: Descriptor,
    /// The other end of `reader`. If no end were open, `reader` would be readable without a signal.
    writer: UnixStream,
    caught: Vec<Caught>,
}

struct Caught {
    signal: Signal,
    is_pending: Arc<AtomicBool>,
    actions: [SigId; 2],
}

impl UringSignals {
    pub(super) fn new(core: &Rc<ShardCore>, signals: &[Signal]) -> io::Result<Self> {
        let (reader, writer) = UnixStream::pair()?;
        reader.set_nonblocking(true)?;
        let reader = Descriptor::new(reader.into());
        let mut this = Self { core: Rc::clone(core), reader, writer, caught: Vec::new() };
        for signal in signals {
            if signal_hook::consts::FORBIDDEN.contains(&signal.0) || !(1..=64).contains(&signal.0) {
                let message = format!(
                    "{signal:?} cannot be caught: choose one from 1 to 64, except SIGKILL, SIGSTOP, SIGILL, SIGFPE and \
                     SIGSEGV"
                );
                return Err(io::Error::new(io::ErrorKind::InvalidInput, message));
            }
            let is_pending = Arc::new(AtomicBool::new(false));
            // The flag comes first, so that it is set when the socket becomes readable.
            let flag = signal_hook::flag::register(signal.0, Arc::clone(&is_pending))?;
            let action = pipe::register(signal.0, this.writer.try_clone()?);
            let action = action.inspect_err(|_| _ = unregister(flag))?;
            this.caught.push(Caught { signal: *signal, is_pending, actions: [flag, action] });
        }
        Ok(this)
    }

    /// Waits for the next signal. If a signal has arrived since the last call, returns that one immediately. A signal
    /// that arrives several times between two calls may be returned only once. This call is cancel-safe.
    pub async fn recv(&mut self) -> Signal {
        budget::charge().await;
        loop {
            // Empties the socket before it reads the flags, so that it misses no signal.
            while rustix::io::read(&self.reader, &mut [0; 64]).is_ok_and(|count| count > 0) {}
            let pending =
                self.caught.iter().position(|caught| caught.is_pending.swap(false, Ordering::AcqRel));
            if let Some(index) = pending {
                // The next call checks this signal last, so that a frequent one does not hide the others.
                let signal = self.caught[index].signal;
                self.caught.rotate_left(index + 1);
                return signal;
            }
            ready(&self.core, &self.reader, libc::POLLIN)
                .await
                .expect("polling the signal socket must not fail while the runtime is open");
        }
    }
}

impl Drop for UringSignals {
    fn drop(&mut self) {
        for caught in &self.caught {
            caught.actions.into_iter().for_each(|action| _ = unregister(action));
        }
    }
}

impl fmt::Debug for Signal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "signal {}", self.0)
    }
}

impl fmt::Debug for UringSignals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let signals: Vec<_> = self.caught.iter().map(|caught| caught.signal).collect();
        f.debug_struct("UringSignals").field("signals", &signals).finish_non_exhaustive()
    }
}
