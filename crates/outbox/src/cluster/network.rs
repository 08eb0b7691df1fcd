//! openraft's calls to a peer, and the transfer of a snapshot.

use std::io;
use std::time::Duration;

use openraft::error::{
    Fatal, InstallSnapshotError, RPCError, RaftError, ReplicationClosed, StreamingError, Unreachable,
};
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft::{BasicNode, LogId, RaftNetwork, RaftNetworkFactory, Snapshot, Vote};
use samestep_wal::{Index, ReadError};
use tokio::sync::watch;

use super::append::Appender;
use super::corruption::{self, Replicas};
use super::followers::Followers;
use super::machine::Image;
use super::protocol::authenticator::Authenticator;
use super::protocol::channel::invalid;
use super::protocol::link::Link;
use super::protocol::types::{Call, Reply, Types};
use super::raft_log::retention::Purge;

#[derive(Clone)]
pub(super) struct Network {
    pub(super) followers: Followers,
    pub(super) replicas: Replicas,
    pub(super) authenticator: Authenticator,
    /// Asks for a new snapshot.
    pub(super) snapshot_wanted: watch::Sender<()>,
    pub(super) purges: watch::Receiver<Purge>,
}

pub(super) struct Peer {
    id: u64,
    /// The connection for short calls.
    link: Link,
    /// The connection for entries and records.
    bulk: Link,
    appender: Appender,
    network: Network,
}

type Rpc<T, E = RaftError<u64>> = Result<T, RPCError<u64, BasicNode, E>>;

impl RaftNetworkFactory<Types> for Network {
    type Network = Peer;

    async fn new_client(&mut self, id: u64, node: &BasicNode) -> Peer {
        let [link, bulk] = [(); 2].map(|()| Link::new(self.authenticator.clone(), id, node.addr.clone()));
        let appender = Appender::new(id, link.clone(), bulk.clone(), self.followers.clone());
        Peer { id, link, bulk, appender, network: self.clone() }
    }
}

impl RaftNetwork<Types> for Peer {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Rpc<AppendEntriesResponse<u64>> {
        let overdue = self.network.purges.borrow().overdue;
        if request.entries.first().is_some_and(|entry| Some(entry.log_id.index) <= overdue) {
            return Err(
                Unreachable::new(&io::Error::other("the peer is too slow, and needs a snapshot")).into()
            );
        }
        self.appender.append(request).await.map_err(|error| Unreachable::new(&error).into())
    }

    async fn vote(&mut self, request: VoteRequest<u64>, _: RPCOption) -> Rpc<VoteResponse<u64>> {
        match self.link.call(Call::Vote(request)).await {
            Ok(Reply::Vote(response)) => Ok(response),
            other => Err(unreachable(other).into()),
        }
    }

    /// Only openraft's own `full_snapshot` calls it.
    async fn install_snapshot(
        &mut self,
        _: InstallSnapshotRequest<Types>,
        _: RPCOption,
    ) -> Rpc<InstallSnapshotResponse<u64>, RaftError<u64, InstallSnapshotError>> {
        Err(Unreachable::new(&invalid("snapshots are sent whole")).into())
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote<u64>,
        snapshot: Snapshot<Types>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<u64>, StreamingError<Types, Fatal<u64>>> {
        let last = snapshot.meta.last_log_id;
        tokio::select! {
            closed = cancel => Err(closed.into()),
            higher = self.send_heartbeats(vote, last) => Ok(SnapshotResponse::new(higher)),
            reply = self.transfer(vote, snapshot) => match reply {
                Ok(Reply::Snapshot(response)) => {
                    if response.vote == vote {
                        self.network.followers.acknowledge(self.id, vote, last);
                    }
                    Ok(response)
                }
                other => {
                    // openraft would start the next transfer at once.
                    tokio::time::sleep(BACKOFF).await;
                    Err(unreachable(other).into())
                }
            },
        }
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(std::iter::repeat(BACKOFF))
    }
}

impl Peer {
    /// Keeps the peer from starting elections during a transfer, in which openraft sends nothing. Returns the peer's
    /// vote if it is higher than `vote`.
    async fn send_heartbeats(&self, vote: Vote<u64>, committed: Option<LogId<u64>>) -> Vote<u64> {
        loop {
            tokio::time::sleep(HEARTBEAT_INTERVAL).await;
            let heartbeat = AppendEntriesRequest {
                vote,
                prev_log_id: None,
                entries: Vec::new(),
                leader_commit: committed,
            };
            match self.link.call(Call::Append(heartbeat)).await {
                Ok(Reply::Append(AppendEntriesResponse::HigherVote(higher))) => return higher,
                Ok(Reply::Append(_)) => self.network.followers.acknowledge(self.id, vote, None),
                _ => {}
            }
        }
    }

    /// Sends the pending events that the peer lacks, and then the state. So a retry continues where this attempt ended.
    async fn transfer(
        &self,
        vote: Vote<u64>,
        Snapshot { meta, snapshot }: Snapshot<Types>,
    ) -> io::Result<Reply> {
        let image = snapshot.into_inner();
        let backlog = Image::decode(&image)?.1;
        let (needed_from, end) = (backlog.needed_from(), backlog.next_index());
        let held =
            self.network.authenticator.store.call(move |store| Ok((store.hold(needed_from), store.reader())));
        let (_hold, reader) = held.await.map_err(io::Error::other)?;
        let (needed_from, mut first, mut records) = (needed_from.get(), needed_from.get(), Vec::new());
        loop {
            let (is_opening, sent_end) = (records.is_empty(), first + records.len() as u64);
            first = match self.bulk.call(Call::Records { needed_from, first, records }).await? {
                // The peer compares the records that it has already.
                Reply::Records(next) if is_opening => {
                    next.min(end.get()).saturating_sub(OVERLAP).max(needed_from)
                }
                Reply::Records(next) => next.min(sent_end),
                other => return Ok(other),
            };
            if first >= end.get() {
                break;
            }
            let range = Index::new(first)..end;
            records = match corruption::read(&reader, range.clone(), CHUNK_BYTES).await? {
                Ok(records) => records,
                Err(error @ ReadError::Corrupt(_)) => {
                    self.network.replicas.read(range).await.ok_or_else(|| io::Error::other(error))?
                }
                Err(error) => {
                    if matches!(error, ReadError::Pruned { .. }) {
                        self.network.snapshot_wanted.send_replace(());
                    }
                    return Err(io::Error::other(error));
                }
            };
        }
        self.bulk.call(Call::Snapshot { vote, meta, image: image.into() }).await
    }
}

fn unreachable(outcome: io::Result<Reply>) -> Unreachable {
    Unreachable::new(&outcome.err().unwrap_or_else(|| io::Error::other("the peer is not ready")))
}

pub(super) const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(250);
const CHUNK_BYTES: u64 = 1 << 20;
/// Number of records that a transfer repeats.
const OVERLAP: u64 = 4;
const BACKOFF: Duration = Duration::from_millis(200);
