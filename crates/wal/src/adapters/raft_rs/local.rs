//! The store on a log that tasks share, whose futures do not borrow the `RawNode`.

use std::rc::Rc;

use raft::GetEntriesContext;
use raft::eraftpb::{Entry, HardState, Snapshot};
use samestep_provider_traits::StorageProvider;

use super::backend::{RaftRsLog, complete};
use super::durable::{self, Core};
use super::staged::Staged;
use super::{RaftRsStore, Wanted};
use crate::async_wal::LocalWal;

/// One generic block for all shared logs would overlap with the one for blocking logs.
macro_rules! on_shared_log {
    ($parameter:ident: $bound:ident, $log:ty) => {
        /// On a [`LocalWal`], or on a `LocalLog` of `samestep-multilog`, Raft continues while the log syncs. Each
        /// change takes effect in memory at once, so call `RawNode::advance_append_async` after the changes of a `Ready`.
        /// [`Self::flush`] then makes them durable.
        impl<$parameter: $bound> RaftRsStore<$log> {
            /// Creates a store on `wal`. Unlike the blocking store, it keeps the entries that `snapshot` covers.
            /// Loads all later entries into memory, because Raft reads the entries to apply synchronously. The log's
            /// `batch_bytes_max` must be at least 1 MiB.
            pub async fn open(wal: $log, snapshot: Snapshot) -> raft::Result<Self> {
                const { assert!(<$log>::IS_SHARED, "a blocking log needs no `Rc`") };
                let mut core = Core::open(wal, snapshot).await?;
                core.staged = Some(Staged::default());
                Ok(Self::new(core))
            }

            /// Appends `entries`, and replaces any existing entries with the same or a higher index.
            pub fn append(&mut self, entries: &[Entry]) -> raft::Result<()> {
                complete(self.core.append(entries))
            }

            /// Stores the term, the vote and the commit index. After a restart, the commit index may be lower.
            pub fn set_hard_state(&mut self, hard_state: HardState) -> raft::Result<()> {
                complete(self.core.set_hard_state(hard_state))
            }

            /// Replaces all entries with a leader's snapshot, which the application has made durable.
            pub fn install_snapshot(&mut self, snapshot: Snapshot) -> raft::Result<()> {
                complete(self.core.install(snapshot))
            }

            /// Records a local snapshot, which the application has made durable. Prunes the entries that the snapshot
            /// covers, except those from `first_kept` on. A follower that lacks only these retained entries can catch
            /// up without a snapshot.
            pub fn compact(&mut self, snapshot: Snapshot, first_kept: u64) -> raft::Result<()> {
                complete(self.core.compact(snapshot, first_kept))
            }

            /// Returns a future that makes all changes so far durable. Afterwards, call `RawNode::on_persist_ready`,
            /// and send the persisted messages. The future must succeed before the next flush is polled. If it does
            /// not, reopen the log.
            pub fn flush(&mut self) -> impl Future<Output = raft::Result<()>> + use<$parameter> {
                let staged = self.core.staged.replace(Staged::default());
                staged.expect("a store on a shared log must stage its changes").write(self.core.log.clone())
            }

            /// Allows the store to evict the entries up to `index` from memory. Call it after
            /// `RawNode::advance_apply_to(index)`.
            pub fn set_applied(&mut self, index: u64) {
                self.core.memory.release_through(index);
            }

            /// If Raft has requested old entries for a slow follower, returns a future that reads them. Pass its
            /// entries to [`Self::offer`], and then its context to `RawNode::on_entries_fetched`.
            pub fn fetch(
                &mut self,
            ) -> Option<impl Future<Output = raft::Result<(Vec<Entry>, GetEntriesContext)>> + use<$parameter>>
            {
                let wanted = self.wanted.get_mut();
                wanted.retain(|wanted| wanted.low >= self.core.memory.first_index());
                let Wanted { low, high, bytes_max, context } =
                    (!wanted.is_empty()).then(|| wanted.remove(0))?;
                // Raft repeats its request with each proposal.
                wanted.retain(|other| other.low != low);
                // These entries are applied, so they are durable and never change.
                let high = high.min(self.core.memory.first_cached());
                let mut log = self.core.log.clone();
                Some(async move {
                    match durable::read(&mut log, low, high, bytes_max).await {
                        Err(_) if RaftRsLog::indices(&log)?.start.get() > low => Ok((Vec::new(), context)),
                        entries => Ok((entries?, context)),
                    }
                })
            }

            /// Caches the entries that [`Self::fetch`] has read, and evicts the previously offered entries.
            pub fn offer(&mut self, entries: Vec<Entry>) {
                self.fetched.clear();
                self.fetched.extend((!entries.is_empty()).then_some(entries));
            }
        }
    };
}

on_shared_log!(S: StorageProvider, LocalWal<S>);
on_shared_log!(L: RaftRsLog, Rc<L>);
