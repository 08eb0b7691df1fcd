//! Invariants: conditions on the whole system, checked after each instant that changed something.

use std::collections::BTreeMap;
use std::fmt;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Arc;

use serde_json::Value;

use crate::assertions::record::fail;
use crate::assertions::state::StateRegistry;
use crate::failure::panic_hook::panic_message;
use crate::kernel::time::SimTime;
use crate::kernel::trace::TraceEvent;
use crate::world::SimWorld;

/// An invariant over JSON state, as in moonpool-sim 0.2. The function receives all published states by key, and the
/// simulated milliseconds since the start of the run. It must panic if the condition does not hold. The panic fails
/// only the current run.
pub type InvariantCheck = Box<dyn Fn(&BTreeMap<String, Value>, u64) + Send + Sync>;

/// A condition on the whole system, checked during a run. Each run needs a new value of this type.
pub trait Invariant {
    /// The invariant's name in reports.
    fn name(&self) -> &str;

    /// Checks the condition against the new events and the current state. Returns an error that describes the violation
    /// if the condition does not hold.
    fn observe(&mut self, view: &InvariantView<'_>) -> Result<(), String>;

    /// Whether [`Self::observe`] reads events. Default: `true`.
    ///
    /// If `true`, the world keeps all events in memory, and calls [`Self::observe`] after each instant with new events
    /// or changed state. If `false`, it calls [`Self::observe`] only after the published state has changed.
    fn wants_events(&self) -> bool {
        true
    }
}

/// Creates an invariant from a name and a function, which is called like [`Invariant::observe`].
pub fn invariant_fn<F>(name: impl Into<String>, observe: F) -> impl Invariant
where
    F: FnMut(&InvariantView<'_>) -> Result<(), String>,
{
    FnInvariant { name: name.into(), observe }
}

/// The events and the state that an invariant can read.
#[derive(Clone, Copy)]
pub struct InvariantView<'a> {
    pub(crate) time: SimTime,
    pub(crate) events: &'a [TraceEvent],
    pub(crate) state: &'a StateRegistry,
}

impl InvariantView<'_> {
    /// The current simulated time.
    pub fn time(&self) -> SimTime {
        self.time
    }

    /// The events since the invariant was last called, oldest first.
    pub fn new_events(&self) -> &[TraceEvent] {
        self.events
    }

    /// The state that the members of the system publish for checks.
    pub fn state(&self) -> &StateRegistry {
        self.state
    }
}

impl fmt::Debug for InvariantView<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("InvariantView").field("time", &self.time).finish_non_exhaustive()
    }
}

/// The invariants of one run.
#[derive(Default)]
pub(crate) struct Invariants {
    all: Vec<Box<dyn Invariant>>,
    /// Whether any of them reads events. If not, they are shown none, even if the world keeps its events.
    want_events: bool,
    /// Number of trace events and of state changes that were already shown to the invariants.
    seen: (usize, u64),
}

impl Invariants {
    pub(crate) fn new(all: Vec<Box<dyn Invariant>>) -> Self {
        let want_events = all.iter().any(|invariant| invariant.wants_events());
        Self { all, want_events, seen: (0, 0) }
    }

    /// Calls the invariants if there are new events or changes. Records each violation as a failed check.
    pub(crate) fn observe(&mut self, world: &SimWorld, state: &StateRegistry) {
        if self.all.is_empty() {
            return;
        }
        let kept = if self.want_events { world.trace_kept_count() } else { 0 };
        let now = (kept, state.changes());
        if now == self.seen {
            return;
        }
        let events = if self.want_events { world.trace_since(self.seen.0) } else { Vec::new() };
        self.look(world.time(), &events, state, now.1 != self.seen.1);
        self.seen = now;
    }

    /// Calls the invariants that read events. Calls the others only if the state has changed.
    pub(crate) fn look(
        &mut self,
        time: SimTime,
        events: &[TraceEvent],
        state: &StateRegistry,
        has_state_changed: bool,
    ) {
        let view = InvariantView { time, events, state };
        for invariant in &mut self.all {
            if !has_state_changed && !invariant.wants_events() {
                continue;
            }
            let outcome = panic::catch_unwind(AssertUnwindSafe(|| invariant.observe(&view)))
                .unwrap_or_else(|payload| Err(panic_message(&*payload)));
            if let Err(detail) = outcome {
                fail(invariant.name(), detail, None);
            }
        }
    }
}

impl fmt::Debug for Invariants {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.all.iter().map(|invariant| invariant.name().to_owned())).finish()
    }
}

/// Adapts an [`InvariantCheck`] to [`Invariant`].
pub(crate) struct JsonInvariant {
    pub(crate) name: String,
    pub(crate) check: Arc<InvariantCheck>,
}

impl Invariant for JsonInvariant {
    fn name(&self) -> &str {
        &self.name
    }

    fn observe(&mut self, view: &InvariantView<'_>) -> Result<(), String> {
        (self.check)(&view.state().get_all_states(), view.time().as_nanos() / NANOS_PER_MILLISECOND);
        Ok(())
    }

    fn wants_events(&self) -> bool {
        false
    }
}

struct FnInvariant<F> {
    name: String,
    observe: F,
}

impl<F: FnMut(&InvariantView<'_>) -> Result<(), String>> Invariant for FnInvariant<F> {
    fn name(&self) -> &str {
        &self.name
    }

    fn observe(&mut self, view: &InvariantView<'_>) -> Result<(), String> {
        (self.observe)(view)
    }
}

const NANOS_PER_MILLISECOND: u64 = 1_000_000;
