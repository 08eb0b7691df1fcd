//! Ends a search at SIGTERM or SIGINT, with its results. Process 1 of a container would ignore both without a handler.

#![expect(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "the time of a signal never affects a run"
)]

use std::io::{self, PipeReader};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::{Duration, Instant};

use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::flag::register_conditional_shutdown;
use signal_hook::low_level::pipe;

use crate::report::INCONCLUSIVE;

/// Gets a byte for each signal. The workers of a search are forks, so they see it too.
static SIGNALS: OnceLock<PipeReader> = OnceLock::new();
/// Whether SIGINT, and whether SIGTERM, ends the process at once.
static EXITS: LazyLock<[Arc<AtomicBool>; 2]> =
    LazyLock::new(|| [true; 2].map(|exits| Arc::new(exits.into())));

/// Until [`defer`], a signal ends the process, which has nothing to save yet.
pub(crate) fn install() -> io::Result<()> {
    let (reader, writer) = io::pipe()?;
    for (signal, exits) in [SIGINT, SIGTERM].into_iter().zip(&*EXITS) {
        register_conditional_shutdown(signal, INCONCLUSIVE.into(), Arc::clone(exits))?;
        pipe::register(signal, writer.try_clone()?)?;
    }
    SIGNALS.get_or_init(|| reader);
    Ok(())
}

/// From here on, a signal only asks the search to stop.
pub(crate) fn defer() {
    samestep_sim::command::stop_when(is_received);
    for exits in &*EXITS {
        exits.store(false, Ordering::Relaxed);
    }
}

pub(crate) fn is_received() -> bool {
    static FIRST_SEEN: OnceLock<Instant> = OnceLock::new();
    let is_received =
        SIGNALS.get().is_some_and(|pipe| rustix::io::ioctl_fionread(pipe).is_ok_and(|bytes| bytes > 0));
    if is_received && FIRST_SEEN.get_or_init(Instant::now).elapsed() >= SECOND_SIGNAL_AFTER {
        EXITS[0].store(true, Ordering::Relaxed);
    }
    is_received
}

/// A second Ctrl-C ends the process. But timeout(1) sends its one signal twice.
const SECOND_SIGNAL_AFTER: Duration = Duration::from_millis(100);
