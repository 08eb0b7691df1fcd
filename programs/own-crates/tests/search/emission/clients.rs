//! Producers, and subscribers that check each delivery.

use std::rc::Rc;
use std::time::Duration;

use programs_common::Fallible;
use samestep_emission::{Delivery, Origin, OverflowPolicy, ProducerId, Receiver, Resumption, Verdict};
use samestep_provider_traits::{RandomProvider, TimeProvider};
use samestep_sim::{SimContext, assert_reachable};

use super::shared::{Message, Shared, Socket, TICK, client};
use super::{FAULTS, POLICIES};

/// Publishes until the faults end, with several events in flight, and repeats each until it is confirmed.
pub(super) async fn produce(node: SimContext, shared: Rc<Shared>) -> Fallible {
    let socket = Socket::bind(&node, &shared).await;
    let producer = ProducerId::new(node.number() as u64 + 1);
    let (mut in_flight, mut number) = (Vec::new(), 0);
    while node.time().now() < FAULTS || !in_flight.is_empty() {
        if node.time().now() < FAULTS && in_flight.len() < IN_FLIGHT_MAX {
            number += node.random().random_range(1..3);
            in_flight.push(Origin { producer, number });
        }
        let origin = in_flight[node.random().random_range(0..in_flight.len())];
        socket.send(socket.random_broker(), Message::Publish(origin)).await;
        while let Some((_, Message::Published(origin))) = socket.receive().await {
            assert!(shared.events.borrow().contains(&origin), "a confirmed event was not emitted");
            in_flight.retain(|other| *other != origin);
        }
    }
    Ok(())
}

pub(super) async fn subscribe(node: SimContext, shared: Rc<Shared>) -> Fallible {
    let (socket, subscriber) = (Socket::bind(&node, &shared).await, node.number());
    let mut receiver = Receiver::resume(client(subscriber), shared.tokens.borrow()[subscriber]);
    loop {
        let (broker, current) = (socket.random_broker(), node.random().next_u64());
        receiver.handle_disconnect();
        let token = receiver.token().unwrap();
        socket.send(broker, Message::Resume { subscriber, connection: current, token }).await;
        let (mut heard_at, mut is_answered) = (node.time().now(), false);
        while node.time().now() < heard_at + RESPONSE_TIMEOUT && !(is_answered && receiver.needs_reconnect())
        {
            match socket.receive().await.map(|(_, message)| message) {
                Some(Message::Answer { connection, answer, token })
                    if connection == current && !is_answered =>
                {
                    is_answered = true;
                    let resumption = receiver.handle_resumed(answer, token);
                    resume(&mut receiver, resumption, POLICIES[subscriber]);
                }
                Some(Message::Deliver { connection, delivery, payload, token }) if connection == current => {
                    let delivery = Delivery { payload: &payload, ..delivery };
                    if is_next(&mut receiver, &delivery, POLICIES[subscriber]) {
                        assert_eq!(payload, shared.payload_at(delivery.seq), "the event has another payload");
                        receiver.confirm_with_token(&delivery, token);
                    }
                }
                Some(Message::Heartbeat { connection }) if connection == current && is_answered => {
                    heard_at = node.time().now();
                }
                _ => continue,
            }
            shared.tokens.borrow_mut()[subscriber] = receiver.token().unwrap();
            if let Some(through) = receiver.poll_ack() {
                socket.send(broker, Message::Acknowledge { subscriber, through }).await;
            }
        }
        node.sleep(TICK).await;
    }
}

fn resume(receiver: &mut Receiver, resumption: Resumption, policy: OverflowPolicy) {
    match (resumption, policy) {
        (Resumption::Continue, _) => {}
        (Resumption::Replace, OverflowPolicy::Coalesce | OverflowPolicy::Evict) => {
            assert_reachable!("a subscriber resumes from a snapshot");
        }
        (Resumption::Lost { .. }, OverflowPolicy::Evict) => {
            assert_reachable!("a subscriber accepts a loss");
            receiver.restart();
        }
        _ => panic!("a subscriber with the policy {policy:?} must not get {resumption:?}"),
    }
}

/// Whether the subscriber must process `delivery`. Checks the verdict against its position.
fn is_next(receiver: &mut Receiver, delivery: &Delivery<'_>, policy: OverflowPolicy) -> bool {
    let (processed, seq) = (receiver.position().seq.get(), delivery.seq.get());
    let verdict = receiver.handle_delivery(delivery);
    let is_right = match verdict {
        Verdict::Process => seq == processed + 1,
        Verdict::Replace => seq > processed && policy != OverflowPolicy::Suspend,
        Verdict::Duplicate => seq <= processed,
        Verdict::Gap => seq > processed + 1,
        Verdict::Fenced | Verdict::Unexpected => true,
        Verdict::Foreign => false,
    };
    assert!(is_right, "event {seq} after event {processed} has the verdict {verdict:?}");
    matches!(verdict, Verdict::Process | Verdict::Replace)
}

const IN_FLIGHT_MAX: usize = 4;
/// Time without a heartbeat after which a subscriber reconnects.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(700);
