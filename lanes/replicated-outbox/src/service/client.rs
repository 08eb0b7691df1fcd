//! A client that publishes numbered events, and processes their deliveries.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use samestep_emission::{ClientId, Delivery, Position, Receiver, ResumeToken, Resumption, Verdict};
use samestep_provider_traits::{Providers, TimeProvider};

use super::Result;
use super::link::{Link, Notify};
use super::server::fingerprint;
use super::wire::{Delivered, ToClient, ToNode};

/// The state of the client.
#[derive(Debug)]
pub struct Progress {
    /// The node that it is connected to, and the term in which that node leads.
    pub leader: Option<(u64, u64)>,
    /// Events whose publication has begun.
    pub begun: u64,
    /// Events that a leader has reported as committed.
    pub published: u64,
    /// Processed events. Each was checked to be the next one.
    pub processed: u64,
    /// Deliveries of events that were already processed.
    pub duplicates: u64,
    /// Deliveries from deposed leaders.
    pub fenced: u64,
    /// Number of connections to a leader.
    pub connections: u64,
    /// The error with which the client ended; empty if there is none.
    pub failure: String,
    /// Set by the caller: number of the last event to publish.
    pub allowed: u64,
    /// Set by the caller: the client ends after the events that have begun.
    pub is_stopping: bool,
}

impl Default for Progress {
    fn default() -> Self {
        Self {
            leader: None,
            begun: 0,
            published: 0,
            processed: 0,
            duplicates: 0,
            fenced: 0,
            connections: 0,
            failure: String::new(),
            allowed: u64::MAX,
            is_stopping: false,
        }
    }
}

impl Progress {
    /// Whether every event that has begun is published and processed.
    pub fn is_done(&self) -> bool {
        self.published == self.begun && self.processed == self.begun
    }
}

/// Settings of the client.
pub struct ClientOptions {
    /// Minimum time between two events.
    pub gap: Duration,
    /// Delay before the client tries the next node.
    pub retry: Duration,
    /// The handling of events that were already processed.
    pub duplicates: Duplicates,
    /// Called for each processed delivery.
    pub watch: Rc<dyn Fn(&Delivery<'_>)>,
}

impl Default for ClientOptions {
    fn default() -> Self {
        Self { gap: Duration::ZERO, retry: RETRY, duplicates: Duplicates::Dropped, watch: Rc::new(|_| {}) }
    }
}

/// What to do with an event that was already processed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Duplicates {
    /// Drop it, as the receiver says.
    Dropped,
    /// Process it again: the planted bug that a simulation must find.
    Processed,
}

/// Publishes and processes events until it is asked to end and every published event is processed.
pub async fn run<P: Providers>(
    world: P,
    nodes: Vec<SocketAddr>,
    options: ClientOptions,
    progress: Rc<RefCell<Progress>>,
) -> Result<()> {
    let client = ClientId::new("shop")?;
    let mut receiver: Option<Receiver> = None;
    let (mut next_node, wakeup) = (0, Notify::default());
    loop {
        let address = nodes[next_node % nodes.len()];
        next_node += 1;
        let link = Link::to(&world, address, &wakeup);
        let connected = converse(&world, &link, &wakeup, &client, &mut receiver, &options, &progress).await;
        link.close();
        let connected = connected.inspect_err(|error| progress.borrow_mut().failure = error.to_string())?;
        if let Some(receiver) = &mut receiver {
            receiver.handle_disconnect();
        }
        progress.borrow_mut().leader = None;
        if connected == Ended::Done {
            return Ok(());
        }
        world.time().sleep(options.retry).await;
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ended {
    /// Every event is processed.
    Done,
    /// This node does not lead, or is gone.
    TryAnotherNode,
}

/// Communicates with one node as long as it answers.
async fn converse<P: Providers>(
    world: &P,
    link: &Link,
    wakeup: &Notify,
    client: &ClientId,
    receiver: &mut Option<Receiver>,
    options: &ClientOptions,
    progress: &Rc<RefCell<Progress>>,
) -> Result<Ended> {
    let time = world.time();
    let started = time.now();
    while !link.is_open() {
        if time.now() > started + CONNECT {
            return Ok(Ended::TryAnotherNode);
        }
        let _either = time.timeout(POLL_INTERVAL, wakeup.notified()).await;
    }
    link.send(match receiver.as_ref().and_then(Receiver::token) {
        Some(token) => ToNode::Resume { client: client.clone(), token }.encode()?,
        None => ToNode::Subscribe { client: client.clone() }.encode()?,
    });
    let (mut heard_at, mut published_at, mut publishing) = (time.now(), Duration::ZERO, None);
    while link.is_open() && time.now() < heard_at + RESPONSE_TIMEOUT {
        while let Some(frame) = link.take() {
            heard_at = time.now();
            match ToClient::decode(&frame)? {
                ToClient::NotLeading => return Ok(Ended::TryAnotherNode),
                ToClient::Status { .. } => {}
                ToClient::Subscribed { subscription } => {
                    let token = ResumeToken::new(subscription, fingerprint(), Position::START);
                    link.send(ToNode::Resume { client: client.clone(), token }.encode()?);
                    *receiver = Some(Receiver::resume(client.clone(), token));
                }
                ToClient::Answer { node, term, answer, token } => {
                    let Some(receiver) = receiver else { continue };
                    match receiver.handle_resumed(answer, token) {
                        Resumption::Continue => {}
                        Resumption::Mismatch => return Ok(Ended::TryAnotherNode),
                        other => return Err(format!("the cluster has lost committed data: {other:?}").into()),
                    }
                    let mut progress = progress.borrow_mut();
                    progress.connections += 1;
                    progress.leader = Some((node, term.get()));
                }
                ToClient::Published { number } => {
                    let mut progress = progress.borrow_mut();
                    progress.published = progress.published.max(number);
                }
                ToClient::Deliver(delivered) => {
                    let Some(receiver) = receiver else { continue };
                    process(receiver, &delivered, options, &mut progress.borrow_mut())?;
                }
            }
        }
        let Some(receiver) = receiver.as_mut() else {
            let _either = time.timeout(POLL_INTERVAL, wakeup.notified()).await;
            continue;
        };
        if receiver.needs_reconnect() && progress.borrow().leader.is_some() {
            return Ok(Ended::TryAnotherNode);
        }
        if let Some(through) = receiver.poll_ack() {
            let subscription = receiver.request().subscription;
            link.send(ToNode::Acknowledge { subscription, through }.encode()?);
        }
        {
            let mut progress = progress.borrow_mut();
            if progress.is_stopping && progress.is_done() {
                return Ok(Ended::Done);
            }
            // One event at a time: the next starts when this one is committed. An unanswered event is published
            // again.
            let is_due = progress.published < progress.begun
                || !progress.is_stopping
                    && progress.begun < progress.allowed
                    && time.now() >= published_at + options.gap;
            let number = progress.published + 1;
            if progress.leader.is_some() && is_due && publishing != Some(number) {
                (publishing, published_at, progress.begun) = (Some(number), time.now(), number);
                let payload = payload(number);
                link.send(ToNode::Publish { producer: PRODUCER, number, payload }.encode()?);
            }
        }
        let _either = time.timeout(POLL_INTERVAL, wakeup.notified()).await;
    }
    Ok(Ended::TryAnotherNode)
}

/// Checks that each event is the successor of the last.
fn process(
    receiver: &mut Receiver,
    delivered: &Delivered,
    options: &ClientOptions,
    progress: &mut Progress,
) -> Result<()> {
    let delivery = &delivered.as_delivery();
    match receiver.handle_delivery(delivery) {
        Verdict::Duplicate if options.duplicates == Duplicates::Dropped => progress.duplicates += 1,
        Verdict::Process | Verdict::Duplicate => {
            let number = progress.processed + 1;
            if delivery.payload != payload(number) {
                let found = delivery.payload.escape_ascii();
                return Err(
                    format!("expected event {number}, got {found}: an event was lost or duplicated").into()
                );
            }
            progress.processed = number;
            (options.watch)(delivery);
            receiver.confirm_with_token(delivery, delivered.token);
        }
        Verdict::Fenced => progress.fenced += 1,
        Verdict::Replace => return Err("a snapshot, though nothing was compacted".into()),
        // The node sends it again.
        Verdict::Gap | Verdict::Foreign | Verdict::Unexpected => {}
    }
    Ok(())
}

/// The payload of event `number`.
pub(super) fn payload(number: u64) -> Vec<u8> {
    format!("order {number}").into_bytes()
}

const PRODUCER: u64 = 1;
const CONNECT: Duration = Duration::from_millis(200);
/// Delay before the next node is tried.
const RETRY: Duration = Duration::from_millis(2);
/// Polling interval for conditions that depend only on time.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Time without any frame after which another node is tried.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
