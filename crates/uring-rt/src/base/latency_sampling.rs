//! Samples how long operations take, and how long ready tasks wait to be polled.

use std::cell::{Cell, RefCell};
use std::num::NonZeroU32;

use crate::base::clock::monotonic;
use crate::base::histogram::Histogram;

/// The kinds of operations whose durations are sampled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum OperationKind {
    /// Reads of files. A read that is split into parts counts once.
    Read,
    /// Writes of files. A write that is split into parts counts once.
    Write,
    /// Syncs of files. If a sync is linked to a write, its duration includes the write.
    Sync,
    /// Sends of any kind, until the kernel has taken the bytes. Zero-copy sends last until the kernel has released the
    /// buffer.
    Send,
    /// Receives of any kind, until the first bytes arrive. Most of this time is spent waiting for the peer to
    /// send.
    Receive,
    /// Accepts, until the first connection arrives. Most of this time is spent waiting for a client to
    /// connect.
    Accept,
    /// Connects, until the connection is established.
    Connect,
    /// Operations on files that are not reads, writes or syncs, such as open, close, rename, remove, stat and
    /// preallocate.
    Metadata,
}

impl OperationKind {
    pub(crate) const ALL: [Self; 8] = [
        Self::Read,
        Self::Write,
        Self::Sync,
        Self::Send,
        Self::Receive,
        Self::Accept,
        Self::Connect,
        Self::Metadata,
    ];

    /// The kind's name in lower case, as used for metric labels.
    pub fn name(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Sync => "sync",
            Self::Send => "send",
            Self::Receive => "receive",
            Self::Accept => "accept",
            Self::Connect => "connect",
            Self::Metadata => "metadata",
        }
    }
}

/// The durations of operations of one kind, from the request until the runtime handled the completion. A
/// duration includes the time spent waiting for a free entry in a ring, and in the I/O scheduler's queue.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OperationLatency {
    /// The kind of operation.
    pub kind: OperationKind,
    /// The sampled durations. [`latency_sampling`](crate::RuntimeBuilder::latency_sampling) sets the sampling rate.
    pub latency: Histogram,
}

/// Selects one of every `every` events, and reads the clock only for those.
#[derive(Clone, Debug)]
pub(crate) struct Sampler {
    every: NonZeroU32,
    left: u32,
}

impl Sampler {
    /// Selects the first event, and then every `every`-th.
    pub(crate) fn new(every: NonZeroU32) -> Self {
        Self { every, left: 1 }
    }

    /// Counts an event. If it is selected, returns the current time, which is never zero.
    pub(crate) fn draw(&mut self) -> Option<u64> {
        self.left -= 1;
        if self.left > 0 {
            return None;
        }
        self.left = self.every.get();
        Some(self.now_ns())
    }

    /// Nanoseconds on the monotonic clock, never zero.
    #[expect(clippy::unused_self, reason = "only code with a sampler may read the clock")]
    pub(crate) fn now_ns(&self) -> u64 {
        u64::try_from(monotonic().as_nanos()).unwrap_or(u64::MAX).max(1)
    }
}

/// Samples how long the tasks of a queue wait between being woken and being polled. Only one task is measured at a
/// time, so tasks need no field for it.
#[derive(Debug)]
pub(crate) struct Delays {
    sampler: RefCell<Sampler>,
    /// Address of the task that is being measured, and the time when it became ready.
    watched: Cell<Option<(usize, u64)>>,
    counted: RefCell<Histogram>,
}

impl Delays {
    pub(crate) fn new(every: NonZeroU32) -> Self {
        let sampler = RefCell::new(Sampler::new(every));
        Self { sampler, watched: Cell::new(None), counted: RefCell::default() }
    }

    /// Notes that a task became ready.
    pub(crate) fn woken(&self, task: usize) {
        if self.watched.get().is_none()
            && let Some(since_ns) = self.sampler.borrow_mut().draw()
        {
            self.watched.set(Some((task, since_ns)));
        }
    }

    /// Notes that a task has left the queue.
    pub(crate) fn taken(&self, task: usize) {
        let Some((watched, since_ns)) = self.watched.get() else { return };
        if watched == task {
            self.watched.set(None);
            self.counted.borrow_mut().record(self.sampler.borrow().now_ns().saturating_sub(since_ns));
        }
    }

    pub(crate) fn counted(&self) -> Histogram {
        self.counted.borrow().clone()
    }
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU32;

    use super::{Delays, OperationKind, Sampler};

    #[test]
    fn kinds_are_in_order() {
        for (index, kind) in OperationKind::ALL.into_iter().enumerate() {
            assert_eq!(kind as usize, index, "{}", kind.name());
        }
    }

    #[test]
    fn every_nth_operation_is_sampled() {
        let mut sampler = Sampler::new(NonZeroU32::new(3).unwrap());
        let drawn: Vec<bool> = (0..7).map(|_| sampler.draw().is_some()).collect();
        assert_eq!(drawn, [true, false, false, true, false, false, true]);
    }

    /// The measured task is recognized by its address.
    #[test]
    fn one_task_is_sampled_at_a_time() {
        let delays = Delays::new(NonZeroU32::MIN);
        delays.woken(16);
        delays.woken(32);
        delays.taken(32);
        assert_eq!(delays.counted().count(), 0, "it was not this one");
        delays.taken(16);
        assert_eq!(delays.counted().count(), 1);
        delays.taken(16);
        assert_eq!(delays.counted().count(), 1, "it is over");
    }
}
