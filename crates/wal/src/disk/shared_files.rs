//! The open files of the readers of a provider's log. All readers of a file use one descriptor.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, Wake, Waker, ready};

use crate::disk::recent_files::RecentFiles;
use crate::op::FileName;

/// The files that some reader has open, or is opening.
pub(super) struct SharedFiles<F> {
    files: RefCell<BTreeMap<FileName, Weak<SharedFile<F>>>>,
    pub(super) recent: RefCell<RecentFiles<Rc<SharedFile<F>>>>,
}

/// A file and its length. Each reader that waits for the open drives it, so none depends on a poll of another one.
pub(super) struct SharedFile<F> {
    state: RefCell<State<F>>,
    waiters: Arc<Waiters>,
}

enum State<F> {
    Opening(Pin<Box<dyn Future<Output = Opened<F>>>>),
    Done(Opened<F>),
}

type Opened<F> = io::Result<(F, u64)>;

#[derive(Default)]
struct Waiters(Mutex<Vec<Waker>>);

impl<F: Clone> SharedFiles<F> {
    pub(super) fn new() -> Self {
        Self { files: RefCell::default(), recent: RefCell::default() }
    }

    /// Makes later readers open `file` again. Present readers keep their descriptor.
    pub(super) fn evict(&self, file: FileName) {
        self.files.borrow_mut().remove(&file);
        let _closed = self.recent.borrow_mut().evict(file);
    }

    /// Returns the entry of `file`. If there is none, or its open has failed, the new entry uses `open`.
    pub(super) fn join<O>(&self, file: FileName, open: impl FnOnce() -> O) -> Rc<SharedFile<F>>
    where
        O: Future<Output = io::Result<(F, u64)>> + 'static,
    {
        let mut files = self.files.borrow_mut();
        let known = files.get(&file).and_then(Weak::upgrade);
        known.filter(|known| !matches!(*known.state.borrow(), State::Done(Err(_)))).unwrap_or_else(|| {
            let state = RefCell::new(State::Opening(Box::pin(open())));
            let shared = Rc::new(SharedFile { state, waiters: Arc::default() });
            files.retain(|_, other| other.strong_count() > 0);
            files.insert(file, Rc::downgrade(&shared));
            shared
        })
    }
}

impl<F: Clone> SharedFile<F> {
    pub(super) async fn opened(&self) -> io::Result<(F, u64)> {
        poll_fn(|cx| {
            let mut state = self.state.borrow_mut();
            if let State::Opening(open) = &mut *state {
                self.waiters.0.lock().unwrap_or_else(PoisonError::into_inner).push(cx.waker().clone());
                let all = Waker::from(Arc::clone(&self.waiters));
                *state = State::Done(ready!(open.as_mut().poll(&mut Context::from_waker(&all))));
                // The last waker is this reader's own.
                let _own = self.waiters.0.lock().unwrap_or_else(PoisonError::into_inner).pop();
                all.wake();
            }
            match &*state {
                State::Done(Ok(opened)) => Poll::Ready(Ok(opened.clone())),
                State::Done(Err(error)) => Poll::Ready(Err(copy_of(error))),
                State::Opening(_) => unreachable!("the open must be complete"),
            }
        })
        .await
    }
}

impl Wake for Waiters {
    fn wake(self: Arc<Self>) {
        let wakers = std::mem::take(&mut *self.0.lock().unwrap_or_else(PoisonError::into_inner));
        wakers.into_iter().for_each(Waker::wake);
    }
}

fn copy_of(error: &io::Error) -> io::Error {
    error
        .raw_os_error()
        .map_or_else(|| io::Error::new(error.kind(), error.to_string()), io::Error::from_raw_os_error)
}
