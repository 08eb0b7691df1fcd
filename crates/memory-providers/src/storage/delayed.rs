//! A write that stays in flight, as on a slow disk.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::io;
use std::rc::Rc;
use std::task::{Poll, Waker};

use super::disk::MemoryDisk;
use super::tree::NodeId;

/// The delayed writes of a disk.
#[derive(Default)]
pub(super) struct Delays {
    delays_next: bool,
    in_flight: Vec<Rc<DelayedWrite>>,
}

pub(super) struct DelayedWrite {
    node: NodeId,
    bytes: Vec<u8>,
    offset: u64,
    /// The locks that were released since the write began. Their next holders wait for it.
    locks: RefCell<Vec<NodeId>>,
    outcome: Cell<Option<io::Result<usize>>>,
    waker: Cell<Option<Waker>>,
}

impl MemoryDisk {
    /// Keeps the next write in flight, even after its future, its file and its world were dropped. The write takes effect
    /// at [`Self::finish_writes`], or when a call must wait for it: a sync or close of its file, or
    /// [the next lock](samestep_provider_traits::StorageProvider::lock). Use this to test that a late write cannot
    /// replace a newer one.
    pub fn delay_next_write(&self) {
        self.with_delays(|delays| delays.delays_next = true);
    }

    /// Completes the writes that [`Self::delay_next_write`] has kept in flight.
    pub fn finish_writes(&self) {
        self.finish_where(|_| true);
    }

    /// Begins a write that stays in flight, if the test has asked for one.
    pub(super) fn delay(&self, node: NodeId, bytes: &[u8], offset: u64) -> Option<Rc<DelayedWrite>> {
        self.with_delays(|delays| std::mem::take(&mut delays.delays_next)).then(|| {
            let (locks, outcome, waker) = Default::default();
            let write = Rc::new(DelayedWrite { node, bytes: bytes.to_vec(), offset, locks, outcome, waker });
            self.open(node);
            self.with_delays(|delays| delays.in_flight.push(Rc::clone(&write)));
            write
        })
    }

    pub(super) fn fence_writes(&self, lock: NodeId) {
        self.with_delays(|delays| {
            delays.in_flight.iter().for_each(|write| write.locks.borrow_mut().push(lock));
        });
    }

    pub(super) fn finish_fenced_writes(&self, lock: NodeId) {
        self.finish_where(|write| write.locks.borrow().contains(&lock));
    }

    pub(super) fn finish_where(&self, is_due: impl Fn(&Rc<DelayedWrite>) -> bool) {
        let due: Vec<_> =
            self.with_delays(|delays| delays.in_flight.extract_if(.., |write| is_due(write)).collect());
        for write in due {
            write.outcome.set(Some(self.change(|tree| tree.write(write.node, &write.bytes, write.offset))));
            self.close(write.node);
            write.waker.take().into_iter().for_each(Waker::wake);
        }
    }
}

impl DelayedWrite {
    pub(super) async fn ended(&self) -> io::Result<usize> {
        poll_fn(|cx| {
            self.waker.set(Some(cx.waker().clone()));
            self.outcome.take().map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}
