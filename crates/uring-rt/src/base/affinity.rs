//! Pins a thread, and keeps the threads and processes that it starts from inheriting its single processor.

use std::cell::Cell;
use std::io;

use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

thread_local! {
    /// The processors that this thread could use before it was first pinned.
    static UNPINNED: Cell<Option<CpuSet>> = const { Cell::new(None) };
}

/// Pins this thread to one processor.
pub(crate) fn pin(cpu: u32) -> io::Result<()> {
    if UNPINNED.get().is_none() {
        UNPINNED.set(sched_getaffinity(None).ok());
    }
    let mut mask = CpuSet::new();
    mask.set(cpu as usize);
    Ok(sched_setaffinity(None, &mask)?)
}

/// Calls `spawn` while this thread may use the processors that it had before [`pin`].
pub(crate) fn unpinned<T>(spawn: impl FnOnce() -> T) -> T {
    let _repin = UNPINNED.get().and_then(|all| {
        let pinned = sched_getaffinity(None).ok()?;
        sched_setaffinity(None, &all).ok().map(|()| Repin(pinned))
    });
    spawn()
}

struct Repin(CpuSet);

impl Drop for Repin {
    fn drop(&mut self) {
        // This fails only if the processor was taken away meanwhile.
        let _ = sched_setaffinity(None, &self.0);
    }
}
