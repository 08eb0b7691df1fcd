//! The background thread of the blocking API. It serves tickets that are awaited as futures, and the interval of the
//! commit policy.
//!
//! Under [`CommitPolicy::Interval`](crate::CommitPolicy::Interval), opening starts it. Otherwise it starts when a
//! [`Ticket`](crate::Ticket) is first awaited as a future. When the log is closed or its last handle is dropped, the
//! thread is stopped and joined.

use std::sync::{Arc, PoisonError};
use std::{io, mem};

use crate::blocking::closing::Closing;
use crate::blocking::group_commit::Shared;
use crate::blocking::preallocate;
use crate::blocking::sync::{Mutex, Thread};
use crate::disk::Disk;
use crate::log::Log;
use crate::options::CommitPolicy;

/// The state that all handles own together. The background thread does not own it, so dropping the last handle ends
/// the thread.
#[derive(Debug)]
pub(crate) struct WalInner<D: Disk> {
    pub(crate) shared: Arc<Shared<D>>,
    /// Performs no operations, so [`Self::new_disk`] never waits for one.
    idle_disk: Mutex<D>,
    /// Held by the call that removes pruned files, and by a close.
    pub(crate) removals: Mutex<()>,
    thread: Mutex<Option<Thread>>,
    preparer: Mutex<Option<Thread>>,
    /// An executor's thread drops the last handle, so the background thread closes the log.
    closes_in_background: bool,
}

impl<D: Disk> WalInner<D> {
    pub(crate) fn new(log: Log, disk: D) -> Self {
        let idle_disk = Mutex::new(disk.reader());
        let shared = Arc::new(Shared::new(log, disk));
        Self {
            shared,
            idle_disk,
            removals: Mutex::new(()),
            thread: Mutex::new(None),
            preparer: Mutex::new(None),
            closes_in_background: false,
        }
    }

    /// Returns another handle to the log's directory.
    pub(crate) fn new_disk(&self) -> D {
        self.idle_disk.lock().unwrap_or_else(PoisonError::into_inner).reader()
    }

    /// Stops and joins the log's own threads, if any.
    pub(crate) fn stop_background(&self) {
        for slot in [&self.preparer, &self.thread] {
            let thread = slot.lock().unwrap_or_else(PoisonError::into_inner).take();
            let Some(thread) = thread else { continue };
            self.shared.stop_background();
            // The last handle may be dropped by a waker that runs on this thread. It cannot join itself, but ends
            // anyway.
            if !thread.is_current() {
                thread.join();
            }
        }
    }
}

impl<D: Disk + Send + 'static> WalInner<D> {
    /// Starts the background thread unless it is running.
    pub(crate) fn start_background(&self) -> io::Result<()> {
        let mut thread = self.thread.lock().unwrap_or_else(PoisonError::into_inner);
        if thread.is_none() {
            let shared = Arc::clone(&self.shared);
            *thread = Some(Thread::spawn("samestep-wal", move || run(&shared))?);
        }
        Ok(())
    }

    /// Makes the drop of this value leave the close to the background thread, if that can run.
    pub(crate) fn close_in_background(&mut self) {
        let is_open = self.shared.enter().is_ok_and(|state| !state.is_closed);
        self.closes_in_background = is_open && self.start_background().is_ok();
    }

    /// Starts the thread that preallocates segments.
    pub(crate) fn start_preparer(&self) -> io::Result<()> {
        let disk = self.new_disk();
        let shared = Arc::clone(&self.shared);
        let thread = Thread::spawn("samestep-wal-next", move || preallocate::run(&shared, disk))?;
        *self.preparer.lock().unwrap_or_else(PoisonError::into_inner) = Some(thread);
        Ok(())
    }
}

impl<D: Disk> Drop for WalInner<D> {
    fn drop(&mut self) {
        if !self.shared.owner.is_current() {
            if Arc::strong_count(&self.shared) > 1 {
                self.shared.close_inherited_lock();
            }
            for thread in [&mut self.thread, &mut self.preparer] {
                mem::forget(mem::replace(thread, Mutex::new(None)));
            }
            return;
        }
        let thread = self.thread.get_mut().unwrap_or_else(PoisonError::into_inner);
        // If a waker has dropped the last handle, this thread may be the leader, and would wait for itself.
        let closer = thread.take_if(|thread| self.closes_in_background || thread.is_current());
        if closer.is_some() {
            self.shared.lock().closing = Some(Closing::begin());
            self.shared.stop_background();
        }
        self.stop_background();
        if closer.is_none() {
            let _only_close_reports_errors = self.shared.close();
        }
    }
}

fn run<D: Disk>(shared: &Shared<D>) {
    let mut state = shared.lock();
    while !state.background.must_stop {
        let has_interval = matches!(shared.policy, CommitPolicy::Interval(_));
        // A short interval would repeat a failed write without a break.
        let retries = has_interval && state.is_stuck();
        // A poisoned log has no deadline.
        let deadline =
            if retries { None } else { state.log.handle_tick(shared.clock.now()).unwrap_or_default() };
        state = if !state.log.wants_work() && (retries || state.paused.is_some()) {
            shared.pause_in_background(state, retries)
        } else if !state.log.wants_work() {
            shared.sleep_in_background(state, deadline)
        } else if state.is_claimed() || state.has_successor() {
            // The work in flight may not include records that were staged later.
            shared.wait_for_turn(state)
        } else if has_interval {
            shared.lead_for_others(state)
        } else {
            shared.wait_for_others(state)
        };
    }
    let closing = state.closing.take();
    // The close removes the preallocated file, so no operation on it may be in flight.
    while closing.is_some() && state.log.is_preallocating() {
        state = shared.pause(state);
    }
    shared.pass(state);
    if closing.is_some() {
        let _only_close_reports_errors = shared.close();
    }
}
