//! The steps of a restore that read or write a node's Raft log.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use bytes::Bytes;
use openraft::storage::RaftLogStorage;
use openraft::{BasicNode, CommittedLeaderId, LogId, Membership, StoredMembership, Vote};

use super::machine::Progress;
use super::options::Cluster;
use super::protocol::cluster_identity::ClusterIdentity;
use super::protocol::types::encode;
use super::{raft_log, stopped};
use crate::error::Error;
use crate::store::thread::StoreHandle;

mod tail;

pub(crate) use tail::Tail;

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
        let digests = store.call(|store| ClusterIdentity::begin(store).map(|()| store.digests())).await?;
        Ok(encode(&Progress {
            applied: Some(entry),
            membership: StoredMembership::new(Some(entry), members),
            serials: BTreeMap::new(),
            digests: Bytes::from(digests),
        }))
    }
}
