//! Keeps a restored cluster apart from the one that it replaces.
//!
//! The two may have the same secret, ids and addresses, but their logs differ. So no node takes part in both.

use serde::{Deserialize, Serialize};

use super::types::{decode, encode};
use crate::error::Error;
use crate::store::{self, Store};

/// The cluster to which a node's directory belongs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Lineage {
    /// A cluster that founders have started. The first release knows no other.
    #[default]
    Founded,
    /// The node has no entry yet, so it can join any cluster.
    Undecided,
    /// The cluster that one restore has started.
    Restored([u8; 16]),
}

impl Lineage {
    /// `is_empty` says that the node has no entry.
    pub(crate) fn of(store: &Store, is_empty: bool) -> Self {
        let stored = store.node_state(LINEAGE_SLOT).and_then(|bytes| decode(&bytes).ok());
        stored.unwrap_or(if is_empty { Self::Undecided } else { Self::Founded })
    }

    /// Makes `store` the first one of a new lineage.
    pub(crate) fn begin(store: &Store) -> Result<(), Error> {
        Self::Restored(*store::random()?.as_bytes()).save(store)
    }

    /// Whether the node of `store`, which has this lineage, may talk to `peer`. An undecided node joins a restored one.
    pub(crate) fn meet(self, peer: Self, store: &Store) -> Result<bool, Error> {
        match (self, peer) {
            (Self::Undecided, Self::Restored(_)) => peer.save(store).map(|()| true),
            (Self::Undecided, _) | (_, Self::Undecided) => Ok(true),
            _ => Ok(self == peer),
        }
    }

    fn save(self, store: &Store) -> Result<(), Error> {
        store.set_node_state(LINEAGE_SLOT, encode(&self))
    }
}

const LINEAGE_SLOT: u16 = 5;
