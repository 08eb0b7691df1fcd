//! The steps of a restore that read or write a node's Raft log.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use bytes::Bytes;
use openraft::storage::RaftLogStorage;
use openraft::{
    BasicNode, CommittedLeaderId, EntryPayload, LogId, LogIdOptionExt, Membership, RaftLogReader,
    StoredMembership, Vote,
};
use samestep_wal::OpenraftStore;

use super::machine::Progress;
use super::options::Cluster;
use super::protocol::lineage::Lineage;
use super::protocol::types::{Proposal, Types, encode};
use super::{raft_log, stopped};
use crate::error::Error;
use crate::store::thread::StoreHandle;

/// The entries of a stopped node after its snapshot.
pub(crate) struct Tail {
    log: OpenraftStore<Types>,
    progress: Progress,
    end: u64,
}

impl Tail {
    /// `store` is the node's, and `metadata` are those of its snapshot. Gives `store` its digests.
    pub(crate) async fn open(
        directory: &Path,
        segment_bytes: u64,
        store: &StoreHandle,
        metadata: &[u8],
    ) -> Result<Self, Error> {
        let progress = Progress::decode(directory, metadata)?;
        let digests = progress.digests.clone();
        let identity =
            store.call(move |store| store.set_digests(&digests).map(|()| store.identity())).await?;
        let (id, _) = identity.ok_or_else(|| Error::corrupt(directory, "it has never run as a node"))?;
        let (mut log, _) = raft_log::open(directory, segment_bytes, id, store).await?;
        // After a crash, the log may end with entries that an installed snapshot has replaced.
        let last = raft_log::check(&mut log, directory, progress.applied).await?;
        let end = last.max(progress.applied).next_index();
        Ok(Self { log, progress, end })
    }

    /// Applies all entries to `target`, which has the state of the snapshot. A node does not know which of its last
    /// entries were confirmed, and the callers of the others do not know their outcome.
    pub(crate) async fn apply(mut self, target: &StoreHandle) -> Result<(), Error> {
        let mut next = self.progress.applied.next_index();
        while next < self.end {
            let entries = self.log.limited_get_log_entries(next, self.end).await.map_err(stopped)?;
            assert!(
                entries.first().is_some_and(|entry| entry.log_id.index == next),
                "the log must have no gap"
            );
            next += entries.len() as u64;
            for entry in entries {
                if let EntryPayload::Normal(Proposal { node, serial, issuer, commands, .. }) = entry.payload
                    && self.progress.advance(node, serial)
                {
                    target.call(move |store| store.execute(commands.iter(), issuer)).await?;
                }
            }
        }
        self.log.wal().clone().close().await.map_err(Error::log)
    }
}

/// The only member of a restored cluster.
pub(crate) struct Founder {
    id: u64,
    address: String,
}

impl Founder {
    /// `directory` is for the error.
    pub(crate) fn of(Cluster { id, mut founders, .. }: Cluster, directory: &Path) -> Result<Self, Error> {
        let address = founders.remove(&id).filter(|_| founders.is_empty()).ok_or_else(|| {
            let problem = format!(
                "a restored cluster starts with one node; make node {id} the only founder, and add empty nodes later"
            );
            Error::Unusable { path: directory.into(), problem }
        })?;
        Ok(Self { id, address })
    }

    /// Gives `store` a Raft log whose only entry is purged, so that each later member gets a snapshot. Returns the
    /// metadata of that snapshot.
    pub(crate) async fn create_log(
        self,
        directory: &Path,
        segment_bytes: u64,
        store: &StoreHandle,
    ) -> Result<Vec<u8>, Error> {
        let Self { id, address } = self;
        let entry = LogId::new(CommittedLeaderId::new(1, id), 1);
        let (mut log, _) = raft_log::open(directory, segment_bytes, id, store).await?;
        log.save_vote(&Vote::new(1, id)).await.map_err(stopped)?;
        log.purge(entry).await.map_err(stopped)?;
        log.wal().clone().close().await.map_err(Error::log)?;
        let members =
            Membership::new(vec![BTreeSet::from([id])], BTreeMap::from([(id, BasicNode::new(address))]));
        let digests = store.call(|store| Lineage::begin(store).map(|()| store.digests())).await?;
        Ok(encode(&Progress {
            applied: Some(entry),
            membership: StoredMembership::new(Some(entry), members),
            serials: BTreeMap::new(),
            digests: Bytes::from(digests),
        }))
    }
}
