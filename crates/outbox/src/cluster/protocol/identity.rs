//! A node's identity, and its memory of its peers.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use openraft::{BasicNode, RaftMetrics};
use tokio::sync::watch;

use super::admission::{Rejection, View};
use super::cluster_identity::{ClusterId, ClusterIdentity};
use super::hello::Hello;
use super::types::Members;
use crate::error::Error;
use crate::store::Store;
use crate::store::thread::StoreHandle;

#[derive(Clone)]
pub(crate) struct Identity(Arc<Inner>);

struct Inner {
    id: u64,
    /// The identity of the node's Raft log.
    log: [u8; 16],
    process: u64,
    founders: Arc<Members>,
    store: StoreHandle,
    raft: OnceLock<watch::Receiver<RaftMetrics<u64, BasicNode>>>,
    state: Mutex<State>,
}

/// The identity of the cluster and the logs are copies of the store's, and change only on its thread.
struct State {
    cluster: ClusterIdentity,
    /// The Raft log that each peer had at the first contact.
    logs: BTreeMap<u64, [u8; 16]>,
    /// The address at which each id has last answered this node, and its greeting.
    occupants: BTreeMap<u64, (String, Hello)>,
    /// The first peer that knows this id with another directory.
    objector: Option<u64>,
}

impl Identity {
    /// `has_entries` says that the Raft log has more than the list of founders.
    pub(crate) async fn open(
        (id, log, process): (u64, [u8; 16], u64),
        founders: &Members,
        has_entries: bool,
        store: StoreHandle,
    ) -> Result<Self, Error> {
        let load = move |store: &mut Store| {
            let cluster = ClusterIdentity::of(store, !has_entries && store.indices().end.get() == 1);
            Ok(State { cluster, logs: store.peer_logs(), occupants: BTreeMap::new(), objector: None })
        };
        let state = Mutex::new(store.call(load).await?);
        let founders = Arc::new(if founders.contains_key(&id) { founders.clone() } else { Members::new() });
        Ok(Self(Arc::new(Inner { id, log, process, founders, store, raft: OnceLock::new(), state })))
    }

    /// Takes the members from `raft` from now on.
    pub(crate) fn attach(&self, raft: watch::Receiver<RaftMetrics<u64, BasicNode>>) {
        assert!(self.0.raft.set(raft).is_ok(), "a node must have one Raft");
    }

    pub(crate) fn view(&self) -> View {
        let read = |raft: &watch::Receiver<RaftMetrics<_, _>>| {
            let metrics = raft.borrow();
            (Arc::clone(&metrics.membership_config), metrics.last_log_index)
        };
        let (membership, last_index) = self.0.raft.get().map_or_default(read);
        let cluster = match self.lock().cluster {
            // This node has won the first election.
            ClusterIdentity::Undecided if last_index > Some(0) => ClusterIdentity::Founded,
            cluster => cluster,
        };
        View { id: self.0.id, cluster, membership, founders: Arc::clone(&self.0.founders) }
    }

    pub(crate) fn hello(&self) -> Hello {
        let view = self.view();
        let mut hello = Hello::new(self.0.id, self.0.log, view.cluster);
        hello.process = Some(self.0.process);
        hello.seat = view.seat();
        hello.founders = view.founders_digest();
        hello
    }

    /// Whether `peer` is this process, which checks a new address of its own.
    pub(crate) fn is_own(&self, peer: &Hello) -> bool {
        (peer.id, peer.process) == (self.0.id, Some(self.0.process))
    }

    pub(crate) fn judge(&self, peer: &Hello) -> Result<(), Rejection> {
        let known_log = self.lock().logs.get(&peer.id).copied();
        if self.is_own(peer) { Ok(()) } else { self.view().judge(peer, known_log) }
    }

    /// Notes that `peer` has answered at `address`.
    pub(crate) fn note_occupant(&self, address: &str, peer: &Hello) {
        let occupants = &mut self.lock().occupants;
        if occupants.len() >= OCCUPANTS_MAX {
            occupants.clear();
        }
        occupants.insert(peer.id, (address.into(), peer.clone()));
    }

    /// Whether the process of `caller` was the last to answer under its id, and did so at `address`.
    pub(crate) fn is_occupant(&self, address: &str, caller: &Hello) -> bool {
        let state = self.lock();
        let found = state.occupants.get(&caller.id);
        found.is_some_and(|(at, peer)| {
            at == address && (peer.log, peer.process) == (caller.log, caller.process)
        })
    }

    /// Returns whether it is the first objection.
    pub(crate) fn note_objection(&self, peer: u64) -> bool {
        let objector = &mut self.lock().objector;
        let is_first = objector.is_none();
        objector.get_or_insert(peer);
        is_first
    }

    pub(crate) fn objection(&self) -> Option<Rejection> {
        self.lock().objector.map(Rejection::Objection)
    }

    /// Learns from `peer`, which has answered at `address`. Both nodes have accepted each other.
    pub(crate) async fn meet(&self, address: &str, peer: &Hello) -> Result<(), Error> {
        let view = self.view();
        if self.is_own(peer) || !view.remembers(peer, address) {
            return Ok(());
        }
        self.remember(peer).await?;
        match (view.cluster, peer.cluster()) {
            // An earlier release may have applied the entry with the identity, or this node lacks it.
            (ClusterIdentity::Founded, ClusterIdentity::Named(name)) if view.is_voter(peer.id) => {
                self.adopt_name(name).await
            }
            _ => Ok(()),
        }
    }

    /// If this node is empty, makes it a node of the cluster of `leader`, which is about to send data.
    pub(crate) async fn join(&self, leader: &Hello) -> Result<(), Error> {
        if self.view().cluster != ClusterIdentity::Undecided {
            return Ok(());
        }
        let cluster =
            Some(leader.cluster()).filter(|it| it.has_identity()).unwrap_or(ClusterIdentity::Founded);
        if self.change(cluster, |old| old == ClusterIdentity::Undecided).await? {
            self.remember(leader).await?;
        }
        Ok(())
    }

    /// Stores the identity of this node's cluster, unless it has one.
    pub(crate) async fn adopt_name(&self, name: ClusterId) -> Result<(), Error> {
        if !self.lock().cluster.has_identity() {
            self.change(ClusterIdentity::Named(name), |old| !old.has_identity()).await?;
        }
        Ok(())
    }

    /// Changes the identity of the cluster durably if the present one `is_replaced`, and returns that.
    async fn change(
        &self,
        new: ClusterIdentity,
        is_replaced: fn(ClusterIdentity) -> bool,
    ) -> Result<bool, Error> {
        let this = self.clone();
        let change = move |store: &mut Store| {
            let old = this.lock().cluster;
            if is_replaced(old) {
                assert!(!old.has_identity(), "a node must keep the identity of its cluster");
                new.save(store)?;
                this.lock().cluster = new;
            }
            Ok(is_replaced(old))
        };
        self.0.store.call(change).await
    }

    async fn remember(&self, &Hello { id, log, .. }: &Hello) -> Result<(), Error> {
        if self.lock().logs.contains_key(&id) {
            return Ok(());
        }
        let this = self.clone();
        let remember = move |store: &mut Store| {
            store.remember_peer(id, log)?;
            this.lock().logs = store.peer_logs();
            Ok(())
        };
        self.0.store.call(remember).await
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A forgotten occupant only costs a connection.
const OCCUPANTS_MAX: usize = 128;
