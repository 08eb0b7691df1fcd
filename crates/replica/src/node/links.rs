//! The outgoing connections to each peer. Records that find none are dropped, and the core repeats them.

use std::cell::RefCell;
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::{Either, select};
use raft::eraftpb::MessageType;
use samestep_local_sync::CancelToken;
use samestep_provider_traits::{Providers, TimeProvider};

use super::Node;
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
    /// The address at which the peer has last accepted a call, and that of the control kind while it is connected.
    last_address: RefCell<Option<String>>,
    connected_address: RefCell<Option<String>>,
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
        if !self.link(peer).is_some_and(|link| link.queues[kind as usize].push(|frame| record.write(frame))) {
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

    /// The addresses at which the member `id` may be, the most likely one first. Directories identify the members, so an
    /// address is only a hint.
    pub(super) fn addresses(&self, id: u64) -> Vec<String> {
        let last = self.links.borrow().get(&id).and_then(|link| link.0.last_address.borrow().clone());
        let announced = self.announced.borrow().get(&id).map(|member| member.address.clone());
        let stored = self.core.borrow().state.members.current.get(&id).map(|member| member.address.clone());
        let mut addresses = Vec::new();
        for address in [last, self.options.address(id).cloned(), stored, announced].into_iter().flatten() {
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        addresses
    }

    /// The address that the member `id` has for itself, if that is known to work.
    pub(super) fn working_address(&self, id: u64) -> Option<String> {
        let announced = self.announced.borrow();
        if id == self.options.id {
            // A peer's hello names the address that it has called.
            let is_alone = self.links.borrow().is_empty();
            let is_reached =
                |own: &&String| is_alone || announced.get(&id).is_some_and(|member| member.address == **own);
            return self.options.address(id).filter(is_reached).cloned();
        }
        let connected = self.links.borrow().get(&id)?.0.connected_address.borrow().clone();
        connected.filter(|address| announced.get(&id).is_some_and(|member| member.address == *address))
    }

    /// Connects to `peer` for the purpose of `request`, and returns its address too. The inner error allows a retry.
    pub(super) async fn call_peer(
        &self,
        peer: u64,
        request: impl Fn(Hello) -> Request,
    ) -> Result<io::Result<(Channel<P>, String)>, Error> {
        let mut errors = Vec::new();
        for address in self.addresses(peer) {
            let Some(mut hello) = self.hello(peer) else { break };
            hello.to.address.clone_from(&address);
            let error = match self.call(&address, &request(hello)).await {
                Ok((channel, Response::Accepted)) => return Ok(Ok((channel, address))),
                Ok((_, Response::Removed)) => return Err(Error::Removed { id: self.options.id }),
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
        Ok(Err(io::ErrorKind::NotConnected.into()))
    }

    fn link(self: &Rc<Self>, peer: u64) -> Option<Rc<Shared>> {
        if let Some(Link(link)) = self.links.borrow().get(&peer) {
            return Some(Rc::clone(link));
        }
        // The node remembers both ends, because its membership is empty during a restore, and lacks it after its removal.
        let ends = [self.member(self.options.id)?, self.member(peer)?];
        if peer == self.options.id || self.was_removed(peer) {
            return None;
        }
        for member in ends {
            self.announced.borrow_mut().entry(member.id).or_insert(member);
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
        let mut ended_at = time.now();
        loop {
            if let Ok((channel, address)) = self.call_peer(peer, |hello| Request::Link(hello, kind)).await? {
                let Channel { mut sender, mut reader } = channel;
                link.last_address.replace(Some(address.clone()));
                link.connected_address.replace(Some(address));
                let _ended: Either<_, _> = select(pin!(sender.pump(time, queue)), pin!(reader.ended())).await;
                link.connected_address.take();
                ended_at = time.now();
            } else if time.now() > ended_at + PATIENCE {
                let problem = invalid("it has not answered for a minute: start it, or replace it");
                self.warn_of_peer(&format!("node {peer}"), &problem);
            }
            queue.clear();
            self.update(|core| core.handle_unreachable(peer));
            self.sleep_a_tick().await;
        }
    }
}

/// The time after which a peer without a connection is reported.
const PATIENCE: Duration = Duration::from_secs(60);
