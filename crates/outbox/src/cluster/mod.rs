//! A node of a replicated outbox. openraft orders the commands, and each node applies them to its own store.

use std::fmt;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use openraft::{Config, LogIdOptionExt, LogIndexOptionExt, SnapshotPolicy};
use samestep_wal::SendWal;
use tokio::net::TcpListener;
use tokio::runtime;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::command::{Issuer, Request};
use crate::error::Error;
use crate::metrics::{FollowerMetrics, MemberMetrics, Metrics};
use crate::store::Store;
use crate::store::thread::StoreThread;

mod append;
mod catch_up;
mod corruption;
mod eligibility;
mod followers;
mod forwarder;
mod machine;
mod network;
mod operations;
pub(crate) mod options;
mod proposer;
mod protocol;
mod raft_log;
mod reach;
pub(crate) mod restore;
mod server;

pub(crate) use corruption::Replicas;
use eligibility::{Guard, is_founding};
use followers::Followers;
use forwarder::Forwarder;
use machine::{Image, Machine, Progress};
use network::{HEARTBEAT_INTERVAL, Network};
use options::Cluster;
use proposer::Proposer;
use protocol::authenticator::{Authenticator, CALLBACKS_MAX};
use protocol::history::History;
use protocol::identity::Identity;
pub(crate) use protocol::types::Members;
use protocol::types::{Raft, Serial};
use raft_log::retention::{self, Retention};
use reach::{Prober, Reach};
use server::Server;

pub(crate) struct Node {
    pub(crate) replicas: Replicas,
    server: Server,
    raft_log: SendWal,
    /// The requests hold permits, so the queue is bounded.
    requests: mpsc::UnboundedSender<Request>,
    tasks: Mutex<JoinSet<()>>,
    runtime: runtime::Handle,
}

impl Node {
    pub(crate) async fn open(
        directory: PathBuf,
        segment_bytes: u64,
        issuer: Issuer,
        cluster: Cluster,
    ) -> Result<(StoreThread, Self), Error> {
        cluster.check(&directory)?;
        let Cluster { id, address, secret, founders, transport } = cluster;

        // Recover the store and the Raft log, and check that they belong together.
        let (thread, metadata) = StoreThread::open(directory.clone(), segment_bytes, true, issuer)
            .await
            .map_err(|error| raft_log::advise(&directory.join("events"), error))?;
        let store = thread.handle.clone();
        let listener = TcpListener::bind(address)
            .await
            .map_err(|error| Error::io(format!("listen for other nodes on {address}"), error))?;
        let progress = Progress::decode(&directory, &metadata)?;
        let (mut log, log_id) = raft_log::open(&directory, segment_bytes, id, &store).await?;
        let last = raft_log::check(&mut log, &directory, progress.applied).await?;
        let guard = Guard::open(store.clone(), last, founders.clone()).await?;
        let identity =
            Identity::open((id, log_id, issuer.nonce), &founders, !is_founding(last), store.clone()).await?;
        let image = Image::load(&store, &progress).await?;

        // The state machine announces each durable snapshot, and the Raft log purges no entry beyond it.
        let (durable, covered) = watch::channel(progress.applied.map(|id| id.index));
        // The state machine returns the outcomes of proposals to the proposer, which answers the callers.
        let (applied, outcomes) = mpsc::unbounded_channel();
        // A connection passes a fatal error to `supervise`, which stops the node.
        let (stop, stops) = mpsc::channel(1);
        // The state machine and the network ask `supervise` for a snapshot.
        let (snapshot_wanted, snapshot_requests) = watch::channel(());
        // The guard publishes the peers from which corrupt records can be repaired.
        let (voters_seen, peers) = watch::channel(Members::new());

        // Start openraft with its network, state machine and log.
        let callbacks = Arc::new(Semaphore::new(CALLBACKS_MAX));
        let authenticator =
            Authenticator { id, identity, transport, secret, store: store.clone(), stop, callbacks };
        let followers = Followers::default();
        let replicas = Replicas { authenticator: authenticator.clone(), peers, turn: Arc::default() };
        let retention = Retention::new(segment_bytes, progress.applied.index());
        let purges = retention.purges();
        let network = Network {
            followers: followers.clone(),
            replicas: replicas.clone(),
            authenticator: authenticator.clone(),
            snapshot_wanted: snapshot_wanted.clone(),
            purges: purges.clone(),
        };
        let machine = Machine {
            store: store.clone(),
            issuer,
            identity: authenticator.identity.clone(),
            progress,
            fingerprint: store.call(|store| Ok(store.fingerprint())).await?,
            history: History::default(),
            retention,
            image,
            durable,
            snapshot_wanted,
            applied,
        };
        machine.note_history();
        machine.adopt_name().await?;
        let history = machine.history.clone();
        let raft_log = log.wal().clone();
        let log = raft_log::purge_within(log, covered);
        let raft =
            Raft::new(id, Arc::new(config(segment_bytes)), network, log, machine).await.map_err(stopped)?;
        authenticator.identity.attach(raft.metrics());

        // The server answers peers, and the proposer takes the requests of local callers.
        let server = Server {
            raft: raft.clone(),
            authenticator: authenticator.clone(),
            followers,
            guard: guard.clone(),
            reach: Reach::new(),
            history,
            started: Instant::now(),
            leader_heard: watch::Sender::new(None),
            catch_up: Arc::default(),
            handover: Arc::default(),
        };
        let proposer = Proposer {
            node: id,
            issuer,
            serial: Serial::default(),
            store: store.clone(),
            forwarder: Forwarder::new(server.clone()),
            applied: outcomes,
        };
        let (requests, queue) = mpsc::unbounded_channel();
        let mut tasks = JoinSet::new();
        tasks.spawn(server.clone().listen(listener));
        let prober = Prober::new(authenticator, server.reach.clone());
        tasks.spawn(retention::purge(raft.clone(), purges));
        tasks.spawn(guard.watch(raft, prober, Arc::clone(&server.handover), voters_seen));
        tasks.spawn(server.clone().name_cluster());
        tasks.spawn(corruption::scrub(store));
        tasks.spawn(replicas.clone().repair());
        tasks.spawn(proposer.run(queue));
        tasks.spawn(supervise(server.clone(), snapshot_requests, stops));
        server.start_founding(founders, &mut tasks).await;
        let tasks = Mutex::new(tasks);
        let runtime = runtime::Handle::current();
        Ok((thread, Self { replicas, server, raft_log, requests, tasks, runtime }))
    }

    pub(crate) fn id(&self) -> u64 {
        self.server.authenticator.id
    }

    /// During a change of the members, the smaller of the old and the new number.
    #[cfg(feature = "cli")]
    pub(crate) fn voter_count(&self) -> usize {
        let stored = self.server.raft.metrics().borrow().membership_config.clone();
        stored.membership().get_joint_config().iter().map(std::collections::BTreeSet::len).min().unwrap_or(0)
    }

    /// If the node has stopped, drops the request, which its caller notices.
    pub(crate) fn submit(&self, request: Request) {
        let _proposer_may_be_gone = self.requests.send(request);
    }

    /// Adds the state of the cluster to the `metrics` of the store.
    pub(crate) fn complete(&self, metrics: Metrics) -> Metrics {
        let raft = self.server.raft.metrics().borrow().clone();
        let membership = raft.membership_config.membership();
        let members = membership.nodes().map(|(&id, node)| MemberMetrics {
            id,
            address: node.addr.clone(),
            is_voter: membership.voter_ids().any(|voter| voter == id),
        });
        let others = raft.replication.iter().flatten().filter(|(id, _)| **id != raft.id);
        let heard = |id| self.server.followers.heard(id);
        let followers = others.map(|(&id, matched)| FollowerMetrics {
            id,
            lag: raft.last_log_index.next_index().saturating_sub(matched.next_index()),
            is_connected: heard(id).is_some_and(|heard| heard.elapsed() < CONTACT_TIMEOUT),
        });
        Metrics {
            leader: raft.current_leader,
            has_quorum: self.check_ready().is_ok(),
            members: members.collect(),
            followers: followers.collect(),
            ..metrics
        }
    }

    pub(crate) async fn stop(&self) {
        let mut tasks = std::mem::take(&mut *self.tasks.lock().unwrap_or_else(PoisonError::into_inner));
        tasks.shutdown().await;
        let _may_have_failed = self.server.raft.shutdown().await;
        // Every entry is synced already.
        let _may_have_failed = self.raft_log.clone().close().await;
        let _may_have_failed = self.server.authenticator.store.call(Store::renew_anchor).await;
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let raft = self.server.raft.clone();
        self.runtime.spawn(async move { raft.shutdown().await });
    }
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node").field("id", &self.id()).finish_non_exhaustive()
    }
}

/// Triggers snapshots, renews the anchor, ends the subscriptions of an isolated node, and stops it after a failure.
async fn supervise(
    server: Server,
    mut snapshot_requests: watch::Receiver<()>,
    mut stops: mpsc::Receiver<Error>,
) {
    let (raft, store, mut metrics) = (&server.raft, &server.authenticator.store, server.raft.metrics());
    let mut ticks = tokio::time::interval(Duration::from_millis(500));
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut renewals = tokio::time::interval(ANCHOR_INTERVAL);
    renewals.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut failure = pin!(async {
        let failed = metrics.wait_for(|metrics| metrics.running_state.is_err()).await;
        let fatal = failed.ok().and_then(|metrics| metrics.running_state.clone().err());
        fatal.map_or_else(|| stopped("Raft has panicked"), stopped)
    });
    let error = loop {
        tokio::select! {
            Some(error) = stops.recv() => break error,
            error = &mut failure => break error,
            Ok(()) = snapshot_requests.changed() => {}
            _ = renewals.tick() => {
                store.run(Store::follow_log_with_anchor).await;
                continue;
            }
            _ = ticks.tick() => {
                if server.has_heard() {
                    server.reach.note_leader();
                } else if !server.has_contact() {
                    store.run(Store::disconnect_all).await;
                }
                continue;
            }
        }
        let _reported_by_the_metrics = raft.trigger().snapshot().await;
    };
    tracing::error!(%error, "node stopped");
    store.run(|store| store.fail(error)).await;
    let _may_have_failed = raft.shutdown().await;
}

fn config(segment_bytes: u64) -> Config {
    Config {
        // openraft also stops waiting for an append after this time.
        heartbeat_interval: HEARTBEAT_INTERVAL.as_millis().try_into().expect("the interval must be short"),
        election_timeout_min: 750,
        election_timeout_max: 1250,
        // The guard decides.
        enable_elect: false,
        // `Retention` bounds the log in bytes. These two bound the number of its entries.
        snapshot_policy: SnapshotPolicy::LogsSinceLast(segment_bytes / 256),
        max_in_snapshot_log_to_keep: (segment_bytes >> 16).min(256),
        ..Config::default()
    }
}

fn stopped(cause: impl fmt::Display) -> Error {
    Error::Stopped { cause: cause.to_string() }
}

pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const CONTACT_TIMEOUT: Duration = Duration::from_secs(3);
const ANCHOR_INTERVAL: Duration = Duration::from_secs(2);
const MEMBERS_MAX: u64 = 9;
