//! Deliveries: order, window, fencing, resends.

use samestep_emission::{
    AckError, Answer, Change, ClientId, NotLeading, Output, OverflowPolicy, Position, Receiver, Rejected,
    Relay, RelayOptions, Resumption, Seq, Term, Tick, Verdict,
};

use crate::log::{Log, TOKEN, deliveries, events, options, relay};

/// A log with a subscription of `c` and `count` events, and a relay to which `c` is connected.
fn connected(count: u64) -> (Log, samestep_emission::SubscriptionId, Relay) {
    let mut log = Log::new();
    let id = log.subscribe("c", 7);
    for at in 1..=count {
        assert_eq!(log.emit(id, &format!("e{at}")), at);
    }
    let mut relay = relay(&log);
    let request = log.request(id, "c", 0);
    assert_eq!(
        relay.handle_reconnect(&log.outbox, &request, Tick::new(0)),
        Ok(Answer::Ok { next: Seq::new(1) })
    );
    (log, id, relay)
}

#[test]
fn events_are_delivered_in_order_and_once() {
    let (mut log, id, mut relay) = connected(3);
    assert_eq!(deliveries(&mut relay, &mut log, 0), events(&[(1, "e1"), (2, "e2"), (3, "e3")]));
    assert_eq!(deliveries(&mut relay, &mut log, 0), []);
    log.emit(id, "e4");
    assert_eq!(deliveries(&mut relay, &mut log, 0), events(&[(4, "e4")]));
    log.ack(id, 4).unwrap();
    assert_eq!(deliveries(&mut relay, &mut log, 100), []);
    assert_eq!(relay.metrics(&log.outbox).sends, 4);
}

#[test]
fn the_metrics_show_acknowledgements_unknown_clients_and_the_limits() {
    let (mut log, id, mut relay) = connected(3);
    deliveries(&mut relay, &mut log, 0);
    log.ack(id, 1).unwrap();
    deliveries(&mut relay, &mut log, 0);
    relay.handle_reconnect(&log.outbox, &log.request(id, "stranger", 0), Tick::new(0)).unwrap();
    let (metrics, limits) = (relay.metrics(&log.outbox), log.outbox.limits());
    assert_eq!((metrics.acks, metrics.ack_lag_entries.sum(), metrics.reconnects.not_found), (1, 2, 1));
    assert_eq!(
        (metrics.pending_entries_max, metrics.pending_bytes_max),
        (limits.entries_max, limits.bytes_max)
    );
}

#[test]
fn only_connected_clients_get_deliveries() {
    let mut log = Log::new();
    let id = log.subscribe("c", 7);
    log.emit(id, "a");
    let mut relay = relay(&log);
    assert_eq!(deliveries(&mut relay, &mut log, 0), []);
    let request = log.request(id, "c", 0);
    relay.handle_reconnect(&log.outbox, &request, Tick::new(0)).unwrap();
    assert_eq!(relay.metrics(&log.outbox).connected, 1);
    relay.handle_close(relay.connection(id).unwrap());
    assert!(!relay.is_connected(id));
    assert_eq!(deliveries(&mut relay, &mut log, 50), []);
    assert_eq!(relay.metrics(&log.outbox).connected, 0);
}

#[test]
fn the_window_bounds_the_events_in_flight() {
    let mut log = Log::new();
    let id = log.subscribe("c", 7);
    (1..=5).for_each(|at| assert_eq!(log.emit(id, "x"), at));
    let options = RelayOptions { window_entries: 2, ..options() };
    let mut relay = Relay::new(Term::new(1), options).unwrap();
    relay.handle_reconnect(&log.outbox, &log.request(id, "c", 0), Tick::new(0)).unwrap();
    let seqs = |all: Vec<(u64, String)>| all.into_iter().map(|(seq, _)| seq).collect::<Vec<_>>();
    assert_eq!(seqs(deliveries(&mut relay, &mut log, 0)), [1, 2]);
    log.ack(id, 1).unwrap();
    assert_eq!(seqs(deliveries(&mut relay, &mut log, 0)), [3]);
    log.ack(id, 3).unwrap();
    assert_eq!(seqs(deliveries(&mut relay, &mut log, 0)), [4, 5]);
}

/// A subscription ends while an event is due for delivery. The event is dropped, and other subscriptions continue.
#[test]
fn subscriptions_may_end_while_they_are_ready() {
    let (mut log, id, mut relay) = connected(2);
    let other = log.subscribe("d", 7);
    log.emit(other, "d1");
    relay.handle_reconnect(&log.outbox, &log.request(other, "d", 0), Tick::new(0)).unwrap();
    let Some(Output::Deliver(first)) = relay.poll(&mut log.outbox, Tick::new(0)) else {
        panic!("nothing is delivered")
    };
    assert_eq!((first.subscription, first.seq), (id, Seq::new(1)));
    log.append(&Change::Unsubscribe { subscription: id, token: TOKEN }).unwrap();
    assert_eq!(relay.poll(&mut log.outbox, Tick::new(0)), Some(Output::Overtaken { subscription: id }));
    assert_eq!(deliveries(&mut relay, &mut log, 0), events(&[(1, "d1")]));
    assert_eq!(relay.metrics(&log.outbox).connected, 1);
}

/// More subscriptions end between two polls than the outbox lists as changed. The relay notices all of them.
#[test]
fn mass_removal_disconnects_every_subscription() {
    let mut log = Log::new();
    let ids: Vec<_> = (0..3000).map(|at| (at, log.subscribe(&format!("c{at}"), 7))).collect();
    let stays = log.subscribe("stays", 8);
    let mut relay = relay(&log);
    for (at, id) in &ids {
        let request = log.request(*id, &format!("c{at}"), 0);
        relay.handle_reconnect(&log.outbox, &request, Tick::new(0)).unwrap();
    }
    relay.handle_reconnect(&log.outbox, &log.request(stays, "stays", 0), Tick::new(0)).unwrap();
    assert_eq!(deliveries(&mut relay, &mut log, 0), []);
    assert_eq!(relay.metrics(&log.outbox).connected, 3001);
    for &(_, subscription) in &ids {
        log.append(&Change::Unsubscribe { subscription, token: TOKEN }).unwrap();
    }
    let mut reported = Vec::new();
    while let Some(Output::Overtaken { subscription }) = relay.poll(&mut log.outbox, Tick::new(1)) {
        reported.push(subscription);
    }
    reported.sort();
    assert!(reported.iter().eq(ids.iter().map(|(_, id)| id)));
    assert_eq!(deliveries(&mut relay, &mut log, 1), []);
    assert_eq!(relay.metrics(&log.outbox).connected, 1);
    log.emit(stays, "x");
    assert_eq!(deliveries(&mut relay, &mut log, 1), events(&[(1, "x")]));
}

/// All events in flight are sent again in order, after 1, 2, 4 and 8 ticks and then every 8. Progress resets the time.
#[test]
fn unacknowledged_events_are_resent_with_backoff() {
    let (mut log, id, mut relay) = connected(2);
    let mut sent_at = Vec::new();
    for tick in 0..=40 {
        let sent = deliveries(&mut relay, &mut log, tick);
        if !sent.is_empty() {
            assert_eq!(sent, events(&[(1, "e1"), (2, "e2")]));
            sent_at.push(tick);
        }
    }
    assert_eq!(sent_at, [0, 1, 3, 7, 15, 23, 31, 39]);
    log.ack(id, 1).unwrap();
    sent_at.clear();
    for tick in 41..=50 {
        let sent = deliveries(&mut relay, &mut log, tick);
        if !sent.is_empty() {
            assert_eq!(sent, events(&[(2, "e2")]));
            sent_at.push(tick);
        }
    }
    assert_eq!(sent_at, [42, 44, 48]);
    assert_eq!(relay.metrics(&log.outbox).resends, 7 * 2 + 3);
}

#[test]
fn the_next_deadline_is_never_too_late() {
    let (mut log, id, mut relay) = connected(1);
    let mut tick = 0;
    let mut resent = 0;
    while resent < 5 {
        assert!(tick < 100, "after {resent} resends nothing is sent again");
        resent += deliveries(&mut relay, &mut log, tick).len();
        tick = relay.next_deadline().unwrap().get();
        assert!(deliveries(&mut relay, &mut log, tick - 1).is_empty(), "something was due before {tick}");
    }
    log.ack(id, 1).unwrap();
    assert_eq!(deliveries(&mut relay, &mut log, tick), []);
    assert_eq!(relay.next_deadline(), None);
}

/// A deadline beyond the last tick never comes. It must not fire at once or in a loop.
#[test]
fn deadlines_near_the_last_tick_do_not_overflow() {
    let mut log = Log::new();
    let id = log.subscribe("c", 7);
    log.emit(id, "a");
    let options = RelayOptions { stall_ticks: Some(5), ..options() };
    let mut relay = Relay::new(Term::new(1), options).unwrap();
    let last = Tick::new(u64::MAX);
    relay.handle_reconnect(&log.outbox, &log.request(id, "c", 0), last).unwrap();
    assert_eq!(deliveries(&mut relay, &mut log, last.get()), events(&[(1, "a")]));
    assert_eq!(relay.next_deadline(), None);
}

#[test]
fn a_failed_send_is_retried_later_and_in_order() {
    let (mut log, id, mut relay) = connected(3);
    let Some(Output::Deliver(first)) = relay.poll(&mut log.outbox, Tick::new(0)) else {
        panic!("nothing to send")
    };
    assert_eq!(first.seq, Seq::new(1));
    relay.handle_send_failure(relay.connection(id).unwrap(), Seq::new(1), Tick::new(0));
    assert_eq!(deliveries(&mut relay, &mut log, 0), []);
    assert_eq!(deliveries(&mut relay, &mut log, 1), events(&[(1, "e1"), (2, "e2"), (3, "e3")]));
    let metrics = relay.metrics(&log.outbox);
    // An event that could not be sent before is not a resend.
    assert_eq!((metrics.unsent, metrics.sends, metrics.resends), (1, 4, 0));
}

/// A connection fails with three events in flight, and the server reports each of them, in any order.
#[test]
fn simultaneous_send_failures_back_off_once() {
    for failed in [[1, 2, 3], [3, 2, 1], [2, 3, 1]] {
        let (mut log, id, mut relay) = connected(3);
        assert_eq!(deliveries(&mut relay, &mut log, 0).len(), 3);
        for seq in failed {
            relay.handle_send_failure(relay.connection(id).unwrap(), Seq::new(seq), Tick::new(0));
        }
        assert_eq!([1, 2, 3].map(|seq| relay.attempts(id, Seq::new(seq))), [0, 0, 0], "{failed:?}");
        assert_eq!(deliveries(&mut relay, &mut log, 0), []);
        assert_eq!(deliveries(&mut relay, &mut log, 1).len(), 3, "{failed:?}");
        assert_eq!(relay.metrics(&log.outbox).unsent, 3);
    }
}

/// The events of a held stream are gone before they are due again. The client still gets later events.
#[test]
fn a_failed_send_of_a_dropped_event_delays_nothing() {
    let (mut log, id, mut relay) = connected(1);
    assert_eq!(deliveries(&mut relay, &mut log, 0), events(&[(1, "e1")]));
    log.ack(id, 1).unwrap();
    assert_eq!(deliveries(&mut relay, &mut log, 0), []);
    // The failure of a repeated delivery is reported after the acknowledgement.
    relay.handle_send_failure(relay.connection(id).unwrap(), Seq::new(1), Tick::new(0));
    assert_eq!(deliveries(&mut relay, &mut log, 5), []);
    log.emit(id, "e2");
    assert_eq!(deliveries(&mut relay, &mut log, 6), events(&[(2, "e2")]));

    let (mut log, id, mut relay) = connected(1);
    assert_eq!(deliveries(&mut relay, &mut log, 0), events(&[(1, "e1")]));
    relay.handle_send_failure(relay.connection(id).unwrap(), Seq::new(1), Tick::new(0));
    log.evict(id, 1).unwrap();
    assert_eq!(relay.poll(&mut log.outbox, Tick::new(5)), Some(Output::Overtaken { subscription: id }));
}

#[test]
fn consecutive_failures_increase_the_backoff() {
    let (mut log, id, mut relay) = connected(1);
    let mut tried_at = Vec::new();
    for tick in 0..=20 {
        while let Some(output) = relay.poll(&mut log.outbox, Tick::new(tick)) {
            assert!(matches!(output, Output::Deliver(_)));
            tried_at.push(tick);
            relay.handle_send_failure(relay.connection(id).unwrap(), Seq::new(1), Tick::new(tick));
        }
    }
    assert_eq!(tried_at, [0, 1, 3, 7, 15]);
}

#[test]
fn clients_are_served_round_robin() {
    let mut log = Log::new();
    let ids = [log.subscribe("a", 7), log.subscribe("b", 7)];
    for payload in ["x", "y"] {
        log.publish(7, payload).unwrap();
    }
    let mut relay = relay(&log);
    for (id, client) in ids.into_iter().zip(["a", "b"]) {
        relay.handle_reconnect(&log.outbox, &log.request(id, client, 0), Tick::new(0)).unwrap();
    }
    assert_eq!(deliveries(&mut relay, &mut log, 0), events(&[(1, "x"), (1, "x"), (2, "y"), (2, "y")]));
}

#[test]
fn only_the_leader_of_the_current_epoch_delivers() {
    let (mut log, id, mut old) = connected(1);
    // Elected, but its epoch is not applied yet.
    let mut new = Relay::new(Term::new(2), options()).unwrap();
    let refused = NotLeading { own: Term::new(2), current: Term::new(1) };
    assert_eq!(new.handle_reconnect(&log.outbox, &log.request(id, "c", 0), Tick::new(0)), Err(refused));
    assert_eq!(new.handle_ack(&log.outbox, id, Seq::new(1)), Err(AckError::NotLeading(refused)));
    log.start_epoch(2);
    assert!(new.leads(&log.outbox) && !old.leads(&log.outbox));
    assert_eq!(deliveries(&mut old, &mut log, 0), []);
    new.handle_reconnect(&log.outbox, &log.request(id, "c", 0), Tick::new(0)).unwrap();
    assert_eq!(deliveries(&mut new, &mut log, 0), events(&[(1, "e1")]));
}

#[test]
fn only_valid_acknowledgements_become_records() {
    let (log, id, mut relay) = connected(2);
    let mut ack = |through| relay.handle_ack(&log.outbox, id, Seq::new(through));
    let record = Change::Acknowledge { subscription: id, through: Seq::new(2) };
    assert_eq!(ack(2), Ok(Some(record)));
    for through in [0, 3] {
        assert!(matches!(ack(through), Err(AckError::Refused(Rejected::NotEmitted { .. }))));
    }
    let mut log = log;
    log.ack(id, 2).unwrap();
    assert_eq!(relay.handle_ack(&log.outbox, id, Seq::new(2)), Ok(None));
    let metrics = relay.metrics(&log.outbox);
    assert_eq!((metrics.stale_acks, metrics.refused_acks), (1, 2));
}

#[test]
fn a_connected_client_gets_the_snapshot_that_overtook_it() {
    let mut log = Log::new();
    let id = log.subscribe("c", 7);
    log.emit_many(id, 4);
    let mut relay = relay(&log);
    relay.handle_reconnect(&log.outbox, &log.request(id, "c", 0), Tick::new(0)).unwrap();
    log.compact(id, 3, "S").unwrap();
    assert_eq!(deliveries(&mut relay, &mut log, 0), events(&[(3, "*S"), (4, "x")]));
}

/// The snapshot replaces all events, and its delivery is lost. Nothing else is pending.
#[test]
fn a_snapshot_is_sent_again_until_it_is_acknowledged() {
    let (mut log, id, mut relay) = connected(2);
    log.compact(id, 2, "S").unwrap();
    for tick in [0, 1, 3] {
        assert_eq!(deliveries(&mut relay, &mut log, tick), events(&[(2, "*S")]), "at tick {tick}");
    }
    log.ack(id, 2).unwrap();
    assert_eq!(deliveries(&mut relay, &mut log, 50), []);
    assert_eq!(relay.next_deadline(), None);
}

/// The client has acknowledged everything and then loses its disk. It gets a snapshot of these events.
#[test]
fn a_snapshot_for_a_client_that_lost_its_state_is_freed_after_it() {
    let mut log = Log::new();
    let id = log.subscribe("c", 7);
    log.emit_many(id, 3);
    log.ack(id, 3).unwrap();
    log.compact(id, 3, "S").unwrap();
    let mut relay = relay(&log);
    relay.handle_reconnect(&log.outbox, &log.request(id, "c", 0), Tick::new(0)).unwrap();
    for tick in [0, 1] {
        assert_eq!(deliveries(&mut relay, &mut log, tick), events(&[(3, "*S")]), "at tick {tick}");
    }
    assert_eq!(relay.handle_ack(&log.outbox, id, Seq::new(2)), Ok(None));
    let record = relay.handle_ack(&log.outbox, id, Seq::new(3)).unwrap();
    log.append(&record.expect("the snapshot is not acknowledged yet")).unwrap();
    assert_eq!(log.outbox.pending_bytes(), 0);
    assert_eq!(relay.handle_ack(&log.outbox, id, Seq::new(3)), Ok(None));
    assert_eq!(deliveries(&mut relay, &mut log, 50), []);
    assert_eq!(relay.next_deadline(), None);
}

/// A client connects again after its acknowledgement was lost. Then the next one is lost, too.
#[test]
fn processed_but_unacknowledged_events_are_resent() {
    let (mut log, id, mut relay) = connected(2);
    assert_eq!(deliveries(&mut relay, &mut log, 0).len(), 2);
    relay.handle_reconnect(&log.outbox, &log.request(id, "c", 2), Tick::new(10)).unwrap();
    assert_eq!(deliveries(&mut relay, &mut log, 10), []);
    assert_eq!(deliveries(&mut relay, &mut log, 11), events(&[(1, "e1"), (2, "e2")]));
    log.ack(id, 2).unwrap();
    assert_eq!(deliveries(&mut relay, &mut log, 50), []);
    assert_eq!(relay.next_deadline(), None);

    log.compact(id, 2, "S").unwrap();
    relay.handle_reconnect(&log.outbox, &log.request(id, "c", 2), Tick::new(60)).unwrap();
    assert_eq!(deliveries(&mut relay, &mut log, 60), []);
    assert_eq!(deliveries(&mut relay, &mut log, 61), events(&[(2, "*S")]));
}

/// The client accepts the loss of more events than the window has, and acknowledges only events that it gets.
#[test]
fn evicted_events_do_not_fill_the_window() {
    let mut log = Log::new();
    let id = log.subscribe("c", 7);
    log.emit_many(id, 3);
    log.evict(id, 3).unwrap();
    let mut relay = Relay::new(Term::new(1), options().window_entries(2)).unwrap();
    relay.handle_reconnect(&log.outbox, &log.request(id, "c", 3), Tick::new(0)).unwrap();
    log.emit_many(id, 3);
    assert_eq!(deliveries(&mut relay, &mut log, 0), events(&[(4, "x"), (5, "x")]));
    log.ack(id, 4).unwrap();
    assert_eq!(deliveries(&mut relay, &mut log, 0), events(&[(6, "x")]));
}

/// The client has accepted the loss of evicted events. Then its acknowledgements are late.
#[test]
fn events_after_evicted_ones_are_sent_again() {
    let mut log = Log::new();
    let id = log.subscribe("c", 7);
    log.emit_many(id, 3);
    log.evict(id, 3).unwrap();
    log.emit(id, "e4");
    let mut relay = relay(&log);
    relay.handle_reconnect(&log.outbox, &log.request(id, "c", 3), Tick::new(0)).unwrap();
    assert_eq!(deliveries(&mut relay, &mut log, 0), events(&[(4, "e4")]));
    assert_eq!(deliveries(&mut relay, &mut log, 1), events(&[(4, "e4")]));
    relay.handle_reconnect(&log.outbox, &log.request(id, "c", 4), Tick::new(10)).unwrap();
    assert_eq!(deliveries(&mut relay, &mut log, 10), []);
    assert_eq!(deliveries(&mut relay, &mut log, 11), events(&[(4, "e4")]));
}

#[test]
fn a_connected_client_is_notified_of_dropped_events() {
    let mut log = Log::new();
    let id = log.subscribe("c", 7);
    log.emit_many(id, 4);
    let mut relay = relay(&log);
    relay.handle_reconnect(&log.outbox, &log.request(id, "c", 0), Tick::new(0)).unwrap();
    log.evict(id, 3).unwrap();
    assert_eq!(relay.poll(&mut log.outbox, Tick::new(0)), Some(Output::Overtaken { subscription: id }));
    assert_eq!(relay.poll(&mut log.outbox, Tick::new(99)), None);
    let metrics = relay.metrics(&log.outbox);
    assert_eq!((metrics.overtaken, metrics.connected), (1, 0));
}

/// The old owner is still connected. Its acknowledgements would free events that the new one never got.
#[test]
fn a_client_gets_nothing_after_its_subscription_was_moved() {
    let (mut log, id, mut relay) = connected(1);
    assert_eq!(deliveries(&mut relay, &mut log, 0), events(&[(1, "e1")]));
    log.rebind(id, "c", "c").unwrap();
    log.emit(id, "e2");
    assert_eq!(deliveries(&mut relay, &mut log, 0), events(&[(2, "e2")]), "only the token is another one");
    log.rebind(id, "c", "d").unwrap();
    log.emit(id, "e3");
    assert_eq!(relay.poll(&mut log.outbox, Tick::new(0)), Some(Output::Overtaken { subscription: id }));
    assert_eq!(relay.poll(&mut log.outbox, Tick::new(99)), None);
    let answer = relay.handle_reconnect(&log.outbox, &log.request(id, "c", 2), Tick::new(99));
    assert_eq!(answer, Ok(Answer::NotFound));
    // The old client has processed events that it got before.
    let refused = AckError::Refused(Rejected::UnknownSubscription { subscription: id });
    assert_eq!(relay.handle_ack(&log.outbox, id, Seq::new(2)), Err(refused));
    relay.handle_reconnect(&log.outbox, &log.request(id, "d", 0), Tick::new(99)).unwrap();
    assert_eq!(deliveries(&mut relay, &mut log, 99), events(&[(1, "e1"), (2, "e2"), (3, "e3")]));
    assert!(relay.handle_ack(&log.outbox, id, Seq::new(2)).unwrap().is_some());
}

#[test]
fn a_subscription_without_progress_is_reported() {
    let mut log = Log::new();
    let (slow, gone) = (log.subscribe("slow", 7), log.subscribe("gone", 7));
    let idle = log.subscribe("idle", 8);
    log.publish(7, "x").unwrap();
    let options =
        RelayOptions { stall_ticks: Some(10), resend_ticks_min: 100, resend_ticks_max: 100, ..options() };
    let mut relay = Relay::new(Term::new(1), options).unwrap();
    relay.handle_reconnect(&log.outbox, &log.request(slow, "slow", 0), Tick::new(0)).unwrap();
    relay.handle_reconnect(&log.outbox, &log.request(idle, "idle", 0), Tick::new(0)).unwrap();
    let mut stalled = Vec::new();
    for tick in 0..=25 {
        if tick == 5 {
            log.ack(slow, 1).unwrap();
            log.emit(slow, "y");
        }
        while let Some(output) = relay.poll(&mut log.outbox, Tick::new(tick)) {
            if let Output::Stalled { subscription, through } = output {
                stalled.push((tick, subscription, through.get()));
            }
        }
    }
    assert_eq!(stalled, [(10, gone, 1), (15, slow, 2), (20, gone, 1), (25, slow, 2)]);
}

#[test]
fn the_end_of_a_subscription_ends_its_stream() {
    let (mut log, id, mut relay) = connected(1);
    assert_eq!(deliveries(&mut relay, &mut log, 0).len(), 1);
    log.append(&Change::Unsubscribe { subscription: id, token: TOKEN }).unwrap();
    assert_eq!(relay.poll(&mut log.outbox, Tick::new(0)), Some(Output::Overtaken { subscription: id }));
    assert_eq!(deliveries(&mut relay, &mut log, 50), []);
    assert_eq!(relay.metrics(&log.outbox).connected, 0);
    assert_eq!(
        relay.handle_reconnect(&log.outbox, &log.request(id, "c", 0), Tick::new(51)),
        Ok(Answer::NotFound)
    );
}

#[test]
fn latencies_count_from_the_application_to_the_first_send() {
    let (mut log, id, mut relay) = connected(0);
    assert_eq!(deliveries(&mut relay, &mut log, 3), []);
    relay.handle_close(relay.connection(id).unwrap());
    log.emit(id, "x");
    assert_eq!(deliveries(&mut relay, &mut log, 5), []);
    relay.handle_reconnect(&log.outbox, &log.request(id, "c", 0), Tick::new(12)).unwrap();
    assert_eq!(deliveries(&mut relay, &mut log, 12).len(), 1);
    let metrics = relay.metrics(&log.outbox);
    let latency = metrics.commit_to_send_ticks;
    assert_eq!((latency.count(), latency.sum()), (1, 7));
    assert_eq!((metrics.reconnects.ok, metrics.subscriptions, metrics.pending_entries), (2, 1, 1));
}

#[test]
fn options_are_checked() {
    let good = options();
    let cases = [
        ("window_entries", RelayOptions { window_entries: 0, ..good }),
        ("resend_ticks_min", RelayOptions { resend_ticks_min: 0, ..good }),
        ("resend_ticks_max", RelayOptions { resend_ticks_max: 0, ..good }),
        ("stall_ticks", RelayOptions { stall_ticks: Some(0), ..good }),
    ];
    for (name, options) in cases {
        assert_eq!(Relay::new(Term::new(1), options).unwrap_err().name, name);
    }
}

/// The cost of a tick does not depend on the number of idle subscriptions: none of them is queued.
#[test]
fn idle_subscriptions_have_no_deadline() {
    let mut log = Log::new();
    let ids: Vec<_> =
        (0..500).map(|at| log.subscribe_as(&format!("c{at}"), 7, OverflowPolicy::Suspend)).collect();
    let mut relay = relay(&log);
    for (at, &id) in ids.iter().enumerate() {
        let request = log.request(id, &format!("c{at}"), 0);
        relay.handle_reconnect(&log.outbox, &request, Tick::new(0)).unwrap();
    }
    assert_eq!(deliveries(&mut relay, &mut log, 1), []);
    assert_eq!(relay.next_deadline(), None);
}

/// A client reconnects before the server notices the end of its old connection.
#[test]
fn an_old_connection_does_not_affect_a_newer_one() {
    let (mut log, id, mut relay) = connected(2);
    let old = relay.connection(id).unwrap();
    assert_eq!(deliveries(&mut relay, &mut log, 0).len(), 2);
    relay.handle_reconnect(&log.outbox, &log.request(id, "c", 0), Tick::new(0)).unwrap();
    let new = relay.connection(id).unwrap();
    assert!(old != new && new.subscription() == id);

    relay.handle_send_failure(old, Seq::new(1), Tick::new(0));
    relay.handle_close(old);
    relay.handle_close(old);
    assert_eq!((relay.connection(id), relay.metrics(&log.outbox).connected), (Some(new), 1));
    assert_eq!(deliveries(&mut relay, &mut log, 0), events(&[(1, "e1"), (2, "e2")]), "at once, not held");

    // The next leader on the same node knows neither connection.
    log.start_epoch(2);
    let mut next = crate::log::relay(&log);
    next.handle_reconnect(&log.outbox, &log.request(id, "c", 0), Tick::new(0)).unwrap();
    next.handle_reconnect(&log.outbox, &log.request(id, "c", 0), Tick::new(0)).unwrap();
    next.handle_close(new);
    assert!(next.is_connected(id));
    next.handle_close(next.connection(id).unwrap());
    assert!(!next.is_connected(id) && next.connection(id).is_none());
}

/// A client crashes on its first event and restarts again and again. Connecting is not progress.
#[test]
fn a_client_that_acknowledges_nothing_is_stalled_however_often_it_connects() {
    let mut log = Log::new();
    let id = log.subscribe("c", 7);
    log.emit(id, "poison");
    let mut relay = Relay::new(Term::new(1), options().stall_ticks(10)).unwrap();
    let mut stalled_at = Vec::new();
    for tick in 0..=25 {
        if tick % 4 == 0 {
            relay.handle_reconnect(&log.outbox, &log.request(id, "c", 0), Tick::new(tick)).unwrap();
        }
        while let Some(output) = relay.poll(&mut log.outbox, Tick::new(tick)) {
            if output == (Output::Stalled { subscription: id, through: Seq::new(1) }) {
                stalled_at.push(tick);
            }
        }
    }
    assert_eq!(stalled_at, [10, 20]);
}

/// The time counts from the event, not from the last event before an idle period.
#[test]
fn an_event_after_a_long_pause_is_not_stalled_at_once() {
    let (mut log, id, _) = connected(1);
    let mut relay = Relay::new(Term::new(1), options().stall_ticks(10)).unwrap();
    relay.handle_reconnect(&log.outbox, &log.request(id, "c", 0), Tick::new(0)).unwrap();
    assert_eq!(deliveries(&mut relay, &mut log, 0).len(), 1);
    log.ack(id, 1).unwrap();
    for tick in 1..100 {
        assert_eq!(deliveries(&mut relay, &mut log, tick), []);
    }
    log.emit(id, "e2");
    assert_eq!(deliveries(&mut relay, &mut log, 100), events(&[(2, "e2")]));
    relay.handle_close(relay.connection(id).unwrap());
    assert_eq!(deliveries(&mut relay, &mut log, 109), []);
    let stalled = Output::Stalled { subscription: id, through: Seq::new(2) };
    assert_eq!(relay.poll(&mut log.outbox, Tick::new(110)), Some(stalled));
}

/// An event on which its client fails is found by its attempts and set aside. The client continues after it.
#[test]
fn a_poison_event_can_be_evicted() {
    let mut log = Log::new();
    let id = log.subscribe("c", 7);
    for payload in ["good", "poison", "better"] {
        log.emit(id, payload);
    }
    let mut relay = relay(&log);
    let mut receiver = Receiver::new(id, ClientId::new("c").unwrap(), Position::START);
    let (mut processed, mut restarts) = (Vec::new(), 0);
    'starts: for tick in 0..20 {
        receiver = Receiver::new(id, ClientId::new("c").unwrap(), receiver.position());
        let answer = relay.handle_reconnect(&log.outbox, &receiver.request(), Tick::new(tick)).unwrap();
        if let Resumption::Lost { first, next } = receiver.handle_answer(answer, relay.term()) {
            assert_eq!((first, next), (Seq::new(2), Seq::new(3)));
            receiver.restart();
        }
        while let Some(output) = relay.poll(&mut log.outbox, Tick::new(tick)) {
            let Output::Deliver(delivery) = output else { break };
            if relay.attempts(id, delivery.seq) > 3 {
                let seq = delivery.seq.get();
                log.evict(id, seq).unwrap();
                continue 'starts;
            }
            if receiver.handle_delivery(&delivery) == Verdict::Process {
                if delivery.payload == b"poison" {
                    restarts += 1;
                    continue 'starts;
                }
                processed.push(delivery.payload.to_vec());
                receiver.confirm(&delivery);
            }
        }
        break;
    }
    assert_eq!((processed, restarts), (vec![b"good".to_vec(), b"better".to_vec()], 3));
    assert_eq!(relay.attempts(id, Seq::new(9)), 0);
}

#[test]
fn an_unsent_delivery_does_not_count_as_an_attempt() {
    let (mut log, id, mut relay) = connected(3);
    let attempts = |relay: &Relay| [1, 2, 3].map(|seq| relay.attempts(id, Seq::new(seq)));
    assert_eq!(attempts(&relay), [0, 0, 0]);
    assert_eq!(deliveries(&mut relay, &mut log, 0).len(), 3);
    assert_eq!(deliveries(&mut relay, &mut log, 1).len(), 3);
    assert_eq!(attempts(&relay), [2, 2, 2]);
    relay.handle_send_failure(relay.connection(id).unwrap(), Seq::new(2), Tick::new(1));
    assert_eq!(attempts(&relay), [2, 1, 1]);
    // The client acknowledges while later events are held. It is alive, so they follow at once.
    log.ack(id, 1).unwrap();
    assert_eq!(deliveries(&mut relay, &mut log, 1), events(&[(2, "e2"), (3, "e3")]));
    assert_eq!(attempts(&relay)[1..], [2, 2]);
}
