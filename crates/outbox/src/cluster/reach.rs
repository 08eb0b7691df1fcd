//! Probes of the other members, and the outcome of the latest one of each.
//!
//! Each node makes its own connections, so a node may reach peers that can no longer reach it. Raft alone would let it
//! lead, and then the others could not pass their calls to it.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use openraft::raft::VoteResponse;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::protocol::authenticator::Authenticator;
use super::protocol::link::Link;
use super::{CONTACT_TIMEOUT, Members};

/// Keeps a connection to each other member, and records the outcomes in a [`Reach`].
pub(super) struct Prober {
    authenticator: Authenticator,
    reach: Reach,
    links: BTreeMap<(u64, String), Link>,
}

#[derive(Clone)]
pub(super) struct Reach(Arc<Mutex<State>>);

struct State {
    peers: BTreeMap<u64, Probe>,
    /// The last time at which the cluster was known to have a leader, or else the start of this node.
    led: Instant,
    /// The founder for which a new cluster waits, with the cause.
    missing_founder: Option<String>,
}

enum Probe {
    Answered { is_leader: bool },
    Failed { since: Instant, cause: String, is_logged: bool },
}

impl Prober {
    pub(super) fn new(authenticator: Authenticator, reach: Reach) -> Self {
        Self { authenticator, reach, links: BTreeMap::new() }
    }

    /// Probes `members` at once, and forgets all others. Returns the answers that arrive within [`PROBE_INTERVAL`].
    pub(super) async fn probe(&mut self, members: Members) -> BTreeMap<u64, VoteResponse<u64>> {
        self.links.retain(|(id, address), _| members.get(id) == Some(address));
        self.reach.lock().peers.retain(|id, _| members.contains_key(id));
        let mut probes = JoinSet::new();
        for (id, address) in members {
            let connect = || Link::new(self.authenticator.clone(), id, address.clone());
            let link = self.links.entry((id, address.clone())).or_insert_with(connect).clone();
            let reach = self.reach.clone();
            probes.spawn(async move {
                let late = |_| Err(io::Error::other(format!("no answer in {PROBE_INTERVAL:?}")));
                let outcome = timeout(PROBE_INTERVAL, link.probe()).await.unwrap_or_else(late);
                reach.note_probe(id, &address, &outcome);
                Some((id, outcome.ok()?))
            });
        }
        let mut answers = BTreeMap::new();
        // `join_all` would panic when the runtime shuts down.
        while let Some(answer) = probes.join_next().await {
            answers.extend(answer.ok().flatten());
        }
        answers
    }
}

impl Reach {
    pub(super) fn new() -> Self {
        Self(Arc::new(Mutex::new(State {
            peers: BTreeMap::new(),
            led: Instant::now(),
            missing_founder: None,
        })))
    }

    pub(super) fn note_probe(&self, id: u64, address: &str, outcome: &io::Result<VoteResponse<u64>>) {
        let peers = &mut self.lock().peers;
        let (since, was_logged) = match peers.get(&id) {
            Some(Probe::Failed { since, is_logged, .. }) => (*since, *is_logged),
            _ => (Instant::now(), false),
        };
        let probe = match outcome {
            Ok(VoteResponse { vote, .. }) => {
                if was_logged {
                    tracing::info!(peer = id, "a peer answers again");
                }
                Probe::Answered { is_leader: vote.committed && vote.leader_id.node_id == id }
            }
            Err(error) => {
                let is_logged = since.elapsed() >= CONTACT_TIMEOUT;
                if is_logged && !was_logged {
                    tracing::warn!(peer = id, ?address, error = error.to_string(), "cannot reach a peer");
                }
                Probe::Failed { since, cause: error.to_string(), is_logged }
            }
        };
        peers.insert(id, probe);
    }

    pub(super) fn note_leader(&self) {
        self.lock().led = Instant::now();
    }

    pub(super) fn set_missing_founder(&self, failure: Option<String>) {
        self.lock().missing_founder = failure;
    }

    pub(super) fn missing_founder(&self) -> Option<String> {
        self.lock().missing_founder.clone()
    }

    /// Whether to consider a vote for `candidate`. If this node cannot reach it, the others get a head start. Later it
    /// may win, because it may be the only node with the whole log.
    pub(super) fn admits(&self, candidate: u64) -> bool {
        let state = self.lock();
        !matches!(state.peers.get(&candidate), Some(Probe::Failed { .. })) || state.led.elapsed() > HEAD_START
    }

    /// The reason for which peer `id` has answered no probe for at least `time`.
    pub(super) fn failure(&self, id: u64, time: Duration) -> Option<String> {
        match self.lock().peers.get(&id)? {
            Probe::Failed { since, cause, .. } if since.elapsed() >= time => Some(cause.clone()),
            _ => None,
        }
    }

    /// A peer that has answered as the leader. It may have lost its majority.
    pub(super) fn leader(&self) -> Option<u64> {
        let is_leader = |probe: &Probe| matches!(probe, Probe::Answered { is_leader: true });
        self.lock().peers.iter().find_map(|(id, probe)| is_leader(probe).then_some(*id))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The text for an operator about a node that does not answer.
pub(super) fn describe_failure(id: u64, address: &str, cause: &str) -> String {
    format!("node {id} at {}: {}", address.escape_debug(), cause.escape_debug())
}

pub(super) const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// Enough for several elections.
const HEAD_START: Duration = Duration::from_secs(5);
