//! Intercepts requests that code in a world sends to the operating system instead of the simulator: random bytes,
//! clocks and threads. Requires the feature `intercept` and Linux.
//!
//! `samestep-interpose` defines `getrandom`, `clock_gettime`, `pthread_create` and others. The linker uses these
//! instead of the C library's functions, and they call the hooks here. In a world, random bytes come from the seed
//! and clocks show simulated time. Third-party code that uses them is therefore deterministic too. A thread is
//! started, but fails the run, because the simulator cannot control when it runs. Each call is counted, with the
//! call sites that it came from.
//!
//! Some code keeps such values in thread-local statics: a hash map its keys, a web server the date. Each run of a
//! campaign therefore has its own thread, see [`crate::run::fresh_thread`]. There, [`begin_run`] also takes random
//! bytes from the seed before the world begins and after it ends.
//!
//! Intercepted calls are not part of the trace. Code that keeps an answer in a static only asks in the first run. A
//! later run that does the same without asking must have the same trace.
//!
//! System calls that bypass the C library are not intercepted.

mod hooks;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt;

use crate::failure::Failure;
use crate::kernel::call_site;
use crate::random::stream::Stream;
use crate::world::registry::{current, try_enter_free};
use crate::world::{SimWorld, WorldState};

/// The kind of a request to the operating system that the simulator intercepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Intercepted {
    /// A request for random bytes, usually for the keys of a hash map.
    RandomBytes,
    /// A request for the time of a clock.
    Clock,
    /// A request to start a thread.
    Thread,
}

impl fmt::Display for Intercepted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::RandomBytes => "random bytes",
            Self::Clock => "a clock",
            Self::Thread => "a thread",
        })
    }
}

/// The number of intercepted requests of one kind in a world, and the call sites that they came from. Needs the
/// feature `intercept`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct InterceptedCalls {
    /// The kind of request.
    pub what: Intercepted,
    /// The number of requests of this kind.
    pub count: u64,
    /// The distinct call sites that the first requests came from. Each has the function, file and line, as
    /// far as symbols are available.
    pub sites: Vec<String>,
}

/// The intercepted calls of one world.
#[derive(Debug)]
pub(crate) struct Calls {
    random: Stream,
    calls: BTreeMap<Intercepted, InterceptedCalls>,
}

impl Calls {
    /// No calls yet. Random bytes are derived from `seed`.
    pub(crate) fn new(seed: u64) -> Self {
        Self { random: Stream::from_seed(seed).fork("intercepted"), calls: BTreeMap::new() }
    }

    /// All calls, ordered by kind.
    pub(crate) fn all(&self) -> Vec<InterceptedCalls> {
        self.calls.values().cloned().collect()
    }
}

impl SimWorld {
    /// The intercepted requests that code in this world sent to the operating system: for random bytes, the time, or a
    /// thread.
    pub fn intercepted(&self) -> Vec<InterceptedCalls> {
        self.shared.core.borrow().intercepted.all()
    }
}

/// Registers our hooks. Must be called before a world is created.
pub(crate) fn link() {
    samestep_interpose::register(&hooks::HOOKS);
}

/// Dedicates this thread to a run of `seed`. Calls outside of its worlds are then answered as well.
pub(crate) fn begin_run(seed: u64) {
    link();
    OUTSIDE.set(Some(Stream::from_seed(seed).fork("outside")));
}

/// Answers a call from outside a world, if this thread is dedicated to a run.
fn outside<R>(answer: impl FnOnce(&mut Stream) -> R) -> Option<R> {
    let mut random = OUTSIDE.get().filter(|_| !IS_BUSY.get())?;
    let answer = answer(&mut random);
    OUTSIDE.set(Some(random));
    Some(answer)
}

/// Handles a call in the current world, if there is one and the call does not come from this module. `answer`
/// computes the result for the caller.
fn intercept<R>(what: Intercepted, answer: impl FnOnce(&mut WorldState) -> R) -> Option<R> {
    // Ignore calls that this module causes itself, such as those for a backtrace.
    let world = current().filter(|_| !IS_BUSY.replace(true))?;
    let result = try_enter_free(world, |core| {
        let calls = core.intercepted.calls.entry(what);
        let calls = calls.or_insert_with(|| InterceptedCalls { what, count: 0, sites: Vec::new() });
        calls.count += 1;
        (answer(core), core.intercepted.calls[&what].count <= SAMPLES)
    });
    let answer = result.map(|(answer, is_sample)| {
        if is_sample {
            let site = call_site::of_caller();
            try_enter_free(world, |core| note_site(core, what, site));
        }
        answer
    });
    IS_BUSY.set(false);
    answer
}

fn note_site(core: &mut WorldState, what: Intercepted, site: String) {
    if what == Intercepted::Thread {
        core.fail(Failure::EscapedThread { site: site.clone() });
    }
    if let Some(calls) = core.intercepted.calls.get_mut(&what)
        && !calls.sites.contains(&site)
    {
        calls.sites.push(site);
    }
}

/// The number of calls of each kind whose origin is determined, which takes milliseconds.
const SAMPLES: u64 = 16;

thread_local! {
    /// Random bytes for calls outside of worlds, on threads that are dedicated to a run.
    static OUTSIDE: Cell<Option<Stream>> = const { Cell::new(None) };
    static IS_BUSY: Cell<bool> = const { Cell::new(false) };
}

#[cfg(test)]
mod tests;
