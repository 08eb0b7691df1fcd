//! The background thread of the blocking API. It serves tickets that are awaited as futures, and the interval of the
//! commit policy.
//!
//! Under [`CommitPolicy::Interval`](crate::CommitPolicy::Interval), opening starts it. Otherwise it starts when a
//! [`Ticket`](crate::Ticket) is first awaited as a future. When the log is closed or its last handle is dropped, the
//! thread is stopped and joined.

use std::sync::{Arc, PoisonError, TryLockError};
use std::{io, mem};

use crate::blocking::group_commit::Shared;
use crate::blocking::preallocate;
use crate::blocking::sync::{Mutex, Thread};
use crate::disk::Disk;
use crate::error::ReadError;
use crate::id::SegmentId;
use crate::log::Log;
use crate::op::{FileName, Op};
use crate::options::CommitPolicy;
use crate::read::segment_index::SegmentIndex;
use crate::read::span::Span;

/// The state that all handles own together. The background thread does not own it, so dropping the last handle ends
/// the thread.
#[derive(Debug)]
pub(crate) struct WalInner<D: Disk> {
    pub(crate) shared: Arc<Shared<D>>,
    pub(crate) reads: Mutex<ReadSide<D>>,
    /// Performs no operations, so [`Self::new_disk`] never waits for one.
    idle_disk: Mutex<D>,
    /// Held by the call that removes pruned files, and by a close.
    pub(crate) removals: Mutex<()>,
    thread: Mutex<Option<Thread>>,
    preparer: Mutex<Option<Thread>>,
}

/// Separate file descriptors for reading, so that a read never waits for a sync.
#[derive(Debug)]
pub(crate) struct ReadSide<D> {
    pub(crate) disk: D,
    /// The newest segment, if it is open here.
    pub(crate) active: Option<SegmentId>,
    /// The index of the last sealed segment from which an entry was read by index.
    pub(crate) cached: Option<(SegmentId, Arc<SegmentIndex>)>,
}

impl<D: Disk> WalInner<D> {
    pub(crate) fn new(log: Log, disk: D, recoveries: u64) -> Self {
        let reads = ReadSide { disk: disk.reader(), active: None, cached: None };
        let idle_disk = Mutex::new(disk.reader());
        let shared = Arc::new(Shared::new(log, disk, recoveries));
        Self {
            shared,
            reads: Mutex::new(reads),
            idle_disk,
            removals: Mutex::new(()),
            thread: Mutex::new(None),
            preparer: Mutex::new(None),
        }
    }

    /// Returns another handle to the log's directory.
    pub(crate) fn new_disk(&self) -> D {
        self.idle_disk.lock().unwrap_or_else(PoisonError::into_inner).reader()
    }

    /// Closes the segment that reads keep open, after a prune. A read in progress does that itself.
    pub(crate) fn close_read_segment(&self) {
        match self.reads.try_lock() {
            Ok(mut side) => side.close_segment(),
            Err(TryLockError::Poisoned(side)) => side.into_inner().close_segment(),
            Err(TryLockError::WouldBlock) => {}
        }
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

impl<D: Disk> ReadSide<D> {
    /// Closes the open segment, if any. The descriptor would keep the space of a pruned file.
    fn close_segment(&mut self) {
        if let Some(old) = self.active.take() {
            let _closed = self.disk.perform(&mut Op::Close { file: FileName::Segment(old) });
        }
    }

    /// Opens the newest segment if the read is from it, and closes the previous newest one.
    pub(crate) fn follow(&mut self, span: &Span, active: SegmentId) -> Result<(), ReadError> {
        if self.active != Some(active) {
            self.close_segment();
        }
        if span.segment.id == active && self.active.is_none() {
            let mut op = Op::Open { file: FileName::Segment(active) };
            let outcome = self.disk.perform(&mut op);
            outcome.map_err(|error| span.explain(&op, error))?;
            self.active = Some(active);
        }
        Ok(())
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
        let is_in_background = self
            .thread
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .as_ref()
            .is_some_and(Thread::is_current);
        self.stop_background();
        if is_in_background {
            // A waker has dropped the last handle. This thread may be the leader, and would wait for itself.
            self.shared.lock().background.must_write_buffer = true;
        } else {
            write_buffer(&self.shared);
        }
    }
}

/// Writes the buffer of a dropped log. Under `Interval`, also makes the sync that the interval would have made.
fn write_buffer<D: Disk>(shared: &Shared<D>) {
    let state = shared.lock();
    // The sync and the flush below refuse a poisoned log too.
    if state.check_usable().is_err() || !state.has_unsynced() {
        return;
    }
    drop(state);
    let _only_close_reports_errors =
        if matches!(shared.policy, CommitPolicy::Interval(_)) { shared.sync() } else { shared.flush() };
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
    let must_write_buffer = state.background.must_write_buffer;
    shared.pass(state);
    if must_write_buffer {
        write_buffer(shared);
    }
}
