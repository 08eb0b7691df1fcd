//! Locks whose next holder waits for the operations of the last one.
//!
//! | End of the holder | What keeps the lock's fence |
//! |---|---|
//! | a kill or an exit | the file table of each ring, which the kernel frees after the ring's last operation |
//! | a drop, with operations in flight | the driver, and the jobs on threads |
//! | a drop of the runtime | the driver until it is drained, and forever if that fails |

use std::fs::File;
use std::io;
use std::path::Path;
use std::rc::{Rc, Weak};

use rustix::fs::{Mode, OFlags};
use samestep_os_files::{Changes, Lock};

use super::{NEW_FILE_MODE, UringStorage, c_path};
use crate::base::budget::charge_error;
use crate::shard::ShardCore;

/// An exclusive lock on a file, from [`StorageProvider::lock`](samestep_provider_traits::StorageProvider::lock). Dropping
/// this value releases the lock. The next holder waits for the changes that the shard has in flight at that time, so
/// the shard must keep running, or be dropped.
#[derive(Debug)]
pub struct UringLock {
    pub(super) lock: Lock,
    core: Weak<ShardCore>,
    thread_changes: Changes,
}

impl UringStorage {
    pub(super) fn open_and_lock(
        &self,
        path: &Path,
        flags: OFlags,
    ) -> impl Future<Output = io::Result<UringLock>> + use<> {
        let (storage, path) = (self.clone(), c_path(path));
        async move {
            let (path, mode) = (charge_error(path).await?, Mode::from_raw_mode(NEW_FILE_MODE));
            let lock = storage.on_thread(move |root| {
                Lock::take(|| Ok(File::from(rustix::fs::openat(root, &path, flags | OFlags::CLOEXEC, mode)?)))
            });
            let (lock, core) = (lock.await?, &storage.core);
            let lock =
                UringLock { lock, core: Rc::downgrade(core), thread_changes: core.thread_changes.clone() };
            if lock.lock.fence().is_some_and(|fence| !core.driver.borrow_mut().hold_fence(fence)) {
                return Err(io::Error::other(
                    "the ring has no slot for another lock: raise RLIMIT_NOFILE before the runtime is built, and hold \
                     fewer than 8,000 locks per shard",
                ));
            }
            Ok(lock)
        }
    }
}

impl Drop for UringLock {
    fn drop(&mut self) {
        self.thread_changes.extend_fence(&self.lock);
        if let (Some(fence), Some(core)) = (self.lock.fence(), self.core.upgrade()) {
            core.driver.borrow_mut().release_fence(fence);
        }
    }
}
