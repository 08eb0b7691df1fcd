//! Accepts connections, and serves each by its request.

use std::io;
use std::rc::Rc;

use protobuf::Message as _;
use raft::eraftpb::{Message, MessageType};
use samestep_local_sync::Semaphore;
use samestep_provider_traits::{NetworkProvider, Providers, TcpListener, TimeProvider};

use super::Node;
use crate::entropy;
use crate::error::Error;
use crate::machine::Machine;
use crate::net::channel::{Channel, HANDSHAKE_TIMEOUT, MALFORMED, SILENCE_MAX, invalid};
use crate::net::protocol::{Request, Response};
use crate::records::{self, encode};

/// The reason why a connection ends.
pub(super) enum Ended {
    /// Only the connection has failed. Its caller tries again, and reports a lasting error.
    Connection,
    Node(Error),
}

impl From<io::Error> for Ended {
    fn from(_: io::Error) -> Self {
        Self::Connection
    }
}

impl From<Error> for Ended {
    fn from(error: Error) -> Self {
        Self::Node(error)
    }
}

impl<M: Machine, P: Providers> Node<M, P> {
    pub(super) async fn listen(
        self: Rc<Self>,
        listener: <P::Network as NetworkProvider>::TcpListener,
    ) -> Result<(), Error> {
        let handshakes = Semaphore::new(HANDSHAKES_MAX);
        loop {
            let permit = handshakes.acquire(1).await;
            let Ok((stream, _)) = listener.accept().await else {
                // For example, the process has no free descriptor for a moment.
                self.sleep_a_tick().await;
                continue;
            };
            self.spawn("replica connection", async |node| {
                let handshake = async {
                    let nonce = entropy::unique(&node.random);
                    let mut channel = Channel::open(stream, &node.options.secret, nonce, false).await?;
                    io::Result::Ok((channel.reader.next_value().await?, channel))
                };
                let Ok(Ok((request, channel))) =
                    node.world.time().timeout(HANDSHAKE_TIMEOUT, handshake).await
                else {
                    return Ok(());
                };
                drop(permit);
                match Box::pin(node.serve(request, channel)).await {
                    Ok(()) | Err(Ended::Connection) => Ok(()),
                    Err(Ended::Node(error)) => Err(error),
                }
            });
        }
    }

    async fn serve(&self, request: Request, mut channel: Channel<P>) -> Result<(), Ended> {
        let response = match &request {
            Request::Identify => {
                Response::Identity { identity: self.identity.get(), founders: self.options.founders.clone() }
            }
            Request::Raft(greeting) | Request::Snapshot(greeting) => self.admit(greeting).await?,
            Request::Watch { name, topic, token } => {
                return Ok(self.serve_watch(channel, *name, topic, token.as_deref()).await?);
            }
            Request::Cancel { name, topic } => self.cancel_watch(*name, topic).await,
        };
        channel.sender.send(&encode(&response)).await?;
        match (response, request) {
            (Response::Accepted, Request::Raft(greeting)) => {
                self.receive_messages(channel, greeting.from.id).await
            }
            (Response::Accepted, Request::Snapshot(_)) => self.receive_snapshot(channel).await,
            _ => Ok(()),
        }
    }

    async fn receive_messages(&self, mut channel: Channel<P>, peer: u64) -> Result<(), Ended> {
        loop {
            let mut frame = channel.reader.next_within(self.world.time(), SILENCE_MAX).await?;
            // The peer connects again, and learns of its removal.
            if self.was_removed(peer) {
                return Ok(());
            }
            while let Some(record) = records::take(&mut frame) {
                let message = Message::parse_from_bytes(record).ok();
                let is_valid = |message: &Message| {
                    message.from == peer && message.get_msg_type() != MessageType::MsgSnapshot
                };
                let message = message.filter(is_valid).ok_or_else(|| invalid(MALFORMED))?;
                self.update(|core| core.handle_message(message))?;
            }
        }
    }
}

/// Maximum number of connections whose callers have not shown the secret yet.
const HANDSHAKES_MAX: usize = 256;
