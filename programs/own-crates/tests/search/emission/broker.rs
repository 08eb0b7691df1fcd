//! A replica. It takes the lead at each boot and at random, and lags behind the log.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;

use programs_common::Fallible;
use samestep_emission::{
    Change, Delivery, Index, Leadership, NodeId, Outbox, Output, Relay, RelayOptions, SubscriptionId, Target,
    Term, Tick,
};
use samestep_provider_traits::{RandomProvider, TimeProvider};
use samestep_sim::{SimContext, assert_sometimes};

use super::shared::{Message, Shared, Socket, TICK, client, payload, topic};
use super::{FAULTS, POLICIES};

pub(super) async fn serve(node: SimContext, shared: Rc<Shared>, window: u64) -> Fallible {
    let socket = Socket::bind(&node, &shared).await;
    let one_in = |count: u32| node.random().random_range(0..count) == 0;
    // Any snapshot after the subscriptions will do.
    let snapshot = node.random().random_range(1 + POLICIES.len()..shared.log.borrow().len());
    let mut outbox = Outbox::restore(&shared.log.borrow()[snapshot].1)?;
    loop {
        let term = Term::new(shared.log.borrow().len() as u64);
        shared.commit(&Change::StartEpoch { term, node: NodeId::new(node.number() as u64) });
        let options = RelayOptions::default().window_entries(window).resend_ticks_min(4).resend_ticks_max(40);
        let (relay, streams) = (Relay::new(term, options)?, BTreeMap::new());
        let mut broker = Broker { shared: &shared, outbox: &mut outbox, relay, streams, out: Vec::new() };
        let mut heartbeat = 0;
        while node.time().simulation_time() > FAULTS || !one_in(400) {
            let message = socket.receive().await;
            let now = u64::try_from(node.time().now().as_millis() / TICK.as_millis())?;
            if !one_in(3) {
                broker.catch_up();
            }
            if let Some((from, message)) = message {
                broker.handle(from, message, Tick::new(now));
            }
            if one_in(200) {
                broker.compact();
            }
            broker.deliver(Tick::new(now));
            if now >= heartbeat {
                heartbeat = now + 4;
                broker.send_heartbeats();
            }
            for (to, message) in std::mem::take(&mut broker.out) {
                socket.send(to, message).await;
            }
        }
    }
}

/// A broker during one term.
struct Broker<'a> {
    shared: &'a Shared,
    outbox: &'a mut Outbox,
    relay: Relay,
    streams: BTreeMap<SubscriptionId, (SocketAddr, u64)>,
    out: Vec<(SocketAddr, Message)>,
}

impl Broker<'_> {
    fn catch_up(&mut self) {
        let applied = self.outbox.applied().get();
        let log = self.shared.log.borrow();
        for (index, (entry, snapshot)) in (applied + 1..).zip(&log[usize::try_from(applied).unwrap()..]) {
            let _maybe_rejected = self.outbox.apply_entry(Index::new(index), entry).unwrap();
            assert!(self.outbox.snapshot() == *snapshot, "the replicas differ after entry {index}");
        }
    }

    fn handle(&mut self, from: SocketAddr, message: Message, now: Tick) {
        match message {
            Message::Publish(origin) if self.outbox.has_emitted(origin) => {
                self.out.push((from, Message::Published(origin)));
            }
            Message::Publish(origin) => {
                let (target, payload) = (Target::Topic(topic()), &payload(origin));
                let applied = self.shared.commit(&Change::Emit { target, origin: Some(origin), payload });
                assert_sometimes!(applied.is_none(), "an event is rejected");
            }
            Message::Resume { subscriber, connection, token } => {
                // A duplicate datagram is not a second request on the connection.
                if self.streams.get(&token.subscription()) == Some(&(from, connection)) {
                    return;
                }
                let client = client(subscriber);
                let resumed = self.relay.handle_resume(self.outbox, &client, token, Leadership::Assumed, now);
                if let Ok((answer, token)) = resumed {
                    self.streams.insert(token.subscription(), (from, connection));
                    self.out.push((from, Message::Answer { connection, answer, token }));
                }
            }
            Message::Acknowledge { subscriber, through } => {
                let subscription = self.shared.tokens.borrow()[subscriber].subscription();
                if let Ok(Some(change)) = self.relay.handle_ack(self.outbox, subscription, through) {
                    self.shared.commit(&change);
                }
            }
            _ => unreachable!("the message is for a client"),
        }
    }

    /// Replaces the events of the last subscriber with a snapshot, which is the payload of the newest one.
    fn compact(&self) {
        let (subscription, found) = self.outbox.subscriptions().last().unwrap();
        let through = found.emitted();
        if through.get() > 0 {
            self.shared.commit(&Change::Compact {
                subscription,
                through,
                snapshot: &self.shared.payload_at(through),
            });
        }
    }

    fn deliver(&mut self, now: Tick) {
        while let Some(output) = self.relay.poll(self.outbox, now) {
            match output {
                Output::DeliverWithToken { delivery, token } => {
                    let (to, connection) = self.streams[&delivery.subscription];
                    let Delivery { subscription, fingerprint, term, epoch, seq, kind, payload } = delivery;
                    let delivery =
                        Delivery { subscription, fingerprint, term, epoch, seq, kind, payload: &[] };
                    let payload = payload.try_into().unwrap();
                    self.out.push((to, Message::Deliver { connection, delivery, payload, token }));
                }
                Output::Overtaken { subscription } => _ = self.streams.remove(&subscription),
                other => panic!("unexpected output {other:?}"),
            }
        }
    }

    /// A subscriber stays while it gets heartbeats, so a reconnect cannot hide a relay that has stopped.
    fn send_heartbeats(&mut self) {
        if self.relay.leads(self.outbox) {
            let streams = self.streams.values();
            self.out.extend(streams.map(|&(to, connection)| (to, Message::Heartbeat { connection })));
        }
    }
}
