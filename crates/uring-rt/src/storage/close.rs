//! Closes files. A close that may wait for a disk or a server runs on the ring.

use std::cell::{Cell, RefCell};
use std::io;
use std::os::fd::{IntoRawFd, OwnedFd};
use std::rc::Rc;
use std::task::Waker;

use rustix::fs::{AtFlags, StatxFlags, fstat, statx};
use samestep_local_sync::WaitList;
use samestep_provider_traits::Access;

use super::mounts::Kind;
use crate::shard::ShardCore;
use crate::sys::{AwaitMode, Completion, CompletionHandler, RingId, Route, Stat, Submission, outcome};

/// Closes a dropped file. A file that was open for writing cannot be executed. So unless that may block, such a file is
/// closed when this returns. `is_local` is true if its file system is known to need no server.
pub(super) fn close_dropped(core: &ShardCore, fd: OwnedFd, is_local: bool, access: Access, route: Route) {
    let is_on_local_mount = || {
        Stat::cached(&fd, false).and_then(|stat| stat.mount()).is_none_or(|id| Kind::of(id) != Kind::Remote)
    };
    // A remote file system flushes at each close.
    let may_block = !is_linked(&fd) || !is_local && (access == Access::Read || !is_on_local_mount());
    if may_block || core.slow_calls.is_paused() {
        drop(PendingClose::start(core, fd, route));
    } else {
        core.slow_calls.time(|| drop(fd));
    }
}

/// Whether a file has a name. If not, its last close frees its blocks, and may wait for the disk.
pub(super) fn is_linked(fd: &OwnedFd) -> bool {
    link_count(fd).is_some_and(|links| links > 0)
}

/// The number of hard links of a file.
///
/// `fstat` is only the fallback for a denied `statx`. It asks for the file's times, which slows the next sync.
pub(super) fn link_count(fd: &OwnedFd) -> Option<u64> {
    if let Ok(stat) = statx(fd, c"", AtFlags::EMPTY_PATH | AtFlags::STATX_DONT_SYNC, StatxFlags::NLINK) {
        return Some(stat.stx_nlink.into());
    }
    // The type of the count differs between processors.
    u64::try_from(u128::from(fstat(fd).ok()?.st_nlink)).ok()
}

/// A close in flight.
pub(super) struct PendingClose {
    /// The descriptor, until the kernel has closed it.
    fd: RefCell<Option<OwnedFd>>,
    result: Cell<Option<i32>>,
    waiters: WaitList,
}

impl PendingClose {
    /// Closes `fd` on the ring, or at once if the runtime has ended.
    pub(super) fn start(core: &ShardCore, fd: OwnedFd, route: Route) -> Rc<Self> {
        let prepared = Submission::close(&fd).on(route);
        let this = Rc::new(Self {
            fd: RefCell::new(Some(fd)),
            result: Cell::new(None),
            waiters: WaitList::unbudgeted(),
        });
        let owner = Rc::clone(&this) as Rc<dyn CompletionHandler>;
        let started =
            core.driver.borrow_mut().start(RingId::Main, prepared, Some(owner), 0, AwaitMode::Detached);
        if started.is_err() {
            drop(this.fd.take());
            this.result.set(Some(0));
        }
        this
    }

    /// Waits for the close, and returns its result.
    pub(super) async fn ended(&self) -> io::Result<()> {
        outcome(self.waiters.until(|| self.result.get()).await).map(|_| ())
    }
}

impl CompletionHandler for PendingClose {
    fn on_completion(self: Rc<Self>, completion: Completion) {
        let fd = self.fd.take();
        let result = if completion.result == -libc::ECANCELED {
            // The runtime is shutting down, and the kernel did not start the close.
            drop(fd);
            0
        } else {
            // The descriptor is closed, even after an error. Its number may already belong to another file.
            let _ = fd.map(IntoRawFd::into_raw_fd);
            completion.result
        };
        self.result.set(Some(result));
        self.waiters.notify();
    }

    fn each_waiter(&self, each: &mut dyn FnMut(&Waker, Option<&'static str>)) {
        self.waiters.each(|waker| each(waker, None));
    }
}
