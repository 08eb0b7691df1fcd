//! Sends the bytes that sockets hold back, if their task does not return from its poll.
//!
//! A write has returned for those bytes. Its task may then compute for long, or end the process, and a reset would discard
//! them. So one thread pushes all held sockets every 2 ms, and a handler of `exit` does so once more.

use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, RawFd};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::thread::{self, Thread};
use std::time::Duration;

use rustix::net::sockopt::{set_tcp_cork, tcp_cork};
use samestep_os_files::PerProcess;

use crate::base::affinity::unpinned;
use crate::sys::ring::descriptor::{Descriptor, KeptOpen};

/// The sockets of one shard that may hold bytes back.
#[derive(Default)]
pub(crate) struct HeldSockets {
    /// Keeps each descriptor in `listed` open.
    open: RefCell<BTreeMap<RawFd, KeptOpen>>,
    listed: Arc<List>,
    /// `None` if the thread could not be started.
    pusher: OnceCell<Option<(&'static Pusher, &'static Thread)>>,
}

type List = Mutex<BTreeSet<RawFd>>;

/// The thread's view of all shards of the process.
#[derive(Default)]
struct Pusher {
    lists: Mutex<Vec<Weak<List>>>,
    /// A socket was added since the thread's last round began.
    has_added: AtomicBool,
    thread: OnceLock<Option<Thread>>,
}

impl HeldSockets {
    /// Adds a socket before it holds bytes back. Returns `false` if it must not do that.
    pub(crate) fn add(&self, fd: &Descriptor) -> bool {
        let Some((pusher, thread)) = self.pusher.get_or_init(|| PUSHER.get().join(&self.listed)) else {
            return false;
        };
        self.open.borrow_mut().insert(fd.as_raw_fd(), fd.keep_open());
        lock(&self.listed).insert(fd.as_raw_fd());
        if !pusher.has_added.load(SeqCst) {
            pusher.has_added.store(true, SeqCst);
            thread.unpark();
        }
        true
    }

    /// Undoes [`Self::add`]. Until then, the descriptor stays open.
    pub(crate) fn remove(&self, fd: &Descriptor) {
        lock(&self.listed).remove(&fd.as_raw_fd());
        self.open.borrow_mut().remove(&fd.as_raw_fd());
    }
}

impl Drop for HeldSockets {
    fn drop(&mut self) {
        if !self.open.get_mut().is_empty() {
            lock(&self.listed).clear();
        }
    }
}

impl Pusher {
    fn join(&'static self, list: &Arc<List>) -> Option<(&'static Self, &'static Thread)> {
        let thread = self.thread.get_or_init(|| self.start()).as_ref()?;
        let mut lists = lock(&self.lists);
        lists.retain(|list| list.strong_count() > 0);
        lists.push(Arc::downgrade(list));
        Some((self, thread))
    }

    #[expect(
        clippy::disallowed_methods,
        reason = "the thread acts while a shard does not return from a poll"
    )]
    fn start(&'static self) -> Option<Thread> {
        extern "C" fn push_at_exit() {
            PUSHER.get().push_all();
        }
        // SAFETY: the handler is a safe function, and the C library only stores its address.
        if unsafe { libc::atexit(push_at_exit) } != 0 {
            return None;
        }
        let run = move || {
            loop {
                thread::sleep(PERIOD);
                let has_added = self.has_added.swap(false, SeqCst);
                if !self.push_all() && !has_added {
                    thread::park();
                }
            }
        };
        let started = unpinned(|| thread::Builder::new().name("uring-rt pusher".into()).spawn(run));
        Some(started.ok()?.thread().clone())
    }

    /// Returns whether there was a socket.
    fn push_all(&self) -> bool {
        let mut has_any = false;
        for list in lock(&self.lists).iter().filter_map(Weak::upgrade) {
            for fd in lock(&list).iter() {
                // SAFETY: a descriptor is kept open while it is in its list, whose mutex this thread holds.
                push(&unsafe { BorrowedFd::borrow_raw(*fd) });
                has_any = true;
            }
        }
        has_any
    }
}

/// Sends the bytes that a TCP socket holds back.
pub(crate) fn push(fd: &impl AsFd) {
    // Clearing `TCP_CORK` pushes, and leaves `TCP_NODELAY` as it is. If the user has set it, the user clears it.
    if tcp_cork(fd) != Ok(true) {
        let _is_closed = set_tcp_cork(fd, false);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

static PUSHER: PerProcess<Pusher> = PerProcess::new();
const PERIOD: Duration = Duration::from_millis(2);
