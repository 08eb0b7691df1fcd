//! A lock in two parts, so that a live holder is reported immediately, and the writes of a former one are awaited.
//!
//! | Part | Kernel's lock | Ends | A successor |
//! |---|---|---|---|
//! | [`Lock`] | `flock` | with its holder | is refused |
//! | [`Fence`] | `F_OFD_SETLK`, through a second open of the file | after the last operation of the holder's process | waits |
//!
//! On NFS and outside of Linux, the two kinds are one. The `flock` then lasts as long as the fence.
//!
//! samestep-wal has its own code for the successor's side. `crates/integration-tests/tests/wal/locks.rs` checks that both agree.

use std::fs::{File, TryLockError};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use crate::per_process::own_pid;
use crate::{Changes, changes, sys, watch};

/// An exclusive lock on a file or directory. Dropping it releases the lock. Its fence lasts until the
/// [`Changes`] have ended that the process has begun under the lock.
#[derive(Debug)]
pub struct Lock {
    _flock: Arc<Flock>,
    fence: Arc<Fence>,
    /// The changes of the provider that took the lock. `None` if it has awaited them.
    holder: Option<Changes>,
}

/// Makes the next holder of a lock wait, while this value exists. After the end of the process, the fence lasts while the
/// kernel has a reference to its file.
#[derive(Debug)]
pub struct Fence {
    file: File,
    pid: u32,
    number: u64,
    /// The lock itself, if `file` could not get one of its own.
    _flock: Option<Arc<Flock>>,
}

/// A forked child shares the locks, and must not release them. Their owner releases them explicitly, because a child
/// that is being started has copies of the descriptors until its `exec`.
#[derive(Debug)]
struct Flock {
    file: File,
    pid: u32,
}

impl Lock {
    /// Locks the file that `open` opens, after the former holder's fence has ended.
    ///
    /// # Errors
    ///
    /// [`WouldBlock`](io::ErrorKind::WouldBlock) immediately if the lock has a holder, and
    /// [`TimedOut`](io::ErrorKind::TimedOut) if the fence has not ended within 10 s.
    pub fn take(holder: Changes, open: impl Fn() -> io::Result<File>) -> io::Result<Self> {
        Self::take_within(FENCE_TIMEOUT, holder, open)
    }

    /// Like [`Self::take`], with another limit for the wait.
    pub fn take_within(
        timeout: Duration,
        holder: Changes,
        open: impl Fn() -> io::Result<File>,
    ) -> io::Result<Self> {
        let file = open()?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Err(io::ErrorKind::WouldBlock.into()),
            Err(TryLockError::Error(error)) => return Err(error),
        }
        let flock = Arc::new(Flock { file, pid: own_pid() });
        wait_for_fence(&flock.file, timeout)?;
        let (file, pid) = (open()?, flock.pid);
        let fence = if sys::set_range_lock(&file, true) {
            watch::add(|number| Fence { file, pid, number, _flock: None })
        } else {
            let file = flock.file.try_clone()?;
            watch::add(|number| Fence { file, pid, number, _flock: Some(Arc::clone(&flock)) })
        };
        Ok(Self { _flock: flock, fence, holder: Some(holder) })
    }

    /// Releases the lock and its fence. The caller must have awaited each change that the lock protects.
    pub fn release(mut self) {
        self.holder = None;
    }

    /// The fence of the lock, or `None` in a forked child.
    pub fn fence(&self) -> Option<&Arc<Fence>> {
        (self.fence.pid == own_pid()).then_some(&self.fence)
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        if let (Some(fence), Some(holder)) = (self.fence(), &self.holder) {
            changes::extend(fence, holder);
        }
    }
}

impl Fence {
    /// The open file that has the fence.
    pub fn file(&self) -> &File {
        &self.file
    }

    pub(crate) fn number(&self) -> u64 {
        self.number
    }
}

impl Drop for Fence {
    fn drop(&mut self) {
        if self.pid == own_pid() {
            sys::set_range_lock(&self.file, false);
            watch::remove(self.number);
        }
    }
}

impl Drop for Flock {
    fn drop(&mut self) {
        if self.pid == own_pid() {
            let _also_ends_with_the_descriptor = self.file.unlock();
        }
    }
}

/// Waits until the operations of the former holder have ended. The caller must have the `flock` of `file`.
#[expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "a wait in the kernel would have no time limit"
)]
fn wait_for_fence(file: &File, timeout: Duration) -> io::Result<()> {
    let began = std::time::Instant::now();
    while sys::is_range_locked(file) {
        if began.elapsed() >= timeout {
            let message = format!(
                "a write of the lock's former holder has not ended within {timeout:?}: check the disk, and try again"
            );
            return Err(io::Error::new(io::ErrorKind::TimedOut, message));
        }
        std::thread::sleep(PAUSE);
    }
    Ok(())
}

const PAUSE: Duration = Duration::from_millis(2);
const FENCE_TIMEOUT: Duration = Duration::from_secs(10);
