//! The effect of each record.

use samestep_emission::{
    Applied, ApplyError, Change, ClientId, DecodeError, Epoch, Fingerprint, Full, Index, Limits, NodeId,
    Origin, Outbox, OverflowPolicy, ProducerId, Rejected, RelayOptions, Seq, SubscriptionId, Target, Term,
    Token, TryApplyError,
};

use crate::log::{Log, TOKEN, events};

#[test]
fn an_event_waits_until_it_is_acknowledged() {
    let mut log = Log::new();
    let id = log.subscribe("c", 7);
    assert_eq!((log.emit(id, "a"), log.emit(id, "b"), log.emit(id, "c")), (1, 2, 3));
    assert_eq!(log.pending(id), events(&[(1, "a"), (2, "b"), (3, "c")]));
    assert_eq!(log.ack(id, 2), Ok(Applied::Acknowledged { freed: 2 }));
    assert_eq!(log.pending(id), events(&[(3, "c")]));
    assert_eq!((log.outbox.pending_entries(), log.outbox.pending_bytes()), (1, 1));
    // Positions continue.
    assert_eq!(log.emit(id, "d"), 4);
}

/// Positions are dense and do not depend on the other entries of the log.
#[test]
fn one_entry_per_event_and_positions_without_gaps() {
    let mut log = Log::new();
    let (one, other) = (log.subscribe("c", 1), log.subscribe("d", 1));
    let before = log.entries.len();
    for round in 1..=5 {
        assert_eq!(log.emit(one, "x"), round);
        assert_eq!(log.emit(other, "y"), round);
    }
    assert_eq!(log.entries.len() - before, 10);
}

#[test]
fn a_topic_reaches_all_its_subscriptions_and_no_other() {
    let mut log = Log::new();
    let ids = [log.subscribe("b", 5), log.subscribe("a", 5)];
    let others = [log.subscribe("a", 4), log.subscribe("a", 6)];
    assert_eq!(log.publish(5, "x"), Ok(Applied::Published { subscriptions: 2 }));
    assert_eq!(log.publish(9, "x"), Ok(Applied::Published { subscriptions: 0 }));
    for id in ids {
        assert_eq!(log.pending(id), events(&[(1, "x")]));
    }
    for id in others {
        assert_eq!(log.pending(id), []);
    }
}

#[test]
fn subscribing_twice_with_one_token_is_one_subscription() {
    let mut log = Log::new();
    let id = log.subscribe("c", 7);
    log.emit(id, "a");
    assert_eq!(log.subscribe("c", 7), id);
    assert_eq!(log.pending(id), events(&[(1, "a")]));
    let thief = Change::Subscribe {
        client: b"c",
        fingerprint: Fingerprint::new(7),
        token: Token::new([1; 16]),
        stall: OverflowPolicy::Suspend,
    };
    assert_eq!(log.append(&thief), Err(Rejected::NameTaken { by: id }));
    assert_eq!(log.outbox.find(&ClientId::new("c").unwrap(), Fingerprint::new(7)), Some(id));
}

#[test]
fn a_removed_subscription_stays_unknown() {
    let mut log = Log::new();
    let id = log.subscribe("c", 7);
    log.emit(id, "a");
    assert_eq!(
        log.append(&Change::Unsubscribe { subscription: id, token: Token::new([0; 16]) }),
        Err(Rejected::NotOwner { subscription: id })
    );
    let end = Change::Unsubscribe { subscription: id, token: TOKEN };
    assert_eq!(log.append(&end), Ok(Applied::Unsubscribed { dropped: 1 }));
    assert_eq!((log.outbox.pending_entries(), log.outbox.pending_bytes()), (0, 0));
    let unknown = Err(Rejected::UnknownSubscription { subscription: id });
    assert_eq!(log.append(&end), unknown);
    assert_eq!(log.try_emit(id, b"b"), unknown);
    assert_eq!(log.ack(id, 1), unknown);
    assert_eq!(log.compact(id, 1, "s"), unknown);
    assert_eq!(log.evict(id, 1), unknown);
    assert_eq!(log.rebind(id, "c", "d"), unknown);
    // If the same client subscribes again, it gets a new subscription that starts at position 1.
    let again = log.subscribe("c", 7);
    assert_ne!(again, id);
    assert_eq!(log.emit(again, "b"), 1);
}

#[test]
fn acknowledgements_are_checked_against_emitted_events() {
    let mut log = Log::new();
    let id = log.subscribe("c", 7);
    let refused = |through, emitted| {
        Err(Rejected::NotEmitted { subscription: id, through: Seq::new(through), emitted: Seq::new(emitted) })
    };
    assert_eq!(log.ack(id, 1), refused(1, 0));
    log.emit(id, "a");
    for through in [0, 2, u64::MAX] {
        assert_eq!(log.ack(id, through), refused(through, 1));
    }
    assert_eq!(log.ack(id, 1), Ok(Applied::Acknowledged { freed: 1 }));
    // A repeated or late acknowledgement has no effect and is not an error.
    log.emit(id, "b");
    log.emit(id, "c");
    assert_eq!(log.ack(id, 3), Ok(Applied::Acknowledged { freed: 2 }));
    assert_eq!(log.ack(id, 2), Ok(Applied::Acknowledged { freed: 0 }));
    assert_eq!(log.outbox.subscription(id).unwrap().acked(), Seq::new(3));
}

#[test]
fn compaction_replaces_a_prefix_and_never_goes_back() {
    let mut log = Log::new();
    let id = log.subscribe("c", 7);
    (1..=6).for_each(|at| assert_eq!(log.emit(id, "xx"), at));
    assert_eq!(log.compact(id, 4, "S"), Ok(Applied::Compacted { dropped: 4 }));
    let found = log.outbox.subscription(id).unwrap();
    assert_eq!((found.floor(), found.snapshot().map(|bytes| &bytes[..])), (Seq::new(4), Some(&b"S"[..])));
    assert_eq!(found.pending_bytes(), 2 * 2 + 1);
    assert_eq!(
        log.compact(id, 3, "older"),
        Err(Rejected::BelowFloor { subscription: id, through: Seq::new(3), floor: Seq::new(4) })
    );
    // A snapshot may be replaced at the same position.
    assert_eq!(log.compact(id, 4, "S2"), Ok(Applied::Compacted { dropped: 0 }));
    assert!(matches!(log.compact(id, 7, "future"), Err(Rejected::NotEmitted { .. })));
    assert!(matches!(log.compact(id, 0, "nothing"), Err(Rejected::NotEmitted { .. })));
    // An acknowledged snapshot is removed.
    assert_eq!(log.ack(id, 4), Ok(Applied::Acknowledged { freed: 0 }));
    assert_eq!(log.outbox.subscription(id).unwrap().snapshot(), None);
    assert_eq!(log.outbox.pending_bytes(), 4);
}

#[test]
fn eviction_drops_a_prefix_without_a_snapshot() {
    let mut log = Log::new();
    let id = log.subscribe("c", 7);
    (1..=3).for_each(|at| assert_eq!(log.emit(id, "x"), at));
    assert_eq!(log.evict(id, 2), Ok(Applied::Evicted { dropped: 2 }));
    assert_eq!(log.evict(id, 1), Ok(Applied::Evicted { dropped: 0 }));
    assert!(matches!(log.evict(id, 4), Err(Rejected::NotEmitted { .. })));
    let found = log.outbox.subscription(id).unwrap();
    assert_eq!((found.acked(), found.floor(), found.snapshot()), (Seq::new(0), Seq::new(2), None));
}

#[test]
fn rebinding_needs_the_old_identity_and_keeps_the_subscription() {
    let mut log = Log::new();
    let id = log.subscribe("old", 7);
    log.emit(id, "a");
    let rebind = |from: &'static [u8], token| Change::Rebind {
        subscription: id,
        from,
        token,
        to: b"new",
        next_token: Token::new([9; 16]),
    };
    let not_owner = Err(Rejected::NotOwner { subscription: id });
    assert_eq!(log.append(&rebind(b"other", TOKEN)), not_owner);
    assert_eq!(log.append(&rebind(b"old", Token::new([0; 16]))), not_owner);
    assert_eq!(log.append(&rebind(b"old", TOKEN)), Ok(Applied::Rebound));
    assert_eq!(log.outbox.subscription(id).unwrap().client().as_bytes(), b"new");
    assert_eq!(log.pending(id), events(&[(1, "a")]));
    assert_eq!(log.outbox.find(&ClientId::new("old").unwrap(), Fingerprint::new(7)), None);
    assert_eq!(log.outbox.find(&ClientId::new("new").unwrap(), Fingerprint::new(7)), Some(id));
    // The old token no longer works, and the name is taken.
    assert_eq!(log.append(&rebind(b"new", TOKEN)), not_owner);
    let second = log.subscribe("third", 7);
    assert_eq!(log.rebind(second, "third", "new"), Err(Rejected::NameTaken { by: id }));
    // Rebinding to the same client changes only the token.
    assert_eq!(log.rebind(second, "third", "third"), Ok(Applied::Rebound));
    assert_eq!(log.outbox.find(&ClientId::new("third").unwrap(), Fingerprint::new(7)), Some(second));
}

#[test]
fn epochs_ascend_with_terms() {
    let mut log = Log { entries: Vec::new(), outbox: Outbox::new() };
    let id = log.subscribe("c", 7);
    assert_eq!(log.try_emit(id, b"x"), Err(Rejected::NoEpoch));
    let start = |term, node| Change::StartEpoch { term: Term::new(term), node: NodeId::new(node) };
    assert_eq!(log.append(&start(3, 2)), Ok(Applied::EpochStarted { epoch: Epoch::new(1) }));
    let old = |term| Err(Rejected::OldTerm { term: Term::new(term), current: Term::new(3) });
    assert_eq!(log.append(&start(3, 2)), old(3));
    assert_eq!(log.append(&start(2, 1)), old(2));
    assert_eq!(log.append(&start(9, 1)), Ok(Applied::EpochStarted { epoch: Epoch::new(2) }));
    // Positions continue; the epoch shows which leader emitted.
    log.emit(id, "x");
    log.start_epoch(10);
    log.emit(id, "y");
    let found = log.outbox.subscription(id).unwrap();
    let epochs = [1, 2].map(|seq| found.event(Seq::new(seq)).unwrap().epoch.get());
    assert_eq!(epochs, [2, 3]);
}

#[test]
fn a_producers_event_is_emitted_once() {
    let mut log = Log::new();
    let id = log.subscribe("c", 7);
    assert!(matches!(log.produce(id, 5, 1), Ok(Applied::Emitted { .. })));
    assert_eq!(log.produce(id, 5, 1), Ok(Applied::Duplicate));
    assert!(matches!(log.produce(id, 5, 3), Ok(Applied::Emitted { .. })));
    assert_eq!(log.produce(id, 5, 3), Ok(Applied::Duplicate));
    // Another producer's numbers are its own.
    assert!(matches!(log.produce(id, 6, 1), Ok(Applied::Emitted { .. })));
    assert_eq!(log.pending(id).len(), 3);
    let producer = ProducerId::new(5);
    assert_eq!(log.outbox.producer(producer), 3);
    assert_eq!(log.append(&Change::Retire { producer }), Ok(Applied::Retired));
    assert!(matches!(log.produce(id, 5, 1), Ok(Applied::Emitted { .. })));
}

/// Of several events in flight, one is late or rejected. Each is emitted once, in any order of proposals.
#[test]
fn later_events_do_not_make_an_event_a_duplicate() {
    let mut log = Log::new();
    let (full, free) = (log.subscribe("full", 7), log.subscribe("free", 8));
    log.configure(Limits::default().subscription_entries_max(1));
    let producer = ProducerId::new(5);
    assert_eq!(log.produce(full, 5, 2), Ok(Applied::Emitted { subscription: full, seq: Seq::new(1) }));
    let rejected = Err(Rejected::Full(Full::SubscriptionEntries { subscription: full }));
    assert_eq!(log.produce(full, 5, 4), rejected);
    assert_eq!(log.produce(free, 5, 7), Ok(Applied::Emitted { subscription: free, seq: Seq::new(1) }));
    let missing: Vec<_> = log.outbox.not_emitted(producer).collect();
    assert_eq!((log.outbox.producer(producer), missing), (7, vec![1..=1, 3..=6]));
    let has_emitted = |number| log.outbox.has_emitted(Origin { producer, number });
    assert_eq!([2, 4, 7, 8].map(has_emitted), [true, false, true, false]);

    // A replica that starts from a snapshot knows the same numbers.
    log.outbox = Outbox::restore(&log.outbox.snapshot()).unwrap();
    assert_eq!(log.produce(full, 5, 4), rejected);
    for (number, seq) in [(4, 2), (1, 3), (6, 4)] {
        log.ack(full, seq - 1).unwrap();
        let emitted = Applied::Emitted { subscription: full, seq: Seq::new(seq) };
        assert_eq!(log.produce(full, 5, number), Ok(emitted), "event {number}");
        assert_eq!(log.produce(full, 5, number), Ok(Applied::Duplicate), "event {number}");
    }
    let missing: Vec<_> = log.outbox.not_emitted(producer).collect();
    assert_eq!(missing, [3..=3, 5..=5]);
}

/// A duplicate that is rejected for another reason was still emitted.
#[test]
fn a_rejected_duplicate_is_not_emitted_again() {
    let mut log = Log::without_upgrade();
    let id = log.subscribe("c", 7);
    log.produce(id, 5, 1).unwrap();
    let limit = log.outbox.limits().payload_bytes_max;
    log.configure(Limits::default().payload_bytes_max(1));
    let origin = Some(Origin { producer: ProducerId::new(5), number: 1 });
    let change = Change::Emit { target: Target::Subscription(id), origin, payload: b"too long" };
    assert_eq!(log.append(&change), Err(Rejected::TooLong { bytes: 8, bytes_max: 1 }));
    log.configure(Limits::default().payload_bytes_max(limit));
    assert_eq!(log.append(&change), Ok(Applied::Duplicate));
}

/// An emitted event uses up its number, a rejected one does not.
#[test]
fn a_refused_event_may_be_proposed_again() {
    let mut log = Log::new();
    let id = SubscriptionId::new(1);
    assert!(log.produce(id, 5, 1).is_err());
    assert_eq!(log.subscribe("c", 7), id);
    assert!(matches!(log.produce(id, 5, 1), Ok(Applied::Emitted { .. })));
}

#[test]
fn an_entry_is_applied_once() {
    let mut log = Log::new();
    let id = log.subscribe("c", 7);
    log.emit(id, "a");
    let before = log.outbox.clone();
    for (index, entry) in (1..).zip(log.entries.clone()) {
        let again = log.outbox.apply_entry(Index::new(index), &entry);
        assert_eq!(again, Err(ApplyError::Applied { index: Index::new(index), applied: Index::new(4) }));
    }
    assert_eq!(log.outbox, before);
}

/// An entry that is not a record uses up its index and has no other effect.
#[test]
fn a_malformed_entry_is_rejected_and_later_ones_apply() {
    let mut log = Log::new();
    let refused = log.outbox.apply_entry(Index::new(3), b"").unwrap();
    assert_eq!(refused, Err(Rejected::Undecodable(DecodeError::Short)));
    assert_eq!(log.outbox.applied(), Index::new(3));
    log.outbox.skip(Index::new(10)).unwrap();
    assert!(log.outbox.skip(Index::new(10)).is_err());
}

#[test]
fn try_apply_distinguishes_a_rejection_from_a_repeated_entry() {
    let mut outbox = Outbox::new();
    let change = Change::StartEpoch { term: Term::new(1), node: NodeId::new(1) };
    assert_eq!(outbox.try_apply(Index::new(1), &change), Ok(Applied::EpochStarted { epoch: Epoch::new(1) }));
    let rejected = Rejected::OldTerm { term: Term::new(1), current: Term::new(1) };
    assert_eq!(outbox.try_apply(Index::new(2), &change), Err(TryApplyError::Rejected(rejected)));
    assert_eq!(outbox.applied(), Index::new(2), "a rejected entry counts as applied");
    let applied = ApplyError::Applied { index: Index::new(2), applied: Index::new(2) };
    assert_eq!(outbox.try_apply(Index::new(2), &change), Err(TryApplyError::NotApplied(applied)));
}

#[test]
fn options_are_set_one_by_one() {
    let limits = Limits::default().subscription_entries_max(7).payload_bytes_max(9);
    assert_eq!(limits, Limits { subscription_entries_max: 7, payload_bytes_max: 9, ..Limits::default() });
    let options = RelayOptions::default().window_entries(3).stall_ticks(5);
    assert_eq!(options, RelayOptions { window_entries: 3, stall_ticks: Some(5), ..RelayOptions::default() });
}
