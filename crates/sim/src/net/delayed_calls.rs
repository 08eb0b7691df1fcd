//! Calls that only take time: opening a socket, or looking up a name.

use std::task::{Poll, Waker};

use super::link::NETWORK_SITES;
use super::slab::{Slab, SlotId};
use super::{NetDue, Network};
use crate::kernel::event_queue::EventId;
use crate::kernel::{Kernel, Wait};

/// Identifies a delayed call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CallId(SlotId);

/// A call's state.
#[derive(Debug, Default)]
struct Call {
    due: Option<EventId>,
    waker: Option<Waker>,
}

/// The delayed calls in progress.
#[derive(Debug, Default)]
pub(crate) struct DelayedCalls {
    calls: Slab<Call>,
}

impl Network {
    /// Starts a call that takes the configured bind latency, drawn at the latency site of the first link. Returns
    /// `None` if that is zero.
    pub(crate) fn begin_call<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>) -> Option<CallId> {
        let nanos = self.settings.shape.sample(&mut kernel.choices, NETWORK_SITES, self.settings.bind);
        (nanos > 0).then(|| self.calls.begin(kernel, nanos))
    }
}

impl DelayedCalls {
    fn begin<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, nanos: u64) -> CallId {
        let (slot, call) = self.calls.claim();
        let id = CallId(slot);
        call.due = Some(kernel.schedule(nanos, NetDue::Call(id).into()));
        id
    }

    /// Returns `Ready` when the call is complete.
    pub(crate) fn poll(&self, id: CallId) -> Poll<()> {
        match self.calls.get(id.0) {
            Some(call) if call.due.is_some() => Poll::Pending,
            _ => Poll::Ready(()),
        }
    }

    /// Wakes `waker` when the call is complete.
    pub(crate) fn wait<E>(&mut self, kernel: &mut Kernel<E>, id: CallId, waker: Waker) {
        match self.calls.get_mut(id.0) {
            Some(call) => {
                kernel.wait(Wait::Lookup);
                kernel.discard(call.waker.replace(waker));
            }
            None => kernel.wake(Some(waker)),
        }
    }

    /// Removes the call, complete or not.
    pub(crate) fn remove<E>(&mut self, kernel: &mut Kernel<E>, id: CallId) {
        let Some(call) = self.calls.get_mut(id.0) else { return };
        kernel.discard(call.waker.take());
        if let Some(due) = call.due.take() {
            kernel.events.cancel(due);
        }
        self.calls.release(id.0);
    }

    /// Completes the call.
    pub(super) fn complete<E>(&mut self, kernel: &mut Kernel<E>, id: CallId) {
        if let Some(call) = self.calls.get_mut(id.0) {
            call.due = None;
            kernel.wake(call.waker.take());
        }
    }
}
