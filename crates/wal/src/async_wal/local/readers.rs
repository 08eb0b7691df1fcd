//! The open files of reads and followers.
//!
//! A removed file keeps its space while it is open. So the log owns each reader's file and operation in flight, and can
//! drop both without the reader being polled.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Poll, Waker, ready};

use samestep_provider_traits::StorageProvider;

use super::shared::Shared;
use super::state::State;
use crate::disk::provider::ProviderDisk;
use crate::op::{FileName, Op};

/// The files of all readers, by their keys.
pub(super) struct Readers<S: StorageProvider>(RefCell<BTreeMap<u64, Rc<RefCell<Slot<S>>>>>);

/// Performs the operations of one cursor, which has at most one file open.
pub(super) struct Reader<S: StorageProvider> {
    shared: Rc<Shared<S>>,
    key: u64,
    slot: Rc<RefCell<Slot<S>>>,
}

/// The log has closed the reader's file and dropped its operation. The reader needs a new cursor.
pub(super) struct Evicted;

struct Slot<S: StorageProvider> {
    /// The file that was opened last.
    file: Option<FileName>,
    activity: Activity<S>,
    waker: Option<Waker>,
}

enum Activity<S: StorageProvider> {
    Unused,
    Idle(ProviderDisk<S>),
    InFlight(Pin<Box<dyn Future<Output = (ProviderDisk<S>, Completion)>>>),
    Evicted,
}

type Completion = (Op, io::Result<u64>);

impl<S: StorageProvider> Readers<S> {
    pub(super) fn new() -> Self {
        Self(RefCell::default())
    }

    /// Evicts each reader whose file `is_affected`.
    pub(super) fn evict(&self, is_affected: impl Fn(FileName) -> bool) {
        let mut evicted = Vec::new();
        for slot in self.0.borrow().values() {
            let mut slot = slot.borrow_mut();
            if slot.file.take_if(|file| is_affected(*file)).is_some() {
                evicted.push((std::mem::replace(&mut slot.activity, Activity::Evicted), slot.waker.take()));
            }
        }
        evicted.into_iter().filter_map(|(_, waker)| waker).for_each(Waker::wake);
    }
}

impl<S: StorageProvider> Reader<S> {
    pub(super) fn new(shared: &Rc<Shared<S>>) -> Self {
        let key = shared.update(State::next_key);
        let slot = Rc::new(RefCell::new(Slot { file: None, activity: Activity::Unused, waker: None }));
        shared.readers.0.borrow_mut().insert(key, Rc::clone(&slot));
        Self { shared: Rc::clone(shared), key, slot }
    }

    /// Starts `op`. The previous operation must be complete. After an eviction, `op` is dropped instead.
    pub(super) fn start(&self, op: Op) {
        let mut slot = self.slot.borrow_mut();
        let mut disk = match (std::mem::replace(&mut slot.activity, Activity::Evicted), &op) {
            (Activity::Evicted, _) => return,
            (Activity::InFlight(_), _) => panic!("no operation must be in flight"),
            // This also closes a file that a replaced cursor has left open.
            (_, Op::Open { file }) => {
                slot.file = Some(*file);
                self.shared.directory()
            }
            (Activity::Idle(disk), _) => disk,
            (Activity::Unused, _) => self.shared.directory(),
        };
        slot.activity = Activity::InFlight(Box::pin(async move {
            let completion = disk.perform(op).await;
            (disk, completion)
        }));
    }

    /// Waits for the operation in flight, if there is one. If this future is dropped, the next call continues.
    pub(super) async fn complete(&self) -> Result<Option<Completion>, Evicted> {
        poll_fn(|cx| {
            let slot = &mut *self.slot.borrow_mut();
            match &mut slot.activity {
                Activity::Unused | Activity::Idle(_) => Poll::Ready(Ok(None)),
                Activity::Evicted => {
                    slot.activity = Activity::Unused;
                    Poll::Ready(Err(Evicted))
                }
                Activity::InFlight(operation) => {
                    slot.waker = Some(cx.waker().clone());
                    let (disk, completion) = ready!(operation.as_mut().poll(cx));
                    slot.waker = None;
                    slot.activity = Activity::Idle(disk);
                    Poll::Ready(Ok(Some(completion)))
                }
            }
        })
        .await
    }
}

impl<S: StorageProvider> Drop for Reader<S> {
    fn drop(&mut self) {
        self.shared.readers.0.borrow_mut().remove(&self.key);
    }
}
