//! A node on the network. It exchanges Raft messages with other nodes and serves clients.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use samestep_emission::{
    Change, ClientId, Fingerprint, Leadership, Origin, Outbox, Output, OverflowPolicy, ProducerId,
    RelayOptions, Seq, SubscriptionId, Target, Tick, Token,
};
use samestep_provider_traits::{NetworkProvider, Providers, TaskProvider, TcpListener, TimeProvider};
use samestep_wal::TailModel;

use super::Result;
use super::link::{Link, Notify};
use super::wire::{Delivered, ToClient, ToNode};
use crate::node::{Durability, Elections, Node, NodeOptions};

/// Settings of a node. They are the same on every node, except for `watch`.
#[derive(Clone)]
pub struct Settings {
    /// Number of entries after which a snapshot replaces the log.
    pub snapshot_entries: u64,
    /// Number of ticks of 20 ms after which an unacknowledged event is sent again.
    pub resend_ticks: u64,
    /// The cause of elections.
    pub elections: Elections,
    /// The state of the disk before messages are sent.
    pub durability: Durability,
    /// Observes the applied entries.
    pub watch: Rc<dyn Watch>,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            snapshot_entries: 500,
            resend_ticks: 25,
            elections: Elections::ByTime,
            durability: Durability::Synced,
            watch: Rc::new(Unwatched),
        }
    }
}

/// Observes the entries that a node applies, for external checks.
pub trait Watch {
    /// The node applied this entry, which resulted in this state.
    fn applied(&self, index: u64, entry: &[u8], outbox: &Outbox);
    /// The node has applied all available entries, has just started, or has installed a snapshot.
    fn idle(&self, outbox: &Outbox);
}

struct Unwatched;

impl Watch for Unwatched {
    fn applied(&self, _: u64, _: &[u8], _: &Outbox) {}
    fn idle(&self, _: &Outbox) {}
}

/// Serves without end, or until the disk fails.
pub async fn serve<P: Providers>(
    world: P,
    id: u64,
    nodes: Vec<SocketAddr>,
    settings: Settings,
) -> Result<()> {
    let voters: Vec<u64> = (1..=nodes.len() as u64).collect();
    // Some disks tear writes within their reported sector size, and a failed write may leave any part of its bytes.
    let tail = TailModel::Evidence;
    let Settings { snapshot_entries, resend_ticks, elections, durability, watch } = settings;
    let relay = RelayOptions {
        resend_ticks_min: resend_ticks,
        resend_ticks_max: 8 * resend_ticks,
        ..RelayOptions::default()
    };
    // If a leader stepped down by itself, a new election would be needed that the script does not start.
    let checks_quorum = elections == Elections::ByTime;
    let options =
        NodeOptions { id, voters, snapshot_entries, elections, checks_quorum, tail, relay, durability };
    let node = Node::open(world.storage().clone(), options).await?;
    watch.idle(node.outbox());
    let at = nodes.get(usize::try_from(id - 1)?).ok_or("no node has this number")?;
    let listener = world.network().bind(*at).await?;
    let (wakeup, arrived) = (Notify::default(), Rc::new(RefCell::new(Vec::new())));
    let (acceptor, links, notify) = (world.clone(), Rc::clone(&arrived), wakeup.clone());
    drop(world.task().spawn("accept", async move {
        loop {
            match listener.accept().await {
                Ok((stream, _)) => links.borrow_mut().push(Link::over(&acceptor, stream, &notify)),
                // The connection was gone before it was accepted, or too many files are open. Try again later.
                Err(_) => acceptor.time().sleep(TICK).await,
            }
        }
    }));
    let others = (1..).zip(&nodes).filter(|(other, _)| *other != id);
    let peers = others.map(|(other, address)| (other, Link::to(&world, *address, &wakeup))).collect();
    let mut server = Server {
        node,
        watch,
        peers,
        clients: Vec::new(),
        streams: BTreeMap::new(),
        subscribing: Vec::new(),
        publishing: Vec::new(),
        tick: 0,
    };
    let mut next_tick = world.time().now();
    loop {
        server.clients.append(&mut arrived.borrow_mut());
        server.take_frames();
        let now = world.time().now();
        if now >= next_tick {
            // Missed ticks are not made up. A process that was paused did not wait for messages in that time.
            next_tick = (next_tick + TICK).max(now);
            server.tick += 1;
            server.node.tick();
        }
        server.persist().await?;
        server.apply()?;
        server.node.compact().await?;
        server.deliver();
        server.reply_to_committed();
        let wait = next_tick.saturating_sub(world.time().now());
        let _either = world.time().timeout(wait, wakeup.notified()).await;
    }
}

struct Server<S: samestep_provider_traits::StorageProvider> {
    node: Node<S>,
    watch: Rc<dyn Watch>,
    peers: BTreeMap<u64, Link>,
    /// All incoming connections: from clients, and from nodes that only send.
    clients: Vec<Link>,
    /// The connection for each subscription's events.
    streams: BTreeMap<SubscriptionId, Link>,
    /// Clients that wait for a subscription.
    subscribing: Vec<(Link, ClientId)>,
    /// Clients that wait for an event to be committed.
    publishing: Vec<(Link, ProducerId, u64)>,
    tick: u64,
}

impl<S: samestep_provider_traits::StorageProvider> Server<S> {
    fn take_frames(&mut self) {
        for link in self.clients.clone() {
            while let Some(frame) = link.take() {
                match ToNode::decode(&frame) {
                    Ok(message) => self.take(&link, message),
                    // The other end is neither a node nor a client. Only its connection ends.
                    Err(_) => link.close(),
                }
            }
        }
        self.clients.retain(Link::is_open);
    }

    fn take(&mut self, link: &Link, message: ToNode) {
        match message {
            ToNode::Raft(message) => return self.node.step(*message),
            ToNode::Campaign { newest_term, newest_index } => {
                // The request may be old, and another node may lead by now.
                if self.node.newest() == (newest_term, newest_index) {
                    self.node.campaign();
                }
                return;
            }
            ToNode::Status => {
                let ((newest_term, newest_index), serves) = (self.node.newest(), self.node.serves());
                return link.send(ToClient::Status { newest_term, newest_index, serves }.encode());
            }
            _ => {}
        }
        if !self.node.serves() {
            return link.send(ToClient::NotLeading.encode());
        }
        match message {
            ToNode::Raft(_) | ToNode::Campaign { .. } | ToNode::Status => {}
            ToNode::Subscribe { client } => {
                let change = Change::Subscribe {
                    client: client.as_bytes(),
                    fingerprint: fingerprint(),
                    token: Token::new([1; 16]),
                    stall: OverflowPolicy::Suspend,
                };
                // If it is lost, the client asks again. The token ensures that it gets the same subscription.
                let _lost = self.node.propose(&change);
                self.subscribing.push((link.clone(), client));
            }
            ToNode::Resume { client, token } => {
                let (id, now) = (self.node.id(), Tick::new(self.tick));
                let Some((relay, outbox)) = self.node.relay() else { return };
                // This node may be deposed without knowing it.
                match relay.handle_resume(outbox, &client, token, Leadership::Assumed, now) {
                    Ok((answer, token)) => {
                        link.send(ToClient::Answer { node: id, term: relay.term(), answer, token }.encode());
                        // A delayed request can replace a newer connection, whose client must then reconnect.
                        let previous = self.streams.insert(token.subscription(), link.clone());
                        previous.filter(|previous| !previous.is_same(link)).inspect(Link::close);
                    }
                    Err(_) => link.send(ToClient::NotLeading.encode()),
                }
            }
            ToNode::Publish { producer, number, payload } => {
                let producer = ProducerId::new(producer);
                let origin = Some(Origin { producer, number });
                let target = Target::Topic(fingerprint());
                let _lost = self.node.propose(&Change::Emit { target, origin, payload: &payload });
                self.publishing.push((link.clone(), producer, number));
            }
            ToNode::Acknowledge { subscription, through } => self.acknowledge(subscription, through),
        }
    }

    fn acknowledge(&mut self, subscription: SubscriptionId, through: Seq) {
        let Some((relay, outbox)) = self.node.relay() else { return };
        // An invalid acknowledgement is dropped. The client learns this when it reconnects.
        if let Ok(Some(change)) = relay.handle_ack(outbox, subscription, through) {
            let _lost = self.node.propose(&change);
        }
    }

    async fn persist(&mut self) -> Result<()> {
        while let Some(messages) = self.node.persist().await? {
            for message in messages {
                if let Some(link) = self.peers.get(&message.to) {
                    link.send(ToNode::Raft(Box::new(message)).encode()?);
                }
            }
        }
        Ok(())
    }

    fn apply(&mut self) -> Result<()> {
        loop {
            let entry = self.node.next_committed().map(|(_, entry)| entry.to_vec());
            match (self.node.apply_next()?, entry) {
                (Some((index, _)), Some(entry)) => {
                    self.watch.applied(index.get(), &entry, self.node.outbox());
                }
                _ => break,
            }
        }
        self.watch.idle(self.node.outbox());
        Ok(())
    }

    fn deliver(&mut self) {
        let now = Tick::new(self.tick);
        let Some((relay, outbox)) = self.node.relay() else { return };
        // The relay of a new term does not know the clients of the last one. They would wait for events forever.
        self.streams.retain(|subscription, link| {
            let is_connected = relay.is_connected(*subscription);
            if !is_connected {
                link.close();
            }
            is_connected
        });
        while let Some(output) = relay.poll(outbox, now) {
            if let Output::Overtaken { subscription } = output {
                // The client reconnects, and the answer names the missed events.
                self.streams.remove(&subscription).inspect(Link::close);
            }
            let Output::DeliverWithToken { delivery, token } = output else { continue };
            match self.streams.get(&delivery.subscription) {
                Some(link) if link.is_open() => {
                    link.send(ToClient::Deliver(Delivered::new(&delivery, token)).encode());
                }
                _ => {
                    if let Some(connection) = relay.connection(delivery.subscription) {
                        relay.handle_close(connection);
                    }
                }
            }
        }
    }

    /// Answers clients whose records are committed.
    fn reply_to_committed(&mut self) {
        let outbox = self.node.outbox();
        self.subscribing.retain(|(link, client)| match outbox.find(client, fingerprint()) {
            Some(subscription) => {
                link.send(ToClient::Subscribed { subscription }.encode());
                false
            }
            None => link.is_open(),
        });
        self.publishing.retain(|(link, producer, number)| {
            let is_committed = outbox.has_emitted(Origin { producer: *producer, number: *number });
            if is_committed {
                link.send(ToClient::Published { number: *number }.encode());
            }
            !is_committed && link.is_open()
        });
    }
}

pub(super) fn fingerprint() -> Fingerprint {
    Fingerprint::of_command(&[b"WATCH", b"orders"])
}

/// An election takes 14 to 22 ticks.
const TICK: Duration = Duration::from_millis(20);
