//! Runs that start on a new thread.
//!
//! Third-party code keeps values in statics of its thread, such as the keys of a `HashMap` or the date that a web
//! server shows. On a new thread the seed decides these values too, if calls to the C library are intercepted.

#[cfg(all(feature = "intercept", target_os = "linux"))]
use std::cell::Cell;
use std::panic::resume_unwind;
use std::thread;

/// Calls `run` on a new thread, and returns its result. Use this to compare worlds that you build manually.
///
/// Some code keeps values in thread-local statics. For example, the standard `HashMap` keeps its keys there, and hyper
/// caches the date there. A second run on the same thread reads the values of the first, so the runs can differ. A new
/// thread has no such values yet. With the feature `intercept`, on Linux, `seed` also decides the values that the new
/// thread creates, even those that it creates before the world.
///
/// A world cannot leave its thread: build it in `run`, and return the values to compare. [`check`](crate::check) does
/// not need this function.
///
/// ```
/// use samestep_sim::{SimWorld, on_fresh_thread};
///
/// let hash_of = |seed| {
///     on_fresh_thread(seed, || {
///         let world = SimWorld::new_with_seed(seed);
///         world.spawn(None, "task", async { /* code that uses a `HashMap` */ });
///         world.run_until_empty();
///         world.trace_hash()
///     })
/// };
/// assert_eq!(hash_of(7), hash_of(7));
/// ```
///
/// # Panics
///
/// If `run` panics, or no thread can be created.
pub fn on_fresh_thread<T: Send>(seed: u64, run: impl FnOnce() -> T + Send) -> T {
    let run = move || {
        begin_run(seed);
        run()
    };
    thread::scope(|scope| scope.spawn(run).join()).unwrap_or_else(|payload| resume_unwind(payload))
}

/// Calls `run` for a campaign. Uses a new thread only if calls are intercepted and the current thread is not new.
pub(crate) fn in_campaign<T: Send>(seed: u64, run: impl FnOnce() -> T + Send) -> T {
    #[cfg(all(feature = "intercept", target_os = "linux"))]
    if !IS_FRESH.replace(false) {
        return on_fresh_thread(seed, run);
    }
    begin_run(seed);
    run()
}

/// Makes `seed` decide the answers of the C library on this thread, if its calls are intercepted.
fn begin_run(seed: u64) {
    #[cfg(all(feature = "intercept", target_os = "linux"))]
    crate::world::intercept::begin_run(seed);
    let _ = seed;
}

/// Marks this thread as new, so that the next run can use it.
pub(crate) fn mark_thread_fresh() {
    #[cfg(all(feature = "intercept", target_os = "linux"))]
    IS_FRESH.set(true);
}

#[cfg(all(feature = "intercept", target_os = "linux"))]
thread_local! {
    static IS_FRESH: Cell<bool> = const { Cell::new(false) };
}
