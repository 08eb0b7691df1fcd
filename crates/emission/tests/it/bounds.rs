//! Behaviour at the limits.

use samestep_emission::{
    Applied, Change, Full, Limits, Outbox, OverflowPolicy, Rejected, Seq, SubscriptionId,
};

use crate::log::{Log, TOKEN, events};

fn small() -> Limits {
    Limits {
        subscriptions_max: 3,
        producers_max: 1,
        entries_max: 6,
        bytes_max: 60,
        subscription_entries_max: 3,
        subscription_bytes_max: 30,
        payload_bytes_max: 20,
    }
}

fn log(stall: OverflowPolicy) -> (Log, SubscriptionId) {
    let mut log = Log::new();
    log.configure(small());
    let id = log.subscribe_as("c", 7, stall);
    (log, id)
}

#[test]
fn suspended_events_are_refused_until_one_is_acknowledged() {
    let (mut log, id) = log(OverflowPolicy::Suspend);
    (1..=3).for_each(|at| assert_eq!(log.emit(id, "x"), at));
    let full = Err(Rejected::Full(Full::SubscriptionEntries { subscription: id }));
    assert_eq!(log.try_emit(id, b"y"), full);
    assert_eq!(log.try_emit(id, b"y"), full);
    assert_eq!(log.ack(id, 1), Ok(Applied::Acknowledged { freed: 1 }));
    // Rejected events took no position.
    assert_eq!(log.emit(id, "y"), 4);
}

#[test]
fn bytes_are_bounded_too() {
    let (mut log, id) = log(OverflowPolicy::Suspend);
    assert_eq!(log.try_emit(id, &[0; 21]), Err(Rejected::TooLong { bytes: 21, bytes_max: 20 }));
    assert!(log.try_emit(id, &[0; 20]).is_ok());
    assert_eq!(log.try_emit(id, &[0; 11]), Err(Rejected::Full(Full::SubscriptionBytes { subscription: id })));
    assert!(log.try_emit(id, &[0; 10]).is_ok());
    assert_eq!(log.outbox.pending_bytes(), 30);
}

#[test]
fn coalescing_keeps_the_newest_and_turns_the_rest_into_a_snapshot() {
    let (mut log, id) = log(OverflowPolicy::Coalesce);
    for payload in ["a", "b", "c", "d", "e"] {
        log.emit(id, payload);
    }
    assert_eq!(log.pending(id), events(&[(3, "c"), (4, "d"), (5, "e")]));
    let found = log.outbox.subscription(id).unwrap();
    assert_eq!(found.snapshot().map(|bytes| &bytes[..]), Some(&b"b"[..]));
    assert_eq!((found.floor(), found.emitted(), found.pending_bytes()), (Seq::new(2), Seq::new(5), 4));
}

#[test]
fn coalescing_frees_bytes_until_only_the_snapshot_is_left() {
    let (mut log, id) = log(OverflowPolicy::Coalesce);
    log.emit(id, "aaaaaaaaaaaaaaaaaaaa");
    log.emit(id, "bbbbbbbbbbbbbbbbbbbb");
    // The snapshot and the pending event have 20 bytes each: more than 30.
    let found = log.outbox.subscription(id).unwrap();
    assert_eq!((found.floor(), found.pending_entries(), found.pending_bytes()), (Seq::new(2), 0, 20));
}

#[test]
fn eviction_drops_all_pending_events_and_accepts_the_new_one() {
    let (mut log, id) = log(OverflowPolicy::Evict);
    (1..=3).for_each(|at| assert_eq!(log.emit(id, "x"), at));
    assert_eq!(log.emit(id, "y"), 4);
    let found = log.outbox.subscription(id).unwrap();
    assert_eq!((found.floor(), found.pending_entries(), found.snapshot()), (Seq::new(4), 0, None));
    assert_eq!(log.emit(id, "z"), 5);
    assert_eq!(log.pending(id), events(&[(5, "z")]));
}

#[test]
fn a_published_event_reaches_all_or_none() {
    let (mut log, id) = log(OverflowPolicy::Suspend);
    let other = log.subscribe("d", 7);
    (1..=3).for_each(|_| assert_eq!(log.publish(7, "x"), Ok(Applied::Published { subscriptions: 2 })));
    assert_eq!(log.ack(id, 3), Ok(Applied::Acknowledged { freed: 3 }));
    assert_eq!(log.publish(7, "y"), Err(Rejected::Full(Full::SubscriptionEntries { subscription: other })));
    assert_eq!(log.pending(id), []);
}

#[test]
fn all_subscriptions_together_are_bounded() {
    let (mut log, one) = log(OverflowPolicy::Suspend);
    let two = log.subscribe("d", 7);
    let three = log.subscribe_as("e", 8, OverflowPolicy::Coalesce);
    for _ in 0..3 {
        log.emit(one, "x");
        log.emit(two, "x");
    }
    assert_eq!(log.outbox.pending_entries(), 6);
    // One entry more than the total allows. A coalescing subscription needs no more entries.
    assert_eq!(log.emit(three, "a"), 1);
    assert_eq!(log.outbox.pending_entries(), 6);
    assert_eq!(log.outbox.subscription(three).unwrap().snapshot().map(|bytes| &bytes[..]), Some(&b"a"[..]));
    let evicting = Change::Subscribe {
        client: b"f",
        fingerprint: samestep_emission::Fingerprint::new(9),
        token: TOKEN,
        stall: OverflowPolicy::Evict,
    };
    assert_eq!(log.append(&evicting), Err(Rejected::Full(Full::Subscriptions)));
}

#[test]
fn total_limits_reject_events_of_suspend_subscriptions() {
    let mut log = Log::new();
    log.configure(Limits { entries_max: 3, ..small() });
    let (one, two) = (log.subscribe("c", 1), log.subscribe("d", 1));
    log.emit(one, "x");
    log.emit(one, "x");
    log.emit(two, "x");
    assert_eq!(log.try_emit(two, b"x"), Err(Rejected::Full(Full::Entries)));
    log.configure(Limits { bytes_max: 30, ..small() });
    log.emit(two, "xxxxxxxxxxxxxxxxxxxx");
    assert_eq!(log.try_emit(one, b"xxxxxxxx"), Err(Rejected::Full(Full::Bytes)));
    assert!(log.try_emit(one, b"xxxxxxx").is_ok());
    assert_eq!(log.outbox.pending_bytes(), 30);
}

#[test]
fn a_snapshot_must_fit() {
    let (mut log, id) = log(OverflowPolicy::Suspend);
    for payload in ["xxxxxxxxxx", "yyyyyyyyyyyyyyy"] {
        log.emit(id, payload);
    }
    // 15 bytes are pending, and 20 more would make 35.
    assert_eq!(
        log.compact(id, 1, "ssssssssssssssssssss"),
        Err(Rejected::Full(Full::SubscriptionBytes { subscription: id }))
    );
    assert_eq!(log.compact(id, 1, "sssssssssssssss"), Ok(Applied::Compacted { dropped: 1 }));
    assert_eq!(log.outbox.pending_bytes(), 30);
}

#[test]
fn producers_are_bounded() {
    let (mut log, id) = log(OverflowPolicy::Suspend);
    assert!(log.produce(id, 1, 1).is_ok());
    assert_eq!(log.produce(id, 2, 1), Err(Rejected::Full(Full::Producers)));
    assert!(log.produce(id, 1, 2).is_ok());
}

/// Lowered limits drop no pending event. New events are rejected until enough are acknowledged.
#[test]
fn lowered_limits_drop_nothing() {
    let (mut log, id) = log(OverflowPolicy::Suspend);
    (1..=3).for_each(|at| assert_eq!(log.emit(id, "x"), at));
    log.configure(Limits { subscription_entries_max: 1, ..small() });
    assert_eq!(log.pending(id).len(), 3);
    assert!(log.try_emit(id, b"x").is_err());
    log.ack(id, 3).unwrap();
    assert_eq!(log.emit(id, "x"), 4);
    let wrong = Limits { subscription_entries_max: 7, ..small() };
    assert!(
        matches!(log.append(&Change::Configure(wrong)), Err(Rejected::Limits(error)) if error.name == "subscription_entries_max")
    );
}

/// A client that never returns is reported before its topic rejects events.
#[test]
fn a_nearly_full_subscription_is_reported() {
    let mut log = Log::new();
    log.configure(Limits::default().subscription_entries_max(10));
    let gone = log.subscribe("gone", 7);
    log.subscribe_as("may lose events", 7, OverflowPolicy::Evict);
    let relay = crate::log::relay(&log);
    let nearly_full = |log: &Log| {
        let named: Vec<_> = log.outbox.nearly_full().map(|(id, _)| id).collect();
        assert_eq!(relay.metrics(&log.outbox).nearly_full, named.len() as u64);
        assert_eq!(
            relay.metrics(&Outbox::restore(&log.outbox.snapshot()).unwrap()).nearly_full,
            named.len() as u64
        );
        named
    };
    for _ in 0..7 {
        log.publish(7, "x").unwrap();
    }
    assert_eq!(nearly_full(&log), []);
    log.publish(7, "x").unwrap();
    assert_eq!(nearly_full(&log), [gone]);
    log.configure(Limits::default());
    assert_eq!(nearly_full(&log), []);
    log.configure(Limits::default().subscription_entries_max(10));
    log.ack(gone, 1).unwrap();
    assert_eq!(nearly_full(&log), []);
    log.publish(7, "x").unwrap();
    log.append(&Change::Unsubscribe { subscription: gone, token: TOKEN }).unwrap();
    assert_eq!(nearly_full(&log), []);
}
