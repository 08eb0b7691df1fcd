//! The state that the handles of a log share with its task, and the two ways to wait on it.

use std::cell::{Cell, Ref, RefCell};
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Poll, Waker};

use samestep_provider_traits::StorageProvider;
use samestep_replay_traits::Index;

use super::readers::Readers;
use super::state::{Outcome, Reply, State, Submitted};
use crate::disk::provider::ProviderDisk;
use crate::error::Failure;
use crate::log::Log;

pub(super) struct Shared<S: StorageProvider> {
    state: RefCell<State>,
    /// The open files and the lock. The log's task takes them while it works.
    pub(super) disk: Cell<Option<ProviderDisk<S>>>,
    pub(super) readers: Readers<S>,
    /// The same directory, without open files.
    directory: ProviderDisk<S>,
}

/// A call that has not returned yet.
struct Call<'a, S: StorageProvider> {
    shared: &'a Shared<S>,
    reply: Rc<Reply>,
    position: Option<u64>,
}

/// The key of a waker in [`State::watchers`].
struct Watcher<'a, S: StorageProvider> {
    shared: &'a Shared<S>,
    index: Index,
    key: u64,
}

impl<S: StorageProvider> Shared<S> {
    pub(super) fn new(log: Log, disk: ProviderDisk<S>) -> Self {
        Self {
            state: RefCell::new(State::new(log)),
            readers: Readers::new(),
            directory: disk.reader(),
            disk: Cell::new(Some(disk)),
        }
    }

    pub(super) fn state(&self) -> Ref<'_, State> {
        self.state.borrow()
    }

    /// A handle to the directory, for the files of one reader.
    pub(super) fn directory(&self) -> ProviderDisk<S> {
        self.directory.reader()
    }

    /// Changes the state, and then wakes the tasks that the change concerns.
    pub(super) fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.borrow_mut();
        let output = change(&mut state);
        if !state.woken.is_empty() {
            let mut woken = std::mem::take(&mut state.woken);
            drop(state);
            woken.drain(..).for_each(Waker::wake);
            self.state.borrow_mut().woken = woken;
        }
        output
    }

    /// Submits a call in the first poll, and waits for its outcome.
    pub(super) async fn call(&self, submit: impl FnOnce(&mut State) -> Submitted) -> Outcome {
        let submitted = match self.check_owner() {
            Ok(()) => self.update(submit),
            Err(inherited) => Submitted::Refused(Err(inherited)),
        };
        match submitted {
            Submitted::Accepted { reply, position } => {
                let call = Call { shared: self, reply, position };
                poll_fn(|cx| call.reply.poll(cx)).await
            }
            // Only this path spends budget. A yield before the submission would let later calls overtake this one.
            Submitted::Refused(outcome) => self.enter().await.and(outcome),
        }
    }

    /// Fails in a forked child.
    pub(super) fn check_owner(&self) -> Result<(), Failure> {
        self.directory.check_owner()
    }

    /// See [`ProviderDisk::enter`].
    pub(super) fn enter(&self) -> impl Future<Output = Result<(), Failure>> {
        self.directory.enter()
    }

    /// Calls `check` now, once entry `index` is durable, and after each truncation or failure, until it returns a value.
    pub(super) async fn until<T>(&self, index: Index, mut check: impl FnMut(&State) -> Option<T>) -> T {
        let watcher = Watcher { shared: self, index, key: self.update(State::next_key) };
        poll_fn(|cx| {
            let found = check(&self.state());
            if found.is_none() {
                let _replaced =
                    self.update(|state| state.watchers.insert(index, watcher.key, cx.waker().clone()));
            }
            found.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

impl<S: StorageProvider> Drop for Call<'_, S> {
    fn drop(&mut self) {
        self.reply.forget_caller();
        if let Some(position) = self.position {
            self.shared.update(|state| state.cancel(position));
        }
    }
}

impl<S: StorageProvider> Drop for Watcher<'_, S> {
    fn drop(&mut self) {
        let _waker = self.shared.update(|state| state.watchers.remove(self.index, self.key));
    }
}
