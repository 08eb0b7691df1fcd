//! A producer and a client on a cluster, and a fault at a chosen moment.

use samestep_emission::{
    Change, ClientId, Delivery, Fingerprint, Origin, Output, OverflowPolicy, ProducerId, Target, Tick,
    Verdict,
};
use samestep_lanes_emission::{Client, Rng, TOKEN, expect};
use samestep_replay_traits::{LaneError, Seed};

use super::cluster::Cluster;

/// A moment between two steps of an event's path through the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Window {
    /// The leader has the producer's request, and has not proposed it.
    BeforePropose,
    /// The event is committed, but the leader has not applied it or answered the producer.
    AfterCommit,
    /// The leader's relay has returned the delivery, but it is not sent.
    BeforeSend,
    /// The client has the event, but the leader has no acknowledgement.
    AfterSend,
    /// The leader has the acknowledgement, but has not proposed it.
    AfterAck,
    /// The acknowledgement is committed, but no event is freed.
    BeforePurge,
}

/// A fault of the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fault {
    /// Its power fails, and it restarts before an election.
    Restart,
    /// Its power fails, and it restarts long after another leader was elected.
    Failover,
    /// It is cut off from the other nodes, but not from the client, and does not notice.
    Partition,
}

/// The fault to inject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Plan {
    Nothing,
    /// The fault strikes after the window has passed this many times.
    Window {
        window: Window,
        fault: Fault,
        passes: u64,
    },
}

pub(super) struct Drive {
    pub(super) cluster: Cluster,
    pub(super) client: Client,
    rng: Rng,
    events: u64,
    plan: Plan,
    passes: u64,
    /// Whether the fault has struck.
    pub(super) is_hit: bool,
    /// The node that is cut off, and the tick at which it reconnects.
    heals: Option<(u64, u64)>,
    pub(super) client_at: Option<u64>,
    progress_at: u64,
    /// The node that got the producer's current event, and the tick.
    proposed: Option<(u64, u64)>,
    pub(super) number: u64,
    /// One message between client and node in this many is lost; 0 for none.
    pub(super) lost_one_in: u64,
}

impl Drive {
    /// Starts with a leader and one subscription of one client.
    pub(super) fn new(mut cluster: Cluster, seed: Seed, events: u64, plan: Plan) -> Result<Self, LaneError> {
        let client_id = ClientId::new(CLIENT)?;
        let fingerprint = Fingerprint::new(FINGERPRINT);
        let subscribe = Change::Subscribe {
            client: CLIENT.as_bytes(),
            fingerprint,
            token: TOKEN,
            stall: OverflowPolicy::Suspend,
        };
        let mut subscription = None;
        while subscription.is_none() {
            if cluster.tick > TICKS_MAX {
                return Err(LaneError::failed("the client could not subscribe"));
            }
            let leader = cluster.elect()?;
            if let Some(node) = cluster.node(leader) {
                // A lost proposal is repeated. With the same token it is the same subscription.
                let _lost = node.propose_change(&subscribe);
            }
            cluster.run(30)?;
            let leader = cluster.elect()?;
            subscription = cluster.outbox(leader).and_then(|outbox| outbox.find(&client_id, fingerprint));
        }
        let id = subscription.ok_or_else(|| LaneError::failed("the subscription is missing"))?;
        Ok(Self {
            client: Client::new(id, CLIENT)?,
            rng: Rng::new(seed.fork("drive")),
            events,
            plan,
            passes: 0,
            is_hit: false,
            heals: None,
            client_at: None,
            progress_at: cluster.tick,
            proposed: None,
            number: 1,
            lost_one_in: 8,
            cluster,
        })
    }

    /// Runs until every event is processed and acknowledged and all nodes agree. Calls `visit` with every delivery to
    /// the client.
    pub(super) fn run(&mut self, mut visit: impl FnMut(&Delivery<'_>, Verdict)) -> Result<(), LaneError> {
        let end = self.cluster.tick + TICKS_MAX;
        while !self.is_done() {
            if self.cluster.tick > end {
                let (done, of) = (self.client.processed.len(), self.events);
                return Err(LaneError::failed(format!(
                    "only {done} of {of} events were processed after {TICKS_MAX} ticks"
                )));
            }
            self.step(&mut visit)?;
        }
        self.check()
    }

    /// Runs one tick of all nodes, the client and the producer.
    pub(super) fn step(&mut self, visit: &mut impl FnMut(&Delivery<'_>, Verdict)) -> Result<(), LaneError> {
        self.cluster.tick()?;
        if let Some((node, at)) = self.heals
            && at <= self.cluster.tick
        {
            self.cluster.bus.heal(node);
            self.heals = None;
        }
        for id in self.cluster.ids() {
            self.apply(id)?;
        }
        self.connect()?;
        for id in self.cluster.ids() {
            self.deliver_due(id, visit)?;
        }
        self.acknowledge();
        self.produce();
        Ok(())
    }

    fn is_done(&self) -> bool {
        let is_done = self.client.processed.len() as u64 >= self.events && self.heals.is_none();
        let first = self.cluster.outbox(1);
        is_done && self.cluster.agrees() && first.is_some_and(|outbox| outbox.pending_entries() == 0)
    }

    /// Applies entries one by one, so that the fault can strike before each.
    fn apply(&mut self, id: u64) -> Result<(), LaneError> {
        while let Some(node) = self.cluster.node(id) {
            let serves = node.serves();
            let Some((_, change)) = node.next_committed() else { break };
            let window = match change {
                Some(Change::Emit { .. }) => Some(Window::AfterCommit),
                Some(Change::Acknowledge { .. }) => Some(Window::BeforePurge),
                _ => None,
            };
            if serves && window.is_some_and(|window| self.strike(window, id)) {
                return Ok(());
            }
            self.cluster.apply_one(id)?;
        }
        // Makes a snapshot if one is due.
        self.cluster.apply(id)
    }

    /// Connects the client to a serving node, if it has none or makes no progress.
    fn connect(&mut self) -> Result<(), LaneError> {
        let tick = self.cluster.tick;
        let has_node =
            self.client_at.is_some_and(|id| self.cluster.node(id).is_some_and(|node| node.serves()));
        if has_node && self.progress_at + TIMEOUT_TICKS > tick && !self.client.receiver.needs_reconnect() {
            return Ok(());
        }
        self.client.receiver.handle_disconnect();
        let ids = self.cluster.ids();
        let from = self.client_at.map_or(0, |id| usize::try_from(id).unwrap_or(0));
        let next = (0..ids.len()).map(|step| ids[(from + step) % ids.len()]);
        let next = next.into_iter().find(|&id| self.cluster.node(id).is_some_and(|node| node.serves()));
        self.client_at = next;
        self.progress_at = tick;
        let Some((relay, outbox)) = next.and_then(|id| self.cluster.relay(id)) else { return Ok(()) };
        let answer = relay.handle_reconnect(outbox, &self.client.receiver.request(), Tick::new(tick))?;
        let term = relay.term();
        self.client.receiver.handle_answer(answer, term);
        Ok(())
    }

    fn deliver_due(
        &mut self,
        id: u64,
        visit: &mut impl FnMut(&Delivery<'_>, Verdict),
    ) -> Result<(), LaneError> {
        let tick = Tick::new(self.cluster.tick);
        loop {
            // The node is looked up each time, because a fault may have stopped it.
            let Some((relay, outbox)) = self.cluster.relay(id) else { return Ok(()) };
            let Some(output) = relay.poll(outbox, tick) else { return Ok(()) };
            let Output::Deliver(delivery) = output else {
                return Err(LaneError::failed(format!("expected a delivery, not {output:?}")));
            };
            let payload = delivery.payload.to_vec();
            let delivery = Delivery { payload: &payload, ..delivery };
            if self.strike(Window::BeforeSend, id) {
                return Ok(());
            }
            if self.is_lost() {
                continue;
            }
            let verdict = self.client.receive(&delivery);
            visit(&delivery, verdict);
            if verdict == Verdict::Process {
                self.progress_at = self.cluster.tick;
            }
            if self.strike(Window::AfterSend, id) {
                return Ok(());
            }
        }
    }

    fn acknowledge(&mut self) {
        let Some(id) = self.client_at else { return };
        let Some(through) = self.client.receiver.poll_ack() else { return };
        if self.is_lost() || self.cluster.node(id).is_none() || self.strike(Window::AfterAck, id) {
            return;
        }
        let subscription = self.client.receiver.request().subscription;
        let Some((relay, outbox)) = self.cluster.relay(id) else { return };
        // If the node no longer leads, the acknowledgement is lost.
        if let Ok(Some(change)) = relay.handle_ack(outbox, subscription, through)
            && let Some(node) = self.cluster.node(id)
        {
            let _lost = node.propose_change(&change);
        }
    }

    /// The producer proposes its next event, or the last one again if it gets no answer.
    fn produce(&mut self) {
        let tick = self.cluster.tick;
        let producer = ProducerId::new(1);
        if let Some((proposer, at)) = self.proposed {
            let is_emitted =
                self.cluster.outbox(proposer).is_some_and(|found| found.producer(producer) >= self.number);
            if is_emitted {
                self.number += 1;
                self.proposed = None;
            } else if at + TIMEOUT_TICKS > tick {
                return;
            }
        }
        if self.number > self.events || self.rng.one_in(3) {
            return;
        }
        let Some(leader) = self.cluster.leader() else { return };
        self.proposed = Some((leader, tick));
        if self.strike(Window::BeforePropose, leader) {
            return;
        }
        let payload = payload(self.number);
        let target = Target::Topic(Fingerprint::new(FINGERPRINT));
        let origin = Some(Origin { producer, number: self.number });
        if let Some(node) = self.cluster.node(leader) {
            let _lost = node.propose_change(&Change::Emit { target, origin, payload: &payload });
        }
    }

    /// Whether the fault strikes now.
    fn strike(&mut self, window: Window, id: u64) -> bool {
        let Plan::Window { window: chosen, fault, passes } = self.plan else { return false };
        if window != chosen || self.is_hit {
            return false;
        }
        self.passes += 1;
        if self.passes <= passes {
            return false;
        }
        self.is_hit = true;
        self.inject(id, fault);
        true
    }

    pub(super) fn inject(&mut self, id: u64, fault: Fault) {
        match fault {
            Fault::Restart => self.cluster.kill(id, 2),
            Fault::Failover => self.cluster.kill(id, DOWN_TICKS),
            Fault::Partition => {
                self.cluster.bus.cut_off(id);
                self.heals = Some((id, self.cluster.tick + DOWN_TICKS));
            }
        }
    }

    fn is_lost(&mut self) -> bool {
        self.lost_one_in > 0 && self.rng.one_in(self.lost_one_in)
    }

    /// Checks that each event was processed once, in order.
    fn check(&self) -> Result<(), LaneError> {
        let expected: Vec<(u64, Vec<u8>)> = (1..=self.events).map(|seq| (seq, payload(seq))).collect();
        expect("processed", &self.client.processed, &expected)
    }
}

/// The payload of event `number`, from 1.
fn payload(number: u64) -> Vec<u8> {
    format!("val-{}", number - 1).into_bytes()
}

const CLIENT: &str = "c1";
const FINGERPRINT: u64 = 424_242;
/// Ticks without progress after which client and producer try another node.
const TIMEOUT_TICKS: u64 = 40;
/// Ticks that a node is down or cut off: long enough for several elections.
const DOWN_TICKS: u64 = 120;
const TICKS_MAX: u64 = 5000;
