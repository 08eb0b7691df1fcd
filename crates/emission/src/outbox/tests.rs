#![expect(clippy::unwrap_used, reason = "a test that cannot continue has failed")]

use samestep_replay_traits::Index;

use super::{Applied, Outbox, TOUCHED_SLACK};
use crate::change::{Change, Origin, OverflowPolicy, Target};
use crate::ids::client::Token;
use crate::ids::fingerprint::Fingerprint;
use crate::ids::number::{NodeId, ProducerId, Seq, SubscriptionId, Term};

/// Applies `change` as the next entry of the log.
fn apply(outbox: &mut Outbox, change: &Change<'_>) -> Applied {
    outbox.apply(Index::new(outbox.applied().get() + 1), change).unwrap().unwrap()
}

/// On a follower no relay drains the list of changes. Subscriptions that come and go must not accumulate in it.
#[test]
fn changed_subscriptions_stay_bounded_without_a_relay() {
    let mut outbox = Outbox::new();
    apply(&mut outbox, &Change::StartEpoch { term: Term::new(1), node: NodeId::new(1) });
    let (fingerprint, token) = (Fingerprint::new(1), Token::new([0; 16]));
    for _ in 0..3 * TOUCHED_SLACK {
        let stall = OverflowPolicy::Suspend;
        let subscribe = Change::Subscribe { client: b"c", fingerprint, token, stall };
        let Applied::Subscribed { subscription } = apply(&mut outbox, &subscribe) else {
            panic!("not subscribed")
        };
        let target = Target::Subscription(subscription);
        apply(&mut outbox, &Change::Emit { target, origin: None, payload: b"x" });
        apply(&mut outbox, &Change::Unsubscribe { subscription, token });
        assert!(outbox.touched.len() <= TOUCHED_SLACK + 2, "{} are listed", outbox.touched.len());
    }
}

/// Otherwise, clients that fall behind one after the other take memory without a limit.
#[test]
fn an_acknowledged_backlog_keeps_little_memory() {
    let mut outbox = Outbox::new();
    apply(&mut outbox, &Change::StartEpoch { term: Term::new(1), node: NodeId::new(1) });
    let (fingerprint, token, stall) = (Fingerprint::new(1), Token::new([0; 16]), OverflowPolicy::Suspend);
    apply(&mut outbox, &Change::Subscribe { client: b"c", fingerprint, token, stall });
    let subscription = SubscriptionId::new(1);
    let target = Target::Subscription(subscription);
    for _ in 0..10_000 {
        apply(&mut outbox, &Change::Emit { target, origin: None, payload: b"x" });
    }
    apply(&mut outbox, &Change::Acknowledge { subscription, through: Seq::new(9_990) });
    let waiting = &outbox.subscription(subscription).unwrap().waiting;
    assert_eq!(waiting.len(), 10);
    assert!(waiting.capacity() < 1000, "10 events keep the memory of {}", waiting.capacity());
}

/// Number 0 means in snapshots that a producer has emitted nothing, so it must not become an event's number.
#[test]
#[should_panic(expected = "a producer must number its events from 1")]
fn an_event_with_number_0_is_refused() {
    let mut outbox = Outbox::new();
    let start = Change::StartEpoch { term: Term::new(1), node: NodeId::new(1) };
    outbox.apply(Index::new(1), &start).unwrap().unwrap();
    let origin = Some(Origin { producer: ProducerId::new(1), number: 0 });
    let emit = Change::Emit { target: Target::Subscription(SubscriptionId::new(1)), origin, payload: b"x" };
    let _ = outbox.apply(Index::new(2), &emit);
}
