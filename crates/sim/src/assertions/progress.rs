//! The work that a test marks.

use crate::assertions::forward::is_mark_forwarded;
use crate::kernel::progress::MARKS_MAX;
use crate::world::{registry::current, try_enter};

/// Counts one unit of useful work, such as a confirmed write. `name` is a plural noun for the report.
///
/// A passing search reports the work of its median run and that of a run without faults, and warns if it is
/// below a tenth. After a burst of faults, the search also waits for the next mark, so that the system
/// recovers before it is hit again.
///
/// Each name is also a kind of call that must keep succeeding under a [lasting fault](crate::Node::survives). If a
/// word of the name is a server, as in `reads at db-1`, the kind must succeed only while that server is healthy.
///
/// Call this function from a task, or from a program that runs as a guest. Outside of a run, it does nothing. A test
/// can use 16 names. Further names are not counted, and cause a warning.
///
/// ```
/// use samestep_sim::{Check, mark_progress};
///
/// let report = Check::new().seeds(1).report(|test| {
///     test.client("writer", |_| async {
///         mark_progress("confirmed writes");
///         Ok(())
///     });
/// });
/// assert!(report.text().contains("1 confirmed writes"));
/// ```
pub fn mark_progress(name: &str) {
    if is_mark_forwarded(name) {
        return;
    }
    let Some(world) = current() else { return };
    try_enter(world, |core| {
        if !core.kernel.mark_progress(name) {
            let message = format!(
                "`mark_progress` does not count {name:?}, because a test can use only {MARKS_MAX} names: leave \
                 values out of the names"
            );
            core.diagnostics.warn("too many marks", &message);
        }
    });
}
