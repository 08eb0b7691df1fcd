//! A log in memory that feeds an outbox, with shorthands for its records.

use samestep_emission::{
    Applied, Change, ClientId, Delivery, DeliveryKind, Fingerprint, Index, Limits, NodeId, Origin, Outbox,
    Output, OverflowPolicy, Position, ProducerId, Reconnect, Record, Rejected, Relay, RelayOptions,
    ReplaySource, Seq, SubscriptionId, Target, Term, Tick, Token,
};

pub(crate) const TOKEN: Token = Token::new(*b"token of a tests");

/// A log whose entries are applied as they are appended.
#[derive(Clone)]
pub(crate) struct Log {
    pub(crate) entries: Vec<Vec<u8>>,
    pub(crate) outbox: Outbox,
}

impl Log {
    /// With the upgrade record, and an epoch in term 1.
    pub(crate) fn new() -> Self {
        let mut log = Self { entries: Vec::new(), outbox: Outbox::new() };
        log.upgrade();
        log.start_epoch(1);
        log
    }

    /// A log of version 0.1.0, with an epoch in term 1.
    pub(crate) fn without_upgrade() -> Self {
        let mut log = Self { entries: Vec::new(), outbox: Outbox::new() };
        log.start_epoch(1);
        log
    }

    pub(crate) fn upgrade(&mut self) {
        assert_eq!(self.append_entry(&Outbox::upgrade_record()), Ok(Applied::Upgraded));
    }

    pub(crate) fn append(&mut self, change: &Change<'_>) -> Result<Applied, Rejected> {
        let mut bytes = Vec::new();
        change.encode(&mut bytes).unwrap();
        self.append_entry(&bytes)
    }

    pub(crate) fn append_entry(&mut self, entry: &[u8]) -> Result<Applied, Rejected> {
        self.entries.push(entry.to_vec());
        self.outbox.apply_entry(Index::new(self.entries.len() as u64), entry).unwrap()
    }

    pub(crate) fn start_epoch(&mut self, term: u64) {
        self.append(&Change::StartEpoch { term: Term::new(term), node: NodeId::new(1) }).unwrap();
    }

    pub(crate) fn configure(&mut self, limits: Limits) {
        assert_eq!(self.append(&Change::Configure(limits)), Ok(Applied::Configured));
    }

    pub(crate) fn subscribe_as(
        &mut self,
        client: &str,
        fingerprint: u64,
        stall: OverflowPolicy,
    ) -> SubscriptionId {
        let client = client.as_bytes();
        let fingerprint = Fingerprint::new(fingerprint);
        match self.append(&Change::Subscribe { client, fingerprint, token: TOKEN, stall }) {
            Ok(Applied::Subscribed { subscription }) => subscription,
            other => panic!("not subscribed: {other:?}"),
        }
    }

    pub(crate) fn subscribe(&mut self, client: &str, fingerprint: u64) -> SubscriptionId {
        self.subscribe_as(client, fingerprint, OverflowPolicy::Suspend)
    }

    pub(crate) fn try_emit(
        &mut self,
        subscription: SubscriptionId,
        payload: &[u8],
    ) -> Result<Applied, Rejected> {
        self.append(&Change::Emit { target: Target::Subscription(subscription), origin: None, payload })
    }

    pub(crate) fn emit(&mut self, subscription: SubscriptionId, payload: &str) -> u64 {
        match self.try_emit(subscription, payload.as_bytes()) {
            Ok(Applied::Emitted { seq, .. }) => seq.get(),
            other => panic!("not emitted: {other:?}"),
        }
    }

    /// Emits `x` `count` times.
    pub(crate) fn emit_many(&mut self, subscription: SubscriptionId, count: u64) {
        for _ in 0..count {
            self.emit(subscription, "x");
        }
    }

    pub(crate) fn publish(&mut self, fingerprint: u64, payload: &str) -> Result<Applied, Rejected> {
        let target = Target::Topic(Fingerprint::new(fingerprint));
        self.append(&Change::Emit { target, origin: None, payload: payload.as_bytes() })
    }

    pub(crate) fn publish_as(
        &mut self,
        topic: u64,
        origin: Origin,
        payload: &[u8],
    ) -> Result<Applied, Rejected> {
        self.append(&Change::Emit {
            target: Target::Topic(Fingerprint::new(topic)),
            origin: Some(origin),
            payload,
        })
    }

    pub(crate) fn produce(
        &mut self,
        subscription: SubscriptionId,
        producer: u64,
        number: u64,
    ) -> Result<Applied, Rejected> {
        let origin = Some(Origin { producer: ProducerId::new(producer), number });
        self.append(&Change::Emit { target: Target::Subscription(subscription), origin, payload: b"x" })
    }

    pub(crate) fn ack(&mut self, subscription: SubscriptionId, through: u64) -> Result<Applied, Rejected> {
        self.append(&Change::Acknowledge { subscription, through: Seq::new(through) })
    }

    pub(crate) fn compact(
        &mut self,
        subscription: SubscriptionId,
        through: u64,
        snapshot: &str,
    ) -> Result<Applied, Rejected> {
        let snapshot = snapshot.as_bytes();
        self.append(&Change::Compact { subscription, through: Seq::new(through), snapshot })
    }

    pub(crate) fn evict(&mut self, subscription: SubscriptionId, through: u64) -> Result<Applied, Rejected> {
        self.append(&Change::Evict { subscription, through: Seq::new(through) })
    }

    pub(crate) fn rebind(
        &mut self,
        subscription: SubscriptionId,
        from: &str,
        to: &str,
    ) -> Result<Applied, Rejected> {
        self.append(&Change::Rebind {
            subscription,
            from: from.as_bytes(),
            token: TOKEN,
            to: to.as_bytes(),
            next_token: TOKEN,
        })
    }

    /// The request of a client that has processed events of the current epoch up to `seq`.
    pub(crate) fn request(&self, subscription: SubscriptionId, client: &str, seq: u64) -> Reconnect {
        let epoch =
            if seq == 0 { samestep_emission::Epoch::new(0) } else { self.outbox.leader_epoch().epoch };
        Reconnect {
            subscription,
            client: ClientId::new(client).unwrap(),
            position: Position { epoch, seq: Seq::new(seq) },
        }
    }

    /// Position and payload of the subscription's pending events.
    pub(crate) fn pending(&self, subscription: SubscriptionId) -> Vec<(u64, String)> {
        let found = self.outbox.subscription(subscription).unwrap();
        let events =
            (found.floor().get() + 1..=found.emitted().get()).map(|seq| found.event(Seq::new(seq)).unwrap());
        events.map(|event| (event.seq.get(), text(event.payload))).collect()
    }
}

/// Reads the entries of a log. Like a real log, it starts after the pruned entries without an error.
pub(crate) struct Source<'a> {
    entries: &'a [Vec<u8>],
    read: u64,
    pruned: u64,
}

impl<'a> Source<'a> {
    pub(crate) fn new(entries: &'a [Vec<u8>], after: u64, pruned: u64) -> Self {
        Self { entries, read: after.max(pruned), pruned }
    }
}

impl ReplaySource for Source<'_> {
    type Error = std::convert::Infallible;

    fn next_record(&mut self) -> Result<Option<Record<'_>>, Self::Error> {
        let payload = self.entries.get(usize::try_from(self.read).unwrap());
        self.read += 1;
        Ok(payload.map(|payload| Record { index: Index::new(self.read), payload }))
    }

    fn pruned_through(&self) -> Option<Index> {
        (self.pruned > 0).then_some(Index::new(self.pruned))
    }
}

/// A relay for the outbox's current term, with short delays.
pub(crate) fn relay(log: &Log) -> Relay {
    Relay::new(log.outbox.leader_epoch().term, options()).unwrap()
}

pub(crate) fn options() -> RelayOptions {
    RelayOptions { window_entries: 100, resend_ticks_min: 1, resend_ticks_max: 8, stall_ticks: None }
}

/// Everything that is delivered at `tick`: position and payload, with a `*` before a snapshot.
pub(crate) fn deliveries(relay: &mut Relay, log: &mut Log, tick: u64) -> Vec<(u64, String)> {
    let mut all = Vec::new();
    while let Some(output) = relay.poll(&mut log.outbox, Tick::new(tick)) {
        match output {
            Output::Deliver(delivery) => all.push(summary(&delivery)),
            other => panic!("no delivery: {other:?}"),
        }
    }
    all
}

pub(crate) fn summary(delivery: &Delivery<'_>) -> (u64, String) {
    let mark = if delivery.kind == DeliveryKind::Snapshot { "*" } else { "" };
    (delivery.seq.get(), format!("{mark}{}", text(delivery.payload)))
}

pub(crate) fn text(payload: &[u8]) -> String {
    String::from_utf8(payload.to_vec()).unwrap()
}

/// The expected result of [`deliveries`], from `[(1, "a"), ..]`.
pub(crate) fn events(expected: &[(u64, &str)]) -> Vec<(u64, String)> {
    expected.iter().map(|(seq, payload)| (*seq, (*payload).to_owned())).collect()
}
