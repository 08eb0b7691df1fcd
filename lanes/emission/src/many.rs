//! Many clients with several subscriptions each.

use samestep_emission::{
    Change, Fingerprint, LineVersion, Numbering, OverflowPolicy, Target, Tick, TranscriptWriter,
};
use samestep_lanes_scenario::{Random, Scenario};
use samestep_replay_traits::{LaneContext, LaneError, Transcript};

use super::client::{Client, deliver_due};
use super::expect;
use super::log::Log;
use super::rng::Rng;
use super::sevendb::record_line;

/// Twelve clients with four topics each. Events go to topics and to single subscriptions, and are acknowledged at
/// random times.
pub(crate) const MANY_CLIENTS: Random = Random(Scenario {
    name: "emission/many-clients",
    about: "12 clients with 4 subscriptions each: every subscription gets all of its events, in order",
    run: many_clients,
});

fn many_clients(context: &LaneContext, transcript: &mut Transcript) -> Result<(), LaneError> {
    let mut rng = Rng::new(context.seed().fork("many-clients"));
    let mut log = Log::in_memory();
    log.start_epoch(1)?;
    let mut clients = Vec::new();
    let mut expected = Vec::new();
    let mut topics = Vec::new();
    for name in 0..12 {
        for topic in 0..4 {
            let name = format!("client {name}");
            let topic = (rng.below(2) + topic * 2) % 8;
            // Two draws may choose the same topic, which is then one subscription.
            let id = log.subscribe(&name, topic, OverflowPolicy::Suspend)?;
            if clients.iter().all(|client: &Client| client.receiver.request().subscription != id) {
                clients.push(Client::new(id, &name)?);
                expected.push(Vec::new());
                topics.push(topic);
            }
        }
    }
    let mut relay = log.relay()?;
    for client in &mut clients {
        client.connect(&mut relay, &log.outbox, Tick::new(0))?;
    }
    let mut lines = TranscriptWriter::new(LineVersion::V2, Numbering::Own);
    for tick in 1..=60 {
        for _ in 0..rng.below(4) {
            let payload = rng.bytes(12);
            let at = usize::try_from(rng.below(clients.len() as u64))?;
            let target = if rng.one_in(3) {
                Target::Topic(Fingerprint::new(topics[at]))
            } else {
                Target::Subscription(clients[at].receiver.request().subscription)
            };
            log.append(&Change::Emit { target, origin: None, payload: &payload })?;
            for (index, events) in expected.iter_mut().enumerate() {
                let is_meant = match target {
                    Target::Topic(fingerprint) => fingerprint.get() == topics[index],
                    Target::Subscription(_) => index == at,
                };
                if is_meant {
                    events.push((events.len() as u64 + 1, payload.clone()));
                }
            }
        }
        deliver_due(&mut relay, &mut log.outbox, Tick::new(tick), |delivery| {
            record_line(&mut lines, delivery, transcript);
            for client in &mut clients {
                client.receive(delivery);
            }
        })?;
        for client in &mut clients {
            if rng.one_in(3)
                && let Some(through) = client.receiver.poll_ack()
            {
                log.acknowledge(client.receiver.request().subscription, through.get())?;
            }
        }
    }
    for (client, expected) in clients.iter().zip(&expected) {
        expect("processed", &client.processed, expected)?;
    }
    Ok(())
}
