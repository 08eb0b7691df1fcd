//! The state that survives crashes, the expected events, and the transport.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::time::Duration;

use samestep_emission::{
    Answer, Applied, Change, ClientId, Delivery, Fingerprint, Index, Limits, Origin, Outbox, Position,
    ResumeToken, Seq, Token,
};
use samestep_provider_traits::{NetworkProvider, RandomProvider, TimeProvider, UdpSocket};
use samestep_sim::{SimContext, SimUdpSocket};

use super::POLICIES;

pub(super) struct Shared {
    /// The committed entries, each with the snapshot after it.
    pub(super) log: RefCell<Vec<(Vec<u8>, Vec<u8>)>>,
    /// The token that each subscriber has stored.
    pub(super) tokens: RefCell<Vec<ResumeToken>>,
    /// The emitted events, in order.
    pub(super) events: RefCell<Vec<Origin>>,
    /// A replica that never restarts.
    outbox: RefCell<Outbox>,
    /// A datagram carries an index in this list.
    messages: RefCell<Vec<Message>>,
}

/// A message. `connection` is a random number of the subscriber.
#[derive(Clone, Copy)]
pub(super) enum Message {
    Publish(Origin),
    Published(Origin),
    Resume { subscriber: usize, connection: u64, token: ResumeToken },
    Answer { connection: u64, answer: Answer, token: ResumeToken },
    Deliver { connection: u64, delivery: Delivery<'static>, payload: [u8; 16], token: ResumeToken },
    Heartbeat { connection: u64 },
    Acknowledge { subscriber: usize, through: Seq },
}

impl Shared {
    pub(super) fn new(limits: Limits) -> Self {
        let (log, tokens, events, outbox, messages) = Default::default();
        let shared = Self { log, tokens, events, outbox, messages };
        shared.commit_entry(Outbox::upgrade_record());
        shared.commit(&Change::Configure(limits));
        for (subscriber, stall) in POLICIES.into_iter().enumerate() {
            let (client, token) = (client(subscriber), Token::new([1; 16]));
            let change = Change::Subscribe { client: client.as_bytes(), fingerprint: topic(), token, stall };
            let Some(Applied::Subscribed { subscription }) = shared.commit(&change) else {
                panic!("the subscription must be accepted");
            };
            shared.tokens.borrow_mut().push(ResumeToken::new(subscription, topic(), Position::START));
        }
        shared
    }

    /// Appends a change to the log, and checks that an event is emitted exactly if it is new and accepted.
    pub(super) fn commit(&self, change: &Change<'_>) -> Option<Applied> {
        let mut entry = Vec::new();
        change.encode(&mut entry).unwrap();
        let applied = self.commit_entry(entry);
        if let Change::Emit { origin: Some(origin), .. } = change {
            let mut events = self.events.borrow_mut();
            assert_eq!(applied == Some(Applied::Duplicate), events.contains(origin), "wrong deduplication");
            if matches!(applied, Some(Applied::Published { .. })) {
                events.push(*origin);
            }
        }
        applied
    }

    fn commit_entry(&self, entry: Vec<u8>) -> Option<Applied> {
        let (mut log, mut outbox) = (self.log.borrow_mut(), self.outbox.borrow_mut());
        let applied = outbox.apply_entry(Index::new(log.len() as u64 + 1), &entry).unwrap();
        log.push((entry, outbox.snapshot()));
        applied.ok()
    }

    /// The payload of the event at `seq`. All subscriptions get all events.
    pub(super) fn payload_at(&self, seq: Seq) -> [u8; 16] {
        payload(self.events.borrow()[usize::try_from(seq.get() - 1).unwrap()])
    }

    pub(super) fn is_drained(&self) -> bool {
        let events = self.events.borrow().len() as u64;
        self.outbox.borrow().pending_entries() == 0
            && self.tokens.borrow().iter().all(|token| token.position().seq.get() == events)
    }
}

pub(super) struct Socket<'a> {
    node: &'a SimContext,
    shared: &'a Shared,
    udp: SimUdpSocket,
}

impl<'a> Socket<'a> {
    pub(super) async fn bind(node: &'a SimContext, shared: &'a Shared) -> Self {
        Self { node, shared, udp: node.network().bind_udp((node.my_ip(), PORT).into()).await.unwrap() }
    }

    pub(super) async fn send(&self, to: SocketAddr, message: Message) {
        let index = self.shared.messages.borrow().len();
        self.shared.messages.borrow_mut().push(message);
        let _maybe_lost = self.udp.send_to(index.to_le_bytes().to_vec(), to).await;
    }

    /// The next message, or `None` after a [`TICK`].
    pub(super) async fn receive(&self) -> Option<(SocketAddr, Message)> {
        let receive = self.udp.recv_from(Box::new([0; size_of::<usize>()]));
        let (received, index) = self.node.time().timeout(TICK, receive).await.ok()?;
        Some((received.ok()?.1, self.shared.messages.borrow()[usize::from_le_bytes(*index)]))
    }

    pub(super) fn random_broker(&self) -> SocketAddr {
        let number = self.node.random().random_range(0..2);
        (self.node.get_peers_with_prefix("broker").nth(number).unwrap().ip, PORT).into()
    }
}

pub(super) fn client(subscriber: usize) -> ClientId {
    ClientId::new(format!("subscriber {subscriber}")).unwrap()
}

pub(super) fn topic() -> Fingerprint {
    Fingerprint::of_command(&[b"orders"])
}

pub(super) fn payload(origin: Origin) -> [u8; 16] {
    (u128::from(origin.producer.get()) << 64 | u128::from(origin.number)).to_le_bytes()
}

pub(super) const TICK: Duration = Duration::from_millis(50);
const PORT: u16 = 7;
