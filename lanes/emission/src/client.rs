//! A client that records its deliveries.

use samestep_emission::{
    Answer, ClientId, Delivery, Epoch, Outbox, Output, Position, Receiver, Relay, Resumption, Seq,
    SubscriptionId, Term, Tick, Verdict,
};
use samestep_replay_traits::LaneError;

/// A client that processes every event at once.
#[derive(Clone, Debug)]
pub struct Client {
    /// The state machine that drops duplicates.
    pub receiver: Receiver,
    /// Positions and payloads in the order in which they were processed.
    pub processed: Vec<(u64, Vec<u8>)>,
    /// Number of deliveries.
    pub deliveries: u64,
    /// Number of deliveries of events that were processed before.
    pub duplicates: u64,
    /// Number of deliveries from a deposed leader.
    pub fenced: u64,
}

impl Client {
    /// A client that has processed nothing.
    pub fn new(subscription: SubscriptionId, name: &str) -> Result<Self, LaneError> {
        let receiver = Receiver::new(subscription, ClientId::new(name)?, Position::START);
        Ok(Self { receiver, processed: Vec::new(), deliveries: 0, duplicates: 0, fenced: 0 })
    }

    /// Lets the client claim that it has processed events of `epoch` up to `seq`.
    pub fn claiming(mut self, epoch: u64, seq: u64) -> Self {
        let position = Position { epoch: Epoch::new(epoch), seq: Seq::new(seq) };
        let request = self.receiver.request();
        self.receiver = Receiver::new(request.subscription, request.client, position);
        self
    }

    /// Connects, and accepts any restart in the answer.
    pub fn connect(
        &mut self,
        relay: &mut Relay,
        outbox: &Outbox,
        now: Tick,
    ) -> Result<(Answer, Resumption), LaneError> {
        let answer = relay.handle_reconnect(outbox, &self.receiver.request(), now)?;
        Ok((answer, self.handle_answer(answer, relay.term())))
    }

    /// Handles an answer, and accepts any restart in it.
    pub fn handle_answer(&mut self, answer: Answer, term: Term) -> Resumption {
        let resumption = self.receiver.handle_answer(answer, term);
        self.receiver.restart();
        resumption
    }

    /// Handles a delivery.
    pub fn receive(&mut self, delivery: &Delivery<'_>) -> Verdict {
        self.deliveries += 1;
        let verdict = self.receiver.handle_delivery(delivery);
        match verdict {
            Verdict::Process | Verdict::Replace => {
                self.processed.push((delivery.seq.get(), delivery.payload.to_vec()));
                self.receiver.confirm(delivery);
            }
            Verdict::Duplicate => self.duplicates += 1,
            Verdict::Fenced => self.fenced += 1,
            Verdict::Gap | Verdict::Foreign | Verdict::Unexpected => {}
        }
        verdict
    }
}

/// Calls `visit` with every delivery that is due. Any other output fails the lane.
pub fn deliver_due(
    relay: &mut Relay,
    outbox: &mut Outbox,
    now: Tick,
    mut visit: impl FnMut(&Delivery<'_>),
) -> Result<u64, LaneError> {
    let mut count = 0;
    while let Some(output) = relay.poll(outbox, now) {
        match output {
            Output::Deliver(delivery) => visit(&delivery),
            other => return Err(LaneError::failed(format!("expected a delivery, not {other:?}"))),
        }
        count += 1;
    }
    Ok(count)
}
