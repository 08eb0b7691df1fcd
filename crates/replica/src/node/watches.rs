//! The connection of one watcher.

use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::select;
use samestep_emission::{Change, ClientId, OverflowPolicy, Position, ResumeToken, Seq, Token};
use samestep_provider_traits::Providers;

use super::Node;
use crate::error::CallError;
use crate::machine::{Machine, fingerprint};
use crate::net::channel::{Channel, MALFORMED, invalid};
use crate::net::protocol::{Response, client};
use crate::queue::Queue;
use crate::records::encode;

impl<M: Machine, P: Providers> Node<M, P> {
    pub(super) async fn serve_watch(
        &self,
        channel: Channel<P>,
        name: u128,
        topic: &[u8],
        token: Option<&[u8]>,
    ) -> io::Result<()> {
        let (Channel { mut sender, mut reader }, client) = (channel, client(name));
        let token = match token {
            Some(token) => Some(ResumeToken::from_bytes(token).map_err(|_| invalid(MALFORMED))?),
            None => self.subscribe(&client, topic).await,
        };
        let queue = Rc::new(Queue::new(QUEUE_BYTES));
        let resumed = token.and_then(|token| self.update(|core| core.handle_watcher(&client, token, &queue)));
        let Some((answer, token, connection)) = resumed else {
            return sender.send(&encode(&self.not_leading())).await;
        };
        let mut encoded = Vec::new();
        answer.encode(&mut encoded);
        let members =
            self.core.borrow().state.members.current.values().map(|member| member.address.clone()).collect();
        let response = encode(&Response::Watching { answer: encoded, token: token.to_bytes(), members });
        let Some(connection) = connection else { return sender.send(&response).await };
        let deliveries = async {
            if sender.send(&response).await.is_ok() {
                sender.pump(self.world.time(), &queue, HEARTBEAT_INTERVAL).await;
            }
        };
        let acknowledgements = async {
            while let Ok(through) = reader.next_value().await {
                self.update(|core| core.handle_ack(connection, Seq::new(through)));
            }
        };
        queue.closed.run(select(pin!(deliveries), pin!(acknowledgements))).await;
        self.update(|core| core.handle_watcher_left(connection));
        Ok(())
    }

    pub(super) async fn cancel_watch(&self, name: u128, topic: &[u8]) -> Response {
        let removal = {
            let core = self.core.borrow();
            if !core.serves() {
                return self.not_leading();
            }
            core.outbox().find(&client(name), fingerprint(topic)).and_then(|id| core.outbox().removal(id))
        };
        match removal {
            Some(change) if self.commit(&change).await.is_none() => self.not_leading(),
            _ => Response::Accepted,
        }
    }

    /// Returns the first token of the watch. A retry gets the same watch.
    async fn subscribe(&self, client: &ClientId, topic: &[u8]) -> Option<ResumeToken> {
        let (fingerprint, token, stall) = (fingerprint(topic), Token::new([0; 16]), OverflowPolicy::Evict);
        self.commit(&Change::Subscribe { client: client.as_bytes(), fingerprint, token, stall }).await?;
        let id = self.core.borrow().outbox().find(client, fingerprint)?;
        Some(ResumeToken::new(id, fingerprint, Position::START))
    }

    async fn commit(&self, change: &Change<'_>) -> Option<()> {
        self.update(|core| core.propose_change(change)).ok()?.await.ok()?.ok().map(drop)
    }

    fn not_leading(&self) -> Response {
        let CallError::Refused { leader } = self.core.borrow().refusal() else {
            unreachable!("it must be a refusal")
        };
        Response::NotLeading { leader }
    }
}

/// The events beyond this stay in the outbox, where all watchers share them.
const QUEUE_BYTES: usize = 256 << 10;
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(250);
