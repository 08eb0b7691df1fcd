//! Keeps a node that may have forgotten votes or entries out of elections.
//!
//! Raft relies on each voter's memory. An empty or copied directory may lack an entry that this node has acknowledged,
//! and its vote could elect a leader without that entry. But the leader that got the acknowledgement has the entry. So
//! such a node learns a *floor* from the others, and supports no candidate whose log ends below it.

use std::collections::BTreeMap;
use std::sync::Arc;

use openraft::raft::{VoteRequest, VoteResponse};
use openraft::{LogId, Vote};
use serde::{Deserialize, Serialize};
use tokio::sync::{RwLock, watch};
use tokio::time::{Instant, sleep_until};

use super::Members;
use super::protocol::types::{Raft, decode, encode};
use super::reach::{PROBE_INTERVAL, Prober};
use crate::error::Error;
use crate::store::Store;
use crate::store::thread::StoreHandle;

/// The right of a node to vote, which depends on its knowledge of its own past.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Eligibility {
    /// The directory was empty. The node follows a leader, but votes only in the first election of a cluster.
    New,
    /// The directory may be an older state. The node takes no part until all other voters have answered.
    Unchecked,
    /// The node has acknowledged no committed entry above `floor`, or above the end of its own log.
    Checked { floor: Option<LogId<u64>> },
}

/// The eligibility of this node.
#[derive(Clone)]
pub(super) struct Guard {
    eligibility: watch::Sender<Eligibility>,
    store: StoreHandle,
    founders: Arc<Members>,
}

impl Guard {
    /// `last` is the end of the Raft log.
    pub(super) async fn open(
        store: StoreHandle,
        last: Option<LogId<u64>>,
        founders: Members,
    ) -> Result<Self, Error> {
        let load = move |store: &mut Store| {
            let stored = store
                .node_state(ELIGIBILITY_SLOT)
                .map(|bytes| decode(&bytes).unwrap_or(Eligibility::Unchecked));
            let eligibility = match (store.is_copy()?, stored) {
                (Some(true), _) if last.is_some() => Eligibility::Unchecked,
                (Some(true), _) => Eligibility::New,
                (Some(false), Some(eligibility)) if eligibility != Eligibility::New => eligibility,
                (_, None | Some(Eligibility::New)) if is_founding(last) => Eligibility::New,
                // The first release wrote the directory, or an operator has vouched for it.
                _ => Eligibility::Checked { floor: None },
            };
            store.set_node_state(ELIGIBILITY_SLOT, encode(&eligibility))?;
            store.renew_anchor().map(|()| eligibility)
        };
        Ok(Self {
            eligibility: watch::Sender::new(store.call(load).await?),
            store,
            founders: founders.into(),
        })
    }

    pub(super) fn eligibility(&self) -> Eligibility {
        *self.eligibility.borrow()
    }

    /// Changes the eligibility durably, if it is still `old`.
    pub(super) async fn change(&self, old: Eligibility, new: Eligibility) -> Result<(), Error> {
        let eligibility = self.eligibility.clone();
        let change = move |store: &mut Store| {
            if *eligibility.borrow() == old {
                store.set_node_state(ELIGIBILITY_SLOT, encode(&new))?;
                eligibility.send_replace(new);
            }
            Ok(())
        };
        self.store.call(change).await
    }

    /// Whether this node may support a candidate whose log ends at `last`. That includes itself.
    pub(super) fn supports(&self, last: Option<LogId<u64>>) -> bool {
        match self.eligibility() {
            Eligibility::New => is_founding(last),
            Eligibility::Unchecked => false,
            Eligibility::Checked { floor } => last >= floor,
        }
    }

    /// Keeps probing all other members, so that each knows the others' directories and stops an emptied node at once.
    /// The voters' answers give the floor. `voters_seen` gets their addresses. The node starts no election during a
    /// `handover`.
    pub(super) async fn watch(
        self,
        raft: Raft,
        mut prober: Prober,
        handover: Arc<RwLock<()>>,
        voters_seen: watch::Sender<Members>,
    ) {
        let mut answers = BTreeMap::new();
        for round in 1_u64..=u64::MAX {
            let deadline = Instant::now() + PROBE_INTERVAL;
            // Until Raft has loaded the members, `peers` is empty although other voters exist.
            let has_members = raft.metrics().borrow().membership_config.log_id().is_some();
            let (others, peers) = self.others(&raft);
            voters_seen.send_replace(peers.clone());
            answers.extend(prober.probe(others).await);
            answers.retain(|id, _| peers.contains_key(id));

            let (eligibility, last) = (self.eligibility(), raft.data_metrics().borrow().last_log);
            let silent: Vec<_> = peers.keys().filter(|id| !answers.contains_key(id)).collect();
            match eligibility {
                Eligibility::Checked { .. } => {}
                // This node was elected as a founder. A failed write is repeated in the next round.
                Eligibility::New if !is_founding(last) => {
                    drop(self.change(eligibility, Eligibility::Checked { floor: None }).await);
                }
                Eligibility::New if peers.is_empty() => {}
                _ if silent.is_empty() && (has_members || eligibility == Eligibility::New) => {
                    self.check(eligibility, &raft, &answers).await;
                }
                Eligibility::Unchecked if round % 20 == 2 => {
                    tracing::warn!(
                        ?silent,
                        "the directory may be an older copy, so the node waits for all other voters"
                    );
                }
                _ => {}
            }
            raft.runtime_config().elect(self.supports(last) && handover.try_read().is_ok());
            sleep_until(deadline).await;
        }
    }

    /// The other members, and the voters among them.
    fn others(&self, raft: &Raft) -> (Members, Members) {
        let metrics = raft.metrics().borrow().clone();
        let own = metrics.id;
        let stored = metrics.membership_config;
        let mut others: Members = stored.nodes().map(|(id, node)| (*id, node.addr.clone())).collect();
        let mut voters = others.clone();
        voters.retain(|id, _| stored.voter_ids().any(|voter| voter == *id));
        // A founder that has voted can no longer write the first entry. If the first leader crashes before it sends
        // that entry, the next election needs this node.
        if others.is_empty() && metrics.vote != Vote::default() && self.founders.contains_key(&own) {
            others.clone_from(&self.founders);
            voters.clone_from(&self.founders);
        }
        others.remove(&own);
        voters.remove(&own);
        (others, voters)
    }

    /// Adopts the highest vote among `answers`, which this node may have granted, and then their floor.
    async fn check(&self, eligibility: Eligibility, raft: &Raft, answers: &BTreeMap<u64, VoteResponse<u64>>) {
        let floor = answers.values().filter_map(|answer| answer.last_log_id).max();
        let leader_id = answers.values().map(|answer| answer.vote.leader_id).max().unwrap_or_default();
        let last_log_id = raft.data_metrics().borrow().last_log;
        let request = VoteRequest { vote: Vote { leader_id, committed: false }, last_log_id };
        if raft.vote(request).await.is_ok_and(|own| own.vote.leader_id >= leader_id) {
            let _repeated_in_the_next_round = self.change(eligibility, Eligibility::Checked { floor }).await;
        }
    }
}

/// Whether a log that ends at `last` has at most the list of founders.
pub(super) fn is_founding(last: Option<LogId<u64>>) -> bool {
    last.is_none_or(|last| last.index == 0)
}

const ELIGIBILITY_SLOT: u16 = 4;
