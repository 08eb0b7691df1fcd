//! Locks, permits, signals and channels for tasks of one shard, without atomic operations.
//!
//! These are the items of [`samestep_local_sync`], which work on any single-threaded executor. They cannot be shared
//! between threads. Between shards, use [`shard_channel`](crate::shard_channel), [`submit_to`](crate::Shard::submit_to)
//! or [`Mesh`](crate::Mesh).

pub use samestep_local_sync::{
    AcquireError, Barrier, BroadcastReceiver, BroadcastSender, CancelToken, Gate, GateClosed, LocalReceiver,
    LocalSender, Mutex, MutexGuard, Notify, OnceCell, Pass, Permit, ReadGuard, RecvError, RwLock, Semaphore,
    SenderGone, TryAcquireError, TrySendError, WatchReceiver, WatchSender, WriteGuard, broadcast, channel,
    unbounded_channel, watch,
};
