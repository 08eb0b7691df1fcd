//! The outgoing connections to each peer. Records that find none are dropped, and the core repeats them.

use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::{Either, select};
use raft::eraftpb::MessageType;
use samestep_local_sync::CancelToken;
use samestep_provider_traits::{Providers, TimeProvider};

use super::Node;
use crate::consensus::status::Credentials;
use crate::error::Error;
use crate::machine::Machine;
use crate::net::channel::{Channel, MALFORMED, invalid};
use crate::net::protocol::{Hello, LinkKind, Record, Request, Response};
use crate::net::queue::Queue;

/// Dropping it ends its tasks.
pub(super) struct Link(Rc<Shared>);

#[derive(Default)]
struct Shared {
    /// By kind.
    queues: [Queue; 2],
    closed: CancelToken,
}

impl Drop for Link {
    fn drop(&mut self) {
        self.0.closed.cancel();
    }
}

impl<M: Machine, P: Providers> Node<M, P> {
    pub(super) fn send(self: &Rc<Self>, peer: u64, record: Record) {
        let (kind, record) = match record {
            Record::Message(message) => match message.get_msg_type() {
                MessageType::MsgSnapshot => {
                    return self.spawn("replica transfer", |node| node.send_snapshot(message));
                }
                MessageType::MsgAppend | MessageType::MsgPropose => {
                    (LinkKind::Entries, Record::Message(message))
                }
                _ => (LinkKind::Control, Record::Message(message)),
            },
            status @ Record::Status(_) => (LinkKind::Control, status),
        };
        let queue = self.link(peer);
        let queue = queue.as_ref().map(|link| &link.queues[kind as usize]);
        if !queue.is_some_and(|queue| queue.push(|frame| record.write(frame))) {
            // The core sends all batches again, and they must find room.
            queue.filter(|_| kind == LinkKind::Entries).inspect(|queue| queue.clear());
            self.update(|core| core.handle_unreachable(peer, kind == LinkKind::Entries));
        }
    }

    /// Keeps a link to each member, also an idle one. So a node learns of its removal, and an erased node of its past.
    pub(super) fn update_links(self: &Rc<Self>) {
        self.update_address_book();
        self.links.borrow_mut().retain(|id, _| !self.was_removed(*id));
        let members: Vec<u64> = self.core.borrow().state.members.current.keys().copied().collect();
        for id in members {
            self.link(id);
        }
    }

    /// The addresses at which the member `id` may be, the most likely one first. Directories identify the members, so an
    /// address is only a hint.
    pub(super) fn addresses(&self, id: u64) -> Vec<String> {
        self.update_address_book();
        self.book.borrow().candidates(id, self.options.address(id), self.core.borrow().avoids_original_of(id))
    }

    /// Connects to `peer` for the purpose of `request`. The inner error allows a retry.
    pub(super) async fn call_peer(
        &self,
        peer: u64,
        request: impl Fn(Hello, Option<Credentials>) -> Request,
    ) -> Result<io::Result<Channel<P>>, Error> {
        let id = self.options.id;
        let mut errors = Vec::new();
        for address in self.addresses(peer) {
            let Some((hello, credentials)) = self.hello(peer, &address) else { break };
            let process = credentials.process;
            let error = match self.call(&address, &request(hello, Some(credentials))).await {
                Ok((channel, Response::Accepted)) => {
                    self.book.borrow_mut().handle_reached(peer, &address);
                    return Ok(Ok(channel));
                }
                Ok((_, Response::Removed)) => return Err(Error::Removed { id }),
                Ok((_, Response::Duplicate)) => return Err(Error::Duplicate { id }),
                Ok((_, Response::Superseded)) => {
                    self.update(|core| core.handle_superseded(process))?;
                    return Ok(Err(io::ErrorKind::ResourceBusy.into()));
                }
                Ok((_, Response::Refused(reason))) => invalid(reason),
                Ok((_, Response::Busy)) => return Ok(Err(io::ErrorKind::ResourceBusy.into())),
                Ok(_) => invalid(MALFORMED),
                Err(error) => error,
            };
            errors.push((address, error));
        }
        for (address, error) in &errors {
            self.warn_of_peer(&format!("node {peer} at {address}"), error);
        }
        let causes: Vec<String> =
            errors.iter().map(|(address, error)| format!("{address}: {error}")).collect();
        Ok(Err(io::Error::other(causes.join("; "))))
    }

    fn link(self: &Rc<Self>, peer: u64) -> Option<Rc<Shared>> {
        if let Some(Link(link)) = self.links.borrow().get(&peer) {
            return Some(Rc::clone(link));
        }
        if peer == self.options.id || self.was_removed(peer) {
            return None;
        }
        self.update_address_book();
        if [self.options.id, peer].iter().any(|id| self.book.borrow().member(*id).is_none()) {
            return None;
        }
        let link = Rc::new(Shared::default());
        self.links.borrow_mut().insert(peer, Link(Rc::clone(&link)));
        for kind in [LinkKind::Control, LinkKind::Entries] {
            let own = Rc::clone(&link);
            self.spawn("replica link", async move |node| {
                own.closed.run(node.keep_link(peer, kind, &own)).await.unwrap_or(Ok(()))
            });
        }
        Some(link)
    }

    async fn keep_link(&self, peer: u64, kind: LinkKind, link: &Shared) -> Result<(), Error> {
        let (time, queue) = (self.world.time(), &link.queues[kind as usize]);
        let mut reported_at = Some(time.now() + PATIENCE);
        loop {
            match self.call_peer(peer, |hello, credentials| Request::Link(hello, kind, credentials)).await? {
                Ok(Channel { mut sender, mut reader }) => {
                    let _ended: Either<_, _> =
                        select(pin!(sender.pump(time, queue)), pin!(reader.ended())).await;
                    reported_at = Some(time.now() + PATIENCE);
                }
                Err(error)
                    if kind == LinkKind::Control && reported_at.take_if(|at| time.now() > *at).is_some() =>
                {
                    let problem =
                        format!("it has not responded for a minute ({error}): start it, or replace it");
                    self.warn_of_peer(&format!("node {peer}"), &invalid(problem));
                }
                Err(_) => {}
            }
            queue.clear();
            self.update(|core| core.handle_unreachable(peer, kind == LinkKind::Entries));
            self.sleep_a_tick().await;
        }
    }
}

/// The time after which a peer without a connection is reported.
const PATIENCE: Duration = Duration::from_secs(60);
