//! The log store of raft-rs, on each kind of log.

use std::cell::RefCell;
use std::rc::Rc;

use raft::eraftpb::{Entry, HardState, Snapshot};
use raft::{GetEntriesContext, RaftState, Storage, StorageError};
use samestep_provider_traits::StorageProvider;
use samestep_replay_traits::Index;

use crate::async_wal::{AsyncWal, LocalWal};
use crate::blocking::Wal;

pub(crate) mod backend;
mod durable;
mod invariants;
mod local;
mod memory;
mod staged;

use self::backend::{BlockingLog, RaftRsLog, complete};
use self::durable::Core;

/// A log store for raft-rs 0.7. Requires the feature `raft-rs`.
///
/// `L` is a [`Wal`], or an [`AsyncWal`], which provides the same methods as async functions. With a
/// [`LocalWal`], Raft continues while the log syncs: see [`Self::flush`]. The crate `samestep-replica` builds
/// a complete node on that variant.
///
/// Open a `Wal` or an `AsyncWal` with [`CommitPolicy::NoSync`](crate::CommitPolicy::NoSync). For each
/// `Ready`, store its snapshot, its entries and its hard state, in this order, and then call `sync` once. If
/// the log returns an error, reopen it.
///
/// The application stores its snapshots, and passes the newest to `open`. The snapshot's metadata contains
/// the membership. Before the first snapshot exists, pass a snapshot at index 0 with the initial voters. A
/// member that was added after the newest snapshot needs a newer snapshot: check [`Self::wants_snapshot`]
/// after each `Ready`.
///
/// Each call checks its argument against the log and the hard state before it changes anything. It fails
/// instead of removing a committed entry, leaving a gap, or reverting a term, a vote or a commit. The store
/// then stays usable.
///
/// The store keeps the newest snapshot, the first index of each term and the newest 1 MiB of entries in
/// memory. On an async log, it also keeps all unapplied entries. Each record contains an entry's data, with
/// the term in `aux`. State slot 1 stores the hard state.
///
/// ```
/// use raft::{Config, RawNode, eraftpb::Snapshot};
/// use samestep_wal::{CommitPolicy, LogId, Options, RaftRsStore, Wal};
///
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let directory = tempfile::tempdir()?;
/// # let (dir, logger) = (directory.path().join("log"), slog::Logger::root(slog::Discard, slog::o!()));
/// let options = Options::default().new_log_id(LogId::random()?).commit(CommitPolicy::NoSync);
/// let mut snapshot = Snapshot::default();
/// snapshot.mut_metadata().mut_conf_state().voters = vec![1];
/// let store = RaftRsStore::<Wal>::open(Wal::open(dir, options)?.0, snapshot)?;
///
/// let mut node = RawNode::new(&Config::new(1), store, &logger)?;
/// node.campaign()?;
/// node.propose(Vec::new(), b"set a 1".to_vec())?;
/// let ready = node.ready();
/// let store = node.mut_store();
/// if !ready.snapshot().is_empty() {
///     store.install_snapshot(ready.snapshot().clone())?; // after the application has made it durable
/// }
/// store.append(ready.entries())?;
/// if let Some(hard_state) = ready.hs() {
///     store.set_hard_state(hard_state.clone())?;
/// }
/// store.sync()?;
/// assert_eq!(node.advance(ready).committed_entries()[1].data, b"set a 1".as_slice());
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct RaftRsStore<L = Wal> {
    core: Core<L>,
    /// The ranges that Raft asked for and that are not in memory.
    wanted: RefCell<Vec<Wanted>>,
    /// The entries of those ranges, after `fetch`.
    fetched: Vec<Vec<Entry>>,
}

#[derive(Debug)]
struct Wanted {
    low: u64,
    high: u64,
    bytes_max: Option<u64>,
    context: GetEntriesContext,
}

/// On a [`Wal`], or on a `Log` of `samestep-multilog`.
impl<L: BlockingLog> RaftRsStore<L> {
    /// Creates a store on `wal`, and removes the entries that `snapshot` covers or replaces. Fails if entries
    /// after the snapshot are pruned, or if the snapshot contradicts a committed entry.
    pub fn open(wal: L, snapshot: Snapshot) -> raft::Result<Self> {
        complete(Core::open(wal, snapshot)).map(Self::new)
    }

    /// Appends `entries`, and replaces any existing entries with the same or a higher index.
    pub fn append(&mut self, entries: &[Entry]) -> raft::Result<()> {
        complete(self.core.append(entries))
    }

    /// Stores the term, the vote and the commit index.
    pub fn set_hard_state(&mut self, hard_state: HardState) -> raft::Result<()> {
        complete(self.core.set_hard_state(hard_state))
    }

    /// Makes all changes durable.
    pub fn sync(&mut self) -> raft::Result<()> {
        complete(self.core.sync())
    }

    /// Replaces all entries with a leader's snapshot, which the application has made durable.
    pub fn install_snapshot(&mut self, snapshot: Snapshot) -> raft::Result<()> {
        complete(self.core.install(snapshot))
    }

    /// Prunes the entries that a local snapshot covers. The application must have made the snapshot durable.
    pub fn compact(&mut self, snapshot: Snapshot) -> raft::Result<()> {
        complete(self.core.compact(snapshot, u64::MAX))
    }
}

impl<S: StorageProvider> RaftRsStore<AsyncWal<S>> {
    /// Creates a store on `wal`, like the blocking store's `open`. Loads all entries after `snapshot` into
    /// memory, because Raft reads the entries to apply synchronously.
    pub async fn open(wal: AsyncWal<S>, snapshot: Snapshot) -> raft::Result<Self> {
        wal.spend_budget().await;
        Core::open(wal, snapshot).await.map(Self::new)
    }

    /// Appends `entries`, and replaces any existing entries with the same or a higher index.
    pub async fn append(&mut self, entries: &[Entry]) -> raft::Result<()> {
        self.core.log.spend_budget().await;
        self.core.append(entries).await
    }

    /// Stores the term, the vote and the commit index.
    pub async fn set_hard_state(&mut self, hard_state: HardState) -> raft::Result<()> {
        self.core.set_hard_state(hard_state).await
    }

    /// Makes all changes durable.
    pub async fn sync(&mut self) -> raft::Result<()> {
        self.core.sync().await
    }

    /// Replaces all entries with a leader's snapshot, which the application has made durable.
    pub async fn install_snapshot(&mut self, snapshot: Snapshot) -> raft::Result<()> {
        self.core.log.spend_budget().await;
        self.core.install(snapshot).await
    }

    /// Prunes the entries that a local snapshot covers. The application must have made the snapshot durable.
    pub async fn compact(&mut self, snapshot: Snapshot) -> raft::Result<()> {
        self.core.log.spend_budget().await;
        self.core.compact(snapshot, u64::MAX).await
    }

    /// Allows the store to evict the entries up to `index` from memory. Call it after
    /// `RawNode::advance_apply_to(index)`.
    pub fn set_applied(&mut self, index: u64) {
        self.core.memory.release_through(index);
    }

    /// Reads the old entries that Raft wants to send to slow followers. Call it before each `RawNode::ready`, and pass
    /// each returned context to `RawNode::on_entries_fetched`.
    pub async fn fetch(&mut self) -> raft::Result<Vec<GetEntriesContext>> {
        self.core.log.spend_budget().await;
        self.fetched.clear();
        let mut contexts = Vec::new();
        for Wanted { low, high, bytes_max, context } in self.wanted.take() {
            // The log may have changed since the request.
            if self.core.memory.check_range(low, high).is_ok()
                && !self.fetched.iter().any(|all| all[0].index == low)
            {
                self.fetched.push(durable::read(&mut self.core.log, low, high, bytes_max).await?);
            }
            contexts.push(context);
        }
        Ok(contexts)
    }
}

impl<L> RaftRsStore<L> {
    /// Whether a follower needs a newer snapshot than the store's, for example one whose membership includes
    /// that follower.
    ///
    /// If so, make a snapshot at the applied index, with the membership at that index, and pass it to `compact`. Until
    /// then, the store offers that follower no snapshot, and Raft asks again.
    pub fn wants_snapshot(&self) -> bool {
        self.core.memory.wants_snapshot.get()
    }

    /// Returns the underlying log, for example to read its metrics. Do not change its entries or its state
    /// slot 1.
    pub fn log(&self) -> &L {
        &self.core.log
    }

    /// Returns the log, so that you can close it. A `RawNode` keeps its store in `raft.r.raft_log.store`.
    pub fn into_log(self) -> L {
        self.core.log
    }

    /// The entries for [`Storage::entries`] on a log that cannot block.
    fn entries_without_io(
        &self,
        low: u64,
        high: u64,
        bytes_max: Option<u64>,
        context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if let Some(entries) = self.core.memory.entries(low, high, bytes_max)? {
            return Ok(entries);
        }
        if !context.can_async() {
            return Err(StorageError::Unavailable.into());
        }
        // The first entry is applied, so it never changes. Later ones may have been replaced.
        if let Some(entries) = self.fetched.iter().find(|entries| entries[0].index == low) {
            let is_current =
                |entry: &&Entry| entry.index < high && self.core.memory.term(entry.index) == Ok(entry.term);
            return Ok(memory::limited(entries.iter().take_while(is_current), bytes_max));
        }
        self.wanted.borrow_mut().push(Wanted { low, high, bytes_max, context });
        Err(StorageError::LogTemporarilyUnavailable.into())
    }

    fn new(core: Core<L>) -> Self {
        Self { core, wanted: RefCell::default(), fetched: Vec::new() }
    }
}

/// The methods of [`Storage`] that need no disk.
macro_rules! from_memory {
    () => {
        fn initial_state(&self) -> raft::Result<RaftState> {
            Ok(self.core.memory.initial_state())
        }

        fn term(&self, index: u64) -> raft::Result<u64> {
            self.core.memory.term(index)
        }

        fn first_index(&self) -> raft::Result<u64> {
            Ok(self.core.memory.first_index())
        }

        fn last_index(&self) -> raft::Result<u64> {
            Ok(self.core.memory.last_index)
        }

        fn snapshot(&self, index_min: u64, to: u64) -> raft::Result<Snapshot> {
            self.core.memory.snapshot(index_min, to)
        }
    };
}

impl<L: BlockingLog> Storage for RaftRsStore<L> {
    from_memory!();

    fn entries(
        &self,
        low: u64,
        high: u64,
        bytes_max: impl Into<Option<u64>>,
        _: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        let bytes_max = bytes_max.into();
        if let Some(entries) = self.core.memory.entries(low, high, bytes_max)? {
            return Ok(entries);
        }
        let records = self.core.log.entries(Index::new(low)..Index::new(high), bytes_max.unwrap_or(u64::MAX));
        durable::decode(complete(records)?, bytes_max)
    }
}

/// Implements [`Storage`] for a log that cannot block.
macro_rules! without_io {
    ($parameter:ident: $bound:ident, $log:ty) => {
        impl<$parameter: $bound> Storage for RaftRsStore<$log> {
            from_memory!();

            fn entries(
                &self,
                low: u64,
                high: u64,
                bytes_max: impl Into<Option<u64>>,
                context: GetEntriesContext,
            ) -> raft::Result<Vec<Entry>> {
                self.entries_without_io(low, high, bytes_max.into(), context)
            }
        }
    };
}

without_io!(S: StorageProvider, AsyncWal<S>);
without_io!(S: StorageProvider, LocalWal<S>);
without_io!(L: RaftRsLog, Rc<L>);
