//! Calls over a connection to a peer.

use std::io;
use std::time::Duration;

use openraft::Vote;
use openraft::raft::{VoteRequest, VoteResponse};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::authenticator::Authenticator;
use super::channel::{IDLE_TIMEOUT, invalid, transfer_time};
use super::types::{Call, Reply, encode};

/// Makes one call at a time on one peer. A task owns the connection, so a caller that gives up does not break it.
#[derive(Clone, Debug)]
pub(crate) struct Link(mpsc::Sender<(Call, oneshot::Sender<io::Result<Reply>>)>);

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
                    // The peer judges the calls of a connection by the identity of the cluster in its greeting.
                    let cluster = authenticator.identity.view().cluster;
                    let mut channel = match connection.take() {
                        Some((channel, greeted_as)) if greeted_as == cluster => channel,
                        _ => authenticator.connect(id, &address).await?,
                    };
                    channel.send_encoded(&body).await?;
                    match channel.receive().await? {
                        Reply::Refused(reason) => Err(invalid(&reason)),
                        reply => {
                            connection = Some((channel, cluster));
                            Ok(reply)
                        }
                    }
                };
                let outcome = timeout(timeout_of(&call) + transfer_time(body.len()), exchange)
                    .await
                    .unwrap_or_else(|late| Err(io::Error::from(late)));
                let refusal =
                    outcome.as_ref().err().filter(|error| error.kind() == io::ErrorKind::InvalidData);
                if let Some(error) = refusal.filter(|_| !was_refused) {
                    tracing::warn!(
                        peer = id,
                        ?address,
                        error = error.to_string(),
                        "cannot authenticate a peer"
                    );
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
