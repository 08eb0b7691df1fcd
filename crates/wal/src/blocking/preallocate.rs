//! The thread that preallocates segments. It runs only if
//! [`Options::prepares_segments`](crate::Options::prepares_segments) is set.

use crate::blocking::group_commit::Shared;
use crate::disk::Disk;

/// Performs preallocation on `disk` until the log stops its threads.
pub(crate) fn run<D: Disk>(shared: &Shared<D>, mut disk: D) {
    // Dropped whenever this thread ends, also by a panic. Otherwise a rotation could wait for it forever.
    let _abandon = AbandonOnDrop { shared };
    let mut state = shared.lock();
    while !state.background.must_stop {
        if let Some(mut op) = state.log.poll_spare_op() {
            drop(state);
            let outcome = disk.perform(&mut op);
            state = shared.lock();
            state.log.handle_spare_completion(&outcome);
            shared.notify_spare_done();
        } else {
            state = shared.sleep_until_spare_is_wanted(state);
        }
    }
}

struct AbandonOnDrop<'a, D: Disk> {
    shared: &'a Shared<D>,
}

impl<D: Disk> Drop for AbandonOnDrop<'_, D> {
    fn drop(&mut self) {
        self.shared.lock().log.abandon_spare();
        self.shared.notify_spare_done();
    }
}
