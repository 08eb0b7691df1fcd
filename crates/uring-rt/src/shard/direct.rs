//! Work that a task does itself, without waiting for the next turn of the event loop.

pub(crate) mod slow_calls;

use std::future::{Future, poll_fn};
use std::rc::Weak;
use std::task::Poll;

use super::{Counters, ShardCore, ring_failure};
use crate::base::budget;
use crate::base::preempt_flags::PreemptReason;
use crate::sys::{RingId, Wait};

/// A stream that has work to do when the task that has sent on it returns from its poll.
pub(crate) trait AfterPoll {
    fn poll_ended(&self);
}

impl ShardCore {
    /// Whether a file operation may be tried by a system call that should not block. If others wait, this yields once
    /// first. Make the call through [`SlowCalls::time`](slow_calls::SlowCalls::time).
    #[inline]
    pub(crate) fn may_access_cache(&self) -> impl Future<Output = bool> {
        let mut has_yielded = false;
        poll_fn(move |cx| {
            if self.has_direct_calls.get() && !has_yielded && self.should_give_way() {
                has_yielded = true;
                self.wake_after_io(cx.waker().clone());
                return Poll::Pending;
            }
            Poll::Ready(self.has_direct_calls.get() && !self.slow_calls.is_paused())
        })
    }

    /// Whether operations that cannot block may bypass the ring at all.
    pub(crate) fn has_direct_calls(&self) -> bool {
        self.has_direct_calls.get()
    }

    /// Whether this process was forked after the shard was created.
    pub(crate) fn is_forked(&self) -> bool {
        self.fork_mark.is_forked()
    }

    /// Notifies `stream` at the end of the current poll. Returns `false` if the event loop does not run.
    pub(crate) fn notify_after_poll(&self, stream: Weak<dyn AfterPoll>) -> bool {
        if self.is_turning.get() {
            self.preempt_flags.set(PreemptReason::HasSent);
            self.after_poll.borrow_mut().push(stream);
        }
        self.is_turning.get()
    }

    #[inline(never)]
    pub(super) fn end_poll(&self) {
        let mut streams = self.after_poll.borrow_mut();
        streams.drain(..).filter_map(|stream| stream.upgrade()).for_each(|stream| stream.poll_ended());
    }

    /// Whether the running task may try an operation on a socket or pipe by a non-blocking system call. If not, the
    /// operation goes through the ring, and other tasks run meanwhile.
    #[inline]
    pub(crate) fn may_call_directly(&self) -> bool {
        self.has_direct_calls.get() && !self.needs_preempt() && budget::spend()
    }

    /// Records an operation that a direct call has completed, and the bytes that it copied.
    #[inline]
    pub(crate) fn count_direct_call(&self, bytes: usize) {
        Counters::count(&self.counters.direct_calls, 1);
        budget::spend_bytes(bytes);
    }

    /// Whether the completions that are being dispatched are enough for [batched replies](Self::may_queue_send).
    pub(crate) fn is_reaping_batch(&self) -> bool {
        self.reaped.get() >= BATCH_MIN
    }

    /// Whether a reply of the running task may wait for the next turn of the ring. A lone reply would gain nothing.
    pub(crate) fn may_queue_send(&self) -> bool {
        let driver = self.driver.borrow();
        let has_others = !self.queue_now.borrow().is_empty() || driver.has_submissions();
        has_others && driver.batches_sends() && self.ring_now() == RingId::Main
    }

    /// Sends all operations through the ring from now on, so that it can sample, disturb or refuse them.
    pub(crate) fn forbid_direct_calls(&self) {
        self.has_direct_calls.set(false);
    }

    /// Submits cancellations and reaps completions until `is_done`, without waiting.
    ///
    /// An operation in flight keeps its descriptor open. A dropped handle calls this, because the next turn of the loop
    /// may come late or never. If the kernel does not cancel at once, the owner closes at the last completion.
    pub(crate) fn reap_cancelled(&self, is_done: impl Fn() -> bool) {
        if is_done() || self.is_closed.get() || self.is_dispatching.get() || self.fork_mark.is_forked() {
            return;
        }
        let mut effects = self.effects.take();
        for _ in 0..TURNS_MAX {
            let mut driver = self.driver.borrow_mut();
            if driver.has_urgent_events() {
                self.preempt_flags.set(PreemptReason::Preempted);
            }
            let turned = driver.turn(Wait::No, &mut effects);
            drop(driver);
            self.dispatch_reaped(&mut effects);
            if let Err(error) = turned {
                assert!(std::thread::panicking(), "{}", ring_failure(&error));
            }
            if is_done() || !self.driver.borrow().has_work() {
                break;
            }
        }
        self.effects.replace(effects);
    }
}

/// A queued reply costs a second poll. So a shard with fewer requests per turn answers each at once.
const BATCH_MIN: usize = 4;
/// A cancellation takes one turn of the rings, unless hundreds of completions are ahead of it.
const TURNS_MAX: usize = 16;
