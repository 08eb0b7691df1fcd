//! Counts the dropped logs that their own threads are still closing.
//!
//! An executor's thread must not wait for the disk, so its drop returns before the close has ended. An open of the same
//! log and the exit of the process wait instead.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use crate::disk::fork_mark::at_exit;
use crate::disk::owner::own_pid;
use crate::error::OpenError;
use crate::options::Options;

/// A close in the background. Drop this after the log's lock is released.
#[derive(Debug)]
pub(crate) struct Closing {
    pid: u32,
}

impl Closing {
    pub(crate) fn begin() -> Self {
        static IS_REGISTERED: AtomicBool = AtomicBool::new(false);
        if !IS_REGISTERED.swap(true, Ordering::Relaxed) {
            at_exit(wait_for_all);
        }
        let pid = own_pid();
        update(pid, |count| count + 1);
        Self { pid }
    }
}

impl Drop for Closing {
    fn drop(&mut self) {
        update(self.pid, |count| count.saturating_sub(1));
    }
}

/// Calls `open`, and repeats it while a close in the background may be the holder of the lock.
pub(crate) fn retry_while_locked<T>(
    options: Options,
    mut open: impl FnMut(Options) -> Result<T, OpenError>,
) -> Result<T, OpenError> {
    for _ in 0..PAUSES_MAX {
        let was_closing = is_closing();
        match open(options.clone()) {
            Err(OpenError::Locked) if was_closing => pause(),
            outcome => return outcome,
        }
    }
    open(options)
}

extern "C" fn wait_for_all() {
    (0..PAUSES_MAX).take_while(|_| is_closing()).for_each(|_| pause());
}

fn is_closing() -> bool {
    let pid = own_pid();
    count_of(pid, slot(pid).load(Ordering::Acquire)) > 0
}

fn update(pid: u32, change: impl Fn(u64) -> u64) {
    let changed = |word| Some(u64::from(pid) << 32 | change(count_of(pid, word)));
    let _never_fails = slot(pid).try_update(Ordering::AcqRel, Ordering::Acquire, changed);
}

/// The count in `word`, or 0 if it is that of another process, such as the parent of a fork.
fn count_of(pid: u32, word: u64) -> u64 {
    if word >> 32 == u64::from(pid) { word & u64::from(u32::MAX) } else { 0 }
}

/// A process id and its count. A fork could leave a mutex locked. Simulated processes share this memory.
fn slot(pid: u32) -> &'static AtomicU64 {
    static SLOTS: [AtomicU64; 61] = [const { AtomicU64::new(0) }; 61];
    &SLOTS[pid as usize % SLOTS.len()]
}

#[expect(clippy::disallowed_methods, reason = "`Wal` is a driver, and the files never depend on the clock")]
fn pause() {
    std::thread::sleep(Duration::from_millis(1));
}

/// About 10 s. A close that takes longer may never end.
const PAUSES_MAX: u32 = 10_000;
