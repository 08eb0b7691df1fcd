//! Locks whose next holder waits for the operations of the last holder's process.
//!
//! | End of the holder | What keeps the lock's fence |
//! |---|---|
//! | a kill or an exit | the file table of each ring that has written, which the kernel frees after the ring's last operation |
//! | a drop | each change in flight, of any shard, and forever if its driver cannot be drained |
//! | [`unlock`](samestep_provider_traits::StorageProvider::unlock) | nothing |

use std::fs::File;
use std::io;
use std::path::Path;
use std::rc::{Rc, Weak};

use rustix::fs::{Mode, OFlags};
use samestep_os_files::Lock;

use super::{NEW_FILE_MODE, UringStorage, c_path};
use crate::base::budget::charge_error;
use crate::shard::ShardCore;

/// An exclusive lock on a file, from
/// [`StorageProvider::lock`](samestep_provider_traits::StorageProvider::lock). It covers all shards of the
/// process. Dropping this value releases the lock. The next holder waits for the writes that any shard
/// started under the lock, so those shards must keep running, or be dropped.
#[derive(Debug)]
pub struct UringLock {
    pub(super) lock: Lock,
    /// Dropped after the lock.
    _slot: FenceSlot,
}

/// Its drop takes an ended fence out of the shard's rings. Other shards do that at their next completion.
#[derive(Debug)]
struct FenceSlot(Weak<ShardCore>);

impl UringStorage {
    pub(super) fn open_and_lock(
        &self,
        path: &Path,
        flags: OFlags,
    ) -> impl Future<Output = io::Result<UringLock>> + use<> {
        let (storage, path) = (self.clone(), c_path(path));
        async move {
            let (path, mode) = (charge_error(path).await?, Mode::from_raw_mode(NEW_FILE_MODE));
            let (core, route) = (&storage.core, storage.find_route(&path).await);
            let changes = core.driver.borrow().changes().clone();
            let lock = storage.on_thread(route, move |root| {
                let open = || rustix::fs::openat(root, &path, flags | OFlags::CLOEXEC, mode);
                Lock::take(changes, || Ok(File::from(open()?)))
            });
            let lock = UringLock { lock: lock.await?, _slot: FenceSlot(Rc::downgrade(core)) };
            if !core.driver.borrow_mut().hold_fences() {
                lock.release();
                return Err(io::Error::other(
                    "the ring has no slot for another lock: raise RLIMIT_NOFILE before the runtime is built, and hold \
                     fewer than 32,000 locks per process",
                ));
            }
            Ok(lock)
        }
    }
}

impl UringLock {
    pub(super) fn release(self) {
        self.lock.release();
    }
}

impl Drop for FenceSlot {
    fn drop(&mut self) {
        if let Some(core) = self.0.upgrade().filter(|core| !core.is_forked()) {
            core.driver.borrow_mut().update_fences();
        }
    }
}
