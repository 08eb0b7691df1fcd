//! One outgoing connection to each peer, for Raft's messages. Messages that find none are dropped, and Raft repeats them.

use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::{Either, select};
use protobuf::Message as _;
use raft::eraftpb::{Message, MessageType};
use samestep_provider_traits::{Providers, TimeProvider};

use super::{Node, PING_INTERVAL};
use crate::error::Error;
use crate::machine::Machine;
use crate::net::channel::{Channel, MALFORMED, invalid};
use crate::net::protocol::{Greeting, Request, Response};
use crate::queue::Queue;

/// Dropping it ends its task.
pub(super) struct Link(Rc<Queue>);

impl Drop for Link {
    fn drop(&mut self) {
        self.0.closed.cancel();
    }
}

impl<M: Machine, P: Providers> Node<M, P> {
    pub(super) fn send(self: &Rc<Self>, message: Message) {
        let peer = message.to;
        if message.get_msg_type() == MessageType::MsgSnapshot {
            return self.spawn("replica transfer", |node| node.send_snapshot(message));
        }
        let write = |out: &mut Vec<u8>| {
            out.reserve(message.compute_size() as usize);
            message.write_to_vec(out).expect("a vector must accept all bytes");
        };
        if !self.link(peer).is_some_and(|queue| queue.push(write)) {
            self.update(|core| core.handle_unreachable(peer));
        }
    }

    /// Keeps a link to each member, also an idle one. So a node learns of its removal, and an erased node of its past.
    pub(super) fn update_links(self: &Rc<Self>) {
        self.links.borrow_mut().retain(|id, _| !self.was_removed(*id));
        let members: Vec<u64> = self.core.borrow().state.members.current.keys().copied().collect();
        for id in members {
            self.link(id);
        }
    }

    /// Connects to `peer` for the purpose of `request`. The inner error allows a retry.
    pub(super) async fn call_peer(
        &self,
        peer: u64,
        request: fn(Greeting) -> Request,
    ) -> Result<io::Result<Channel<P>>, Error> {
        let Some(greeting) = self.greeting(peer) else { return Ok(Err(io::ErrorKind::NotFound.into())) };
        let address = greeting.to.address.clone();
        let error = match self.call(&address, &request(greeting)).await {
            Ok((channel, Response::Accepted)) => return Ok(Ok(channel)),
            Ok((_, Response::Removed)) => return Err(Error::Removed { id: self.options.id }),
            Ok((_, Response::Refused(reason))) => invalid(reason),
            Ok(_) => invalid(MALFORMED),
            Err(error) => error,
        };
        self.warn(&format!("node {peer} at {address}"), &error);
        Ok(Err(error))
    }

    fn link(self: &Rc<Self>, peer: u64) -> Option<Rc<Queue>> {
        if let Some(Link(queue)) = self.links.borrow().get(&peer) {
            return Some(Rc::clone(queue));
        }
        // The node remembers both ends, because its membership is empty during a restore, and lacks it after its removal.
        let Greeting { from, to, .. } =
            self.greeting(peer).filter(|_| peer != self.options.id && !self.was_removed(peer))?;
        self.greeted.borrow_mut().extend([(from.id, from), (to.id, to)]);
        let queue = Rc::new(Queue::new(QUEUE_BYTES));
        self.links.borrow_mut().insert(peer, Link(Rc::clone(&queue)));
        let own = Rc::clone(&queue);
        self.spawn("replica link", async move |node| {
            own.closed.run(node.keep_link(peer, &own)).await.unwrap_or(Ok(()))
        });
        Some(queue)
    }

    async fn keep_link(&self, peer: u64, queue: &Queue) -> Result<(), Error> {
        let mut ended_at = self.world.time().now();
        loop {
            if let Ok(Channel { mut sender, mut reader }) = self.call_peer(peer, Request::Raft).await? {
                // The peer sends nothing, so a read ends only with the connection.
                let pump = sender.pump(self.world.time(), queue, PING_INTERVAL);
                let _ended: Either<_, _> = select(pin!(pump), pin!(reader.next())).await;
                ended_at = self.world.time().now();
            } else if self.world.time().now() > ended_at + PATIENCE {
                self.warn(
                    &format!("node {peer}"),
                    &invalid("it has not answered for a minute: start it, or replace it"),
                );
            }
            queue.take();
            self.update(|core| core.handle_unreachable(peer));
            self.sleep_a_tick().await;
        }
    }
}

const QUEUE_BYTES: usize = 8 << 20;
/// The time after which a peer without a connection is reported.
const PATIENCE: Duration = Duration::from_secs(60);
