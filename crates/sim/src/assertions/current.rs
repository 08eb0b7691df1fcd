//! Selects the table that the macros write to: the table of the current run, or else the thread's own.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use crate::assertions::checks::Checks;
use crate::assertions::forward;
use crate::failure::Failure;
use crate::kernel::NodeId;
use crate::kernel::time::SimTime;
use crate::random::choice::Choices;
use crate::world::registry::{self, current};
use crate::world::thread_random::get_current_sim_seed;
use crate::world::try_enter;

/// Makes a table the current one of this thread until the scope is dropped. Scopes nest.
#[must_use]
pub(crate) struct Scope(());

impl Scope {
    /// Enters the scope of `checks`.
    pub(crate) fn enter(checks: &Rc<RefCell<Checks>>) -> Self {
        begin_recording();
        SCOPES.with_borrow_mut(|scopes| scopes.push(Rc::clone(checks)));
        Self(())
    }
}

impl Drop for Scope {
    fn drop(&mut self) {
        let checks = SCOPES.with_borrow_mut(Vec::pop);
        drop(checks);
    }
}

/// Lets this thread record its checks from now on. Other threads of the process still store nothing.
pub(crate) fn begin_recording() {
    if !IS_RECORDING.replace(true) {
        forward::install();
    }
}

pub(super) fn is_recording() -> bool {
    IS_RECORDING.get()
}

/// Calls `f` with the current table borrowed. `f` must not run code of the program.
pub(crate) fn with<R>(f: impl FnOnce(&mut Checks) -> R) -> R {
    let checks = SCOPES.try_with(|scopes| scopes.borrow().last().map(Rc::clone));
    match checks.ok().flatten() {
        Some(checks) => f(&mut checks.borrow_mut()),
        // The caller is the destructor of a thread-local, and the thread's table is gone.
        None if OWN.try_with(|_| ()).is_err() => f(&mut Checks::default()),
        None => OWN.with_borrow_mut(f),
    }
}

/// Like [`with`], for a function that reports failed checks. The worlds of this thread then count them as seen.
pub(crate) fn with_verdict<R>(f: impl FnOnce(&mut Checks) -> R) -> R {
    registry::each(|core| core.mark_seen(|failure| matches!(failure, Failure::Check { .. })));
    with(f)
}

/// Adds results to the thread's own table, where functions such as `get_assertion_results` find them after a run.
pub(crate) fn publish(checks: &Checks) {
    OWN.with_borrow_mut(|own| own.absorb(checks));
}

/// Calls `f` with the decisions of the current world. Fails if no world is being stepped.
pub(crate) fn with_world_choices<R>(f: impl FnOnce(&mut Choices) -> R) -> Result<R, NoWorld> {
    current().and_then(|world| try_enter(world, |core| f(&mut core.kernel.choices))).ok_or(NoWorld)
}

/// Fails the run of the current world, if there is one and the failure is not known. Returns the time and the node of the failure.
pub(crate) fn fail_world(name: &str, message: &str) -> (Option<SimTime>, Option<NodeId>) {
    let failure = Failure::Check { name: name.to_owned(), message: message.to_owned() };
    // Without a scope, the caller is a test that steps its worlds by hand.
    if current().is_none() && SCOPES.try_with(|scopes| scopes.borrow().is_empty()).unwrap_or(false) {
        registry::each(|core| core.add_unseen(failure.clone()));
    }
    let result = current().and_then(|world| {
        try_enter(world, |core| {
            if !core.diagnostics.known.excuse(&failure.clone().into()) {
                core.fail(failure);
            }
            (Some(core.kernel.now), core.kernel.node)
        })
    });
    result.unwrap_or_default()
}

/// The seed that this thread uses outside of a world.
pub(crate) fn thread_seed() -> u64 {
    get_current_sim_seed()
}

/// No world is being stepped.
#[derive(Debug)]
pub(crate) struct NoWorld;

thread_local! {
    static IS_RECORDING: Cell<bool> = const { Cell::new(false) };
    static SCOPES: RefCell<Vec<Rc<RefCell<Checks>>>> = const { RefCell::new(Vec::new()) };
    static OWN: RefCell<Checks> = RefCell::default();
}
