//! A lock in two parts, so that a live holder is reported at once, and the writes of a former one are awaited.
//!
//! | Part | Kernel's lock | Ends | A successor |
//! |---|---|---|---|
//! | [`Lock`] | `flock` | with its holder | is refused |
//! | [`Fence`] | `F_OFD_SETLK`, through a second open of the file | after the holder's last operation | waits |
//!
//! On NFS and outside of Linux, the two kinds are one. The `flock` then lasts as long as the fence.

use std::fs::{File, TryLockError};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use crate::sys;

/// An exclusive lock on a file or directory. Dropping it releases the lock, but not the clones of its fence.
#[derive(Debug)]
pub struct Lock {
    _flock: Arc<Flock>,
    fence: Arc<Fence>,
}

/// Makes the next holder of a lock wait, while this value exists or the kernel has a reference to its file.
#[derive(Debug)]
pub struct Fence {
    file: File,
    pid: u32,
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
    /// Locks the file that `open` opens, after [the former holder's fence](wait_for_fence) has ended.
    ///
    /// # Errors
    ///
    /// [`WouldBlock`](io::ErrorKind::WouldBlock) at once if the lock has a holder.
    pub fn take(open: impl Fn() -> io::Result<File>) -> io::Result<Self> {
        let file = open()?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Err(io::ErrorKind::WouldBlock.into()),
            Err(TryLockError::Error(error)) => return Err(error),
        }
        let flock = Arc::new(Flock { file, pid: own_pid() });
        wait_for_fence(&flock.file)?;
        let (file, pid) = (open()?, flock.pid);
        let fence = if sys::set_range_lock(&file, true) {
            Fence { file, pid, _flock: None }
        } else {
            Fence { file: flock.file.try_clone()?, pid, _flock: Some(Arc::clone(&flock)) }
        };
        Ok(Self { _flock: flock, fence: Arc::new(fence) })
    }

    /// The fence of the lock, or `None` in a forked child.
    pub fn fence(&self) -> Option<&Arc<Fence>> {
        (self.fence.pid == own_pid()).then_some(&self.fence)
    }
}

impl Fence {
    /// The open file that has the fence.
    pub fn file(&self) -> &File {
        &self.file
    }
}

impl Drop for Fence {
    fn drop(&mut self) {
        if self.pid == own_pid() {
            sys::set_range_lock(&self.file, false);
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
///
/// # Errors
///
/// [`WouldBlock`](io::ErrorKind::WouldBlock) after about 10 s.
pub fn wait_for_fence(file: &File) -> io::Result<()> {
    for _ in 0..PAUSES_MAX {
        if !sys::is_range_locked(file) {
            return Ok(());
        }
        #[expect(clippy::disallowed_methods, reason = "a wait in the kernel would have no time limit")]
        std::thread::sleep(PAUSE);
    }
    let message =
        "a write of the lock's former holder has not ended within 10 s: check the disk, and try again";
    Err(io::Error::new(io::ErrorKind::WouldBlock, message))
}

#[expect(clippy::disallowed_methods, reason = "the id only distinguishes a forked child from its parent")]
fn own_pid() -> u32 {
    std::process::id()
}

const PAUSE: Duration = Duration::from_millis(2);
const PAUSES_MAX: u32 = 5000;
