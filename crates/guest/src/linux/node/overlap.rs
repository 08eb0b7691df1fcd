//! Serves the requests of one queue, and overlaps those that wait long for the device.
//!
//! On Linux, a write can end during an fsync of the same descriptor. Mistakes in group commit need that order.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Poll, ready};

use super::queue::Queue;
use crate::linux::wire::Operation;

/// A request in flight.
pub(super) struct Job<Claim, Work> {
    /// Whether later requests may begin before its end.
    pub(super) overlaps: bool,
    /// The state that it needs for itself.
    pub(super) claim: Claim,
    pub(super) work: Pin<Box<Work>>,
}

/// Runs until `start` returns no job, and all jobs have ended. A job waits for each earlier one with which it `conflicts`.
pub(super) async fn serve<Claim, Work: Future<Output = ()>>(
    requests: Queue<Operation>,
    conflicts: fn(earlier: &Claim, later: &Claim) -> bool,
    start: impl Fn(Operation) -> Option<Job<Claim, Work>>,
) {
    let mut jobs: Vec<Job<Claim, Work>> = Vec::new();
    let mut is_closed = false;
    poll_fn(|cx| {
        let mut index = 0;
        loop {
            while let (earlier, [job, ..]) = jobs.split_at_mut(index) {
                let is_blocked = earlier.iter().any(|other| conflicts(&other.claim, &job.claim));
                if !is_blocked && job.work.as_mut().poll(cx).is_ready() {
                    jobs.remove(index);
                } else {
                    index += 1;
                }
            }
            match jobs.last() {
                None if is_closed => return Poll::Ready(()),
                Some(last) if is_closed || !last.overlaps => return Poll::Pending,
                _ => {}
            }
            let next = start(ready!(pin!(requests.next()).poll(cx)));
            is_closed = next.is_none();
            jobs.extend(next);
        }
    })
    .await;
}
