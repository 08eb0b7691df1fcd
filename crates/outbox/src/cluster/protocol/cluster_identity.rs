//! The cluster to which a node belongs.
//!
//! Two clusters may have the same secret, ids and addresses, but their logs differ. So no node takes part in both.

use serde::{Deserialize, Serialize};

use super::types::{decode, encode};
use crate::error::Error;
use crate::store::{self, Store};

/// The random identity of a cluster.
pub(crate) type ClusterId = [u8; 16];

/// A node's knowledge of its cluster. It only grows: from `Undecided` to any other, and from `Founded` to `Named`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ClusterIdentity {
    /// A cluster that founders have started, and whose identity this node has not learned yet.
    #[default]
    Founded,
    /// The node has no data, so it can join any cluster.
    Undecided,
    /// The cluster that one restore has started.
    Restored(ClusterId),
    /// A cluster that founders have started. Earlier releases take it for `Founded`.
    Named(ClusterId),
}

/// The relation between the clusters of two nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IdentityMatch {
    Same,
    Foreign,
    /// One of the nodes has no data.
    Open,
    /// Both have data, and one does not know the identity of its cluster.
    Unproven,
}

impl ClusterIdentity {
    /// `is_empty` says that the node has no data.
    pub(crate) fn of(store: &Store, is_empty: bool) -> Self {
        let stored = store.node_state(IDENTITY_SLOT).and_then(|bytes| decode(&bytes).ok());
        stored.unwrap_or(if is_empty { Self::Undecided } else { Self::Founded })
    }

    /// Makes `store` the first one of a new cluster.
    pub(crate) fn begin(store: &Store) -> Result<(), Error> {
        Self::Restored(*store::random()?.as_bytes()).save(store)
    }

    /// Stores the identity. Without one, the value follows from the node's data.
    pub(crate) fn save(self, store: &Store) -> Result<(), Error> {
        if self.has_identity() { store.set_node_state(IDENTITY_SLOT, encode(&self)) } else { Ok(()) }
    }

    pub(crate) fn has_identity(self) -> bool {
        matches!(self, Self::Restored(_) | Self::Named(_))
    }

    pub(crate) fn compare(self, peer: Self) -> IdentityMatch {
        match (self, peer) {
            (Self::Undecided, _) | (_, Self::Undecided) => IdentityMatch::Open,
            (Self::Founded, Self::Founded | Self::Named(_)) | (Self::Named(_), Self::Founded) => {
                IdentityMatch::Unproven
            }
            _ if self == peer => IdentityMatch::Same,
            _ => IdentityMatch::Foreign,
        }
    }
}

const IDENTITY_SLOT: u16 = 5;
