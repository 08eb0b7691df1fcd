//! The worlds of a thread, and the world that is currently running.
//!
//! A handle holds only the world's number. Its operations use [`enter`], which borrows the world for a single call.
//! No user code runs inside that call.

use std::cell::{Cell, RefCell};
use std::marker::PhantomData;
use std::mem::ManuallyDrop;
use std::rc::Rc;
use std::time::Duration;

use crate::kernel::NodeId;
use crate::kernel::task_waker::{TaskRef, WorldId};
use crate::world::{Shared, WorldState, foreign_wakes};

/// Borrows the world for one call.
///
/// # Panics
///
/// If the world has ended, or belongs to another thread.
#[inline]
pub(crate) fn enter<R>(world: WorldId, body: impl FnOnce(&mut WorldState) -> R) -> R {
    WORLDS.with(|worlds| {
        let worlds = worlds.borrow();
        let Some(shared) = lookup(&worlds, world) else { ended() };
        body(&mut shared.core.borrow_mut())
    })
}

/// Like [`enter`], but returns `None` if the world has ended. For destructors that may run after the world's end.
#[inline]
pub(crate) fn try_enter<R>(world: WorldId, body: impl FnOnce(&mut WorldState) -> R) -> Option<R> {
    with(world, |shared| body(&mut shared.core.borrow_mut()))
}

/// Calls `body` with the world, if the world belongs to this thread and has not ended. `body` must not run user
/// code.
#[inline]
pub(crate) fn with<R>(world: WorldId, body: impl FnOnce(&Shared) -> R) -> Option<R> {
    WORLDS.with(|worlds| Some(body(lookup(&worlds.borrow(), world)?)))
}

/// Calls `body` with each world of this thread that is not in use. `body` must not run user code.
pub(crate) fn each(body: impl Fn(&WorldState)) {
    WORLDS.with(|worlds| {
        worlds
            .borrow()
            .iter()
            .filter_map(|shared| shared.core.try_borrow().ok())
            .for_each(|core| body(&core));
    });
}

/// Records a note from a program in the current world, if there is one.
pub(crate) fn note(name: &str, value: &str) {
    current()
        .and_then(|world| try_enter(world, |core| core.kernel.record_note(core.kernel.node, name, value)));
}

/// Like [`try_enter`], but also returns `None` if the world is borrowed. For calls that may come from anywhere.
#[cfg(all(feature = "intercept", target_os = "linux"))]
pub(crate) fn try_enter_free<R>(world: WorldId, body: impl FnOnce(&mut WorldState) -> R) -> Option<R> {
    WORLDS.with(|worlds| {
        let worlds = worlds.try_borrow().ok()?;
        let mut core = lookup(&worlds, world)?.core.try_borrow_mut().ok()?;
        Some(body(&mut core))
    })
}

/// Returns the world if it belongs to this thread and has not ended.
pub(crate) fn find(world: WorldId) -> Option<Rc<Shared>> {
    WORLDS.with(|worlds| lookup(&worlds.borrow(), world).map(Rc::clone))
}

/// Looks at the last entry first, because it is usually the running world.
#[inline]
fn lookup(worlds: &[Rc<Shared>], world: WorldId) -> Option<&Rc<Shared>> {
    match worlds.last() {
        Some(last) if last.id == world => Some(last),
        _ => worlds.iter().find(|shared| shared.id == world),
    }
}

#[cold]
#[inline(never)]
pub(crate) fn ended() -> ! {
    panic!(
        "a handle of a simulated world was used on another thread, or after the world ended: keep its \
         `SimWorld`, and stay on its thread"
    );
}

/// The world that is currently running on this thread.
pub(crate) fn current() -> Option<WorldId> {
    CURRENT.get()
}

/// The simulated time of the world that is currently running on this thread.
pub(super) fn time_of_current() -> Option<Duration> {
    current().and_then(|world| try_enter(world, |core| core.kernel.now.since_start()))
}

/// Makes `world` the current one until the guard is dropped.
#[inline]
pub(crate) fn make_current(world: WorldId) -> CurrentGuard {
    if LAST.get() != Some(world) {
        make_last(world);
    }
    CurrentGuard { before: CURRENT.replace(Some(world)), _not_send: PhantomData }
}

/// Moves the world to the end of the list, where lookups find it at once.
#[cold]
fn make_last(world: WorldId) {
    WORLDS.with(|worlds| {
        let mut worlds = worlds.borrow_mut();
        if let Some(index) = worlds.iter().position(|shared| shared.id == world) {
            let last = worlds.len() - 1;
            worlds.swap(index, last);
            LAST.set(Some(world));
        }
    });
}

/// Restores the previous current world when dropped.
#[derive(Debug)]
pub(crate) struct CurrentGuard {
    before: Option<WorldId>,
    _not_send: PhantomData<Rc<()>>,
}

impl Drop for CurrentGuard {
    fn drop(&mut self) {
        CURRENT.set(self.before);
    }
}

/// Wakes a task. Wakers from [`TaskRef::waker`] call this, on any thread.
pub(super) fn wake(task: TaskRef) {
    let wake = |shared: &Shared| shared.ready.borrow_mut().wake(task.slot(), task.generation());
    if with(task.world(), wake).is_none() {
        foreign_wakes::woken(task);
    }
}

/// Adds a world to this thread's list.
pub(super) fn add(shared: Rc<Shared>) {
    LAST.set(Some(shared.id));
    WORLDS.with(|worlds| worlds.borrow_mut().push(shared));
}

/// Removes a world from this thread's list.
pub(super) fn remove(world: WorldId) {
    LAST.set(None);
    let removed = WORLDS.with(|worlds| {
        let mut worlds = worlds.borrow_mut();
        let index = worlds.iter().position(|shared| shared.id == world)?;
        let removed = worlds.swap_remove(index);
        if worlds.is_empty() {
            // The list has no destructor, so free its memory here.
            *worlds = Vec::new();
        }
        Some(removed)
    });
    // Drop the world while nothing is borrowed.
    drop(removed);
}

/// The owner of a handle: one boot of a node in a world, or the test itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BootId {
    pub(crate) world: WorldId,
    pub(crate) node: Option<NodeId>,
    pub(crate) boot: u32,
    _not_send: PhantomData<Rc<()>>,
}

impl BootId {
    /// Boot number `boot` of `node`, or the test itself if `node` is `None`.
    pub(crate) const fn new(world: WorldId, node: Option<NodeId>, boot: u32) -> Self {
        Self { world, node, boot, _not_send: PhantomData }
    }
}

thread_local! {
    // A thread-local without a destructor is faster to access, because it is always alive. Worlds remove themselves
    // from it.
    static WORLDS: ManuallyDrop<RefCell<Vec<Rc<Shared>>>> =
        const { ManuallyDrop::new(RefCell::new(Vec::new())) };
    /// The last world in the list, if known.
    static LAST: Cell<Option<WorldId>> = const { Cell::new(None) };
    static CURRENT: Cell<Option<WorldId>> = const { Cell::new(None) };
}
