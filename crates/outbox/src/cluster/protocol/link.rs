//! The admission of peers, and calls over connections to them.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use openraft::Vote;
use openraft::raft::{VoteRequest, VoteResponse};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::channel::{Channel, Hello, IDLE_TIMEOUT, invalid, transfer_time};
use super::lineage::Lineage;
use super::transport::{Stream, Transport};
use super::types::{Call, Reply, encode};
use crate::error::{Error, REPLACE};
use crate::store::thread::StoreHandle;

/// The credentials of this node, and its memory of the others.
#[derive(Clone)]
pub(crate) struct Authenticator {
    pub(crate) id: u64,
    /// The identity of the node's Raft log.
    pub(crate) log: [u8; 16],
    /// Whether the node has no entry yet. It changes only on the store's thread.
    pub(crate) is_empty: Arc<dyn Fn() -> bool + Send + Sync>,
    pub(crate) transport: Transport,
    pub(crate) secret: Arc<[u8]>,
    pub(crate) store: StoreHandle,
    /// Stops this node.
    pub(crate) stop: mpsc::Sender<Error>,
}

/// Makes one call at a time on one peer. A task owns the connection, so a caller that gives up does not break it.
#[derive(Clone, Debug)]
pub(crate) struct Link(mpsc::Sender<(Call, oneshot::Sender<io::Result<Reply>>)>);

impl Authenticator {
    /// Authenticates a connection from a peer.
    pub(crate) async fn accept(&self, stream: TcpStream) -> io::Result<Channel> {
        self.admit(self.transport.accept(stream).await?, None).await
    }

    async fn connect(&self, id: u64, address: &str) -> io::Result<Channel> {
        self.admit(self.transport.connect(address).await?, Some(id)).await
    }

    /// `expected` is the id of the peer, if this node has connected to it.
    async fn admit(&self, stream: Box<dyn Stream>, expected: Option<u64>) -> io::Result<Channel> {
        let is_empty = Arc::clone(&self.is_empty);
        let lineage = self.store.call(move |store| Ok(Lineage::of(store, is_empty())));
        let hello = Hello { id: self.id, log: self.log, lineage: lineage.await.map_err(io::Error::other)? };
        let (mut channel, peer) = Channel::open(stream, &self.secret, expected.is_some(), hello).await?;
        if expected.is_some_and(|id| id != peer.id) {
            return Err(invalid(&format!("the address belongs to node {}", peer.id)));
        }
        let is_empty = Arc::clone(&self.is_empty);
        let recognized = self.store.call(move |store| {
            let is_related = Lineage::of(store, is_empty()).meet(peer.lineage, store)?;
            is_related.then(|| store.recognize(peer.id, peer.log)).transpose()
        });
        let Some(is_known) = recognized.await.map_err(io::Error::other)? else {
            let problem = "belongs to another cluster, because each restore starts one; keep the nodes of one cluster, \
                           and replace the others with empty ones";
            return Err(invalid(&format!("node {} {problem}", peer.id)));
        };
        channel.send(&is_known).await?;
        if !channel.receive::<bool>().await? {
            let cause = format!("node {} knows this id with another directory; {REPLACE}", peer.id);
            let _may_be_stopped = self.stop.try_send(Error::Stopped { cause });
            return Err(invalid("the peer has refused this node"));
        }
        if is_known { Ok(channel) } else { Err(invalid(&format!("node {} has lost its directory", peer.id))) }
    }
}

impl Link {
    /// Connects at the first call, and again after a failure.
    pub(crate) fn new(authenticator: Authenticator, id: u64, address: String) -> Self {
        let (sender, mut calls) = mpsc::channel::<(Call, oneshot::Sender<_>)>(1);
        tokio::spawn(async move {
            let (mut connection, mut was_refused) = (None, false);
            loop {
                let (call, reply) = match timeout(IDLE_TIMEOUT / 2, calls.recv()).await {
                    Ok(Some((_, reply))) if reply.is_closed() => continue,
                    Ok(Some(next)) => next,
                    Ok(None) => return,
                    Err(_) => {
                        connection = None;
                        continue;
                    }
                };
                let body = encode(&call);
                let exchange = async {
                    let mut channel = match connection.take() {
                        Some(channel) => channel,
                        None => authenticator.connect(id, &address).await?,
                    };
                    channel.send_encoded(&body).await?;
                    let reply = channel.receive().await?;
                    connection = Some(channel);
                    Ok(reply)
                };
                let outcome = timeout(timeout_of(&call) + transfer_time(body.len()), exchange)
                    .await
                    .unwrap_or_else(|late| Err(io::Error::from(late)));
                let refusal =
                    outcome.as_ref().err().filter(|error| error.kind() == io::ErrorKind::InvalidData);
                if let Some(error) = refusal.filter(|_| !was_refused) {
                    tracing::warn!(peer = id, ?address, %error, "cannot authenticate a peer");
                }
                was_refused = refusal.is_some();
                let _caller_may_be_gone = reply.send(outcome);
            }
        });
        Self(sender)
    }

    /// Asks for the peer's vote and the end of its log. Term 0 is below every election, so the call changes nothing.
    pub(crate) async fn probe(&self) -> io::Result<VoteResponse<u64>> {
        match self.call(Call::Vote(VoteRequest::new(Vote::default(), None))).await? {
            Reply::Vote(response) => Ok(response),
            _ => Err(io::Error::other("the peer has stopped")),
        }
    }

    pub(crate) async fn call(&self, call: Call) -> io::Result<Reply> {
        let (reply, outcome) = oneshot::channel();
        let _reported_by_the_outcome = self.0.send((call, reply)).await;
        outcome.await.map_err(io::Error::other)?
    }
}

/// The time for a call, without that for its bytes.
fn timeout_of(call: &Call) -> Duration {
    match call {
        Call::Append(_) | Call::Vote(_) | Call::Propose(_) | Call::Dismiss | Call::Elect => {
            Duration::from_secs(2)
        }
        Call::Records { .. } | Call::Snapshot { .. } | Call::SetMembers(_) | Call::Read { .. } => {
            Duration::from_secs(10)
        }
    }
}
