//! One log as the store of a Raft group. The stores themselves are those of `samestep-wal`.

use crate::blocking::MultiLog;

#[cfg(feature = "openraft")]
mod openraft;
#[cfg(feature = "raft-rs")]
mod raft_rs;

#[cfg(feature = "raft-rs")]
pub use raft_rs::LocalLog;

/// One log of a [`MultiLog`], for a Raft store. Nothing else may change the log while the store exists.
///
/// `RaftRsStore::<Log>` has the methods of the store on a `Wal`. Its changes wait in the queue of the `MultiLog`, so the
/// changes of all stores share the next sync. Each store must still call `sync`. After an error, the store writes nothing
/// more: open a new one.
#[derive(Debug)]
pub struct Log {
    logs: MultiLog,
    id: u64,
    /// All batches of a store of raft-rs share it, so none can follow one that has failed.
    #[cfg(feature = "raft-rs")]
    reply: crate::state::Reply,
}

impl MultiLog {
    /// Returns the log `id` for a Raft store. The log must exist when the store is opened.
    pub fn log(&self, id: u64) -> Log {
        Log {
            logs: self.clone(),
            id,
            #[cfg(feature = "raft-rs")]
            reply: crate::state::Reply::default(),
        }
    }
}

impl Clone for Log {
    fn clone(&self) -> Self {
        self.logs.log(self.id)
    }
}
