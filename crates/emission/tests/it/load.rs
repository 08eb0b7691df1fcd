//! Slow clients, many subscribers and late records.

use samestep_emission::{
    Applied, Full, Limits, Outbox, Output, OverflowPolicy, Rejected, Relay, RelayOptions, Seq,
    SubscriptionId, Term, Tick,
};

use crate::log::{Log, deliveries, events, options};

fn connect(log: &Log, id: SubscriptionId, options: RelayOptions) -> Relay {
    let mut relay = Relay::new(Term::new(1), options).unwrap();
    relay.handle_reconnect(&log.outbox, &log.request(id, "c", 0), Tick::new(0)).unwrap();
    relay
}

#[test]
fn a_slow_client_gets_few_duplicates() {
    // The ticks that the client needs for its events, in a cycle, and the deliveries that it may get per event.
    let cases: [(&[u64], u64); 4] = [(&[150], 4), (&[1500], 9), (&[10, 10, 10, 900], 6), (&[20_000], 15)];
    for (pace, deliveries_max) in cases {
        let mut log = Log::new();
        let id = log.subscribe("c", 7);
        log.emit_many(id, 2000);
        let mut relay = connect(&log, id, RelayOptions::default());
        let mut now = 0;
        for (seq, ticks) in (1..=2000).zip(pace.iter().cycle()) {
            let done = now + ticks;
            while now < done {
                deliveries(&mut relay, &mut log, now);
                now = relay.next_deadline().unwrap().get().min(done);
            }
            log.ack(id, seq).unwrap();
        }
        let sends = relay.metrics(&log.outbox).sends;
        assert!((2000..=2000 * deliveries_max).contains(&sends), "{sends} deliveries at the pace {pace:?}");
    }
}

/// The client looks slow, but its deliveries were lost. It never reconnects.
#[test]
fn partial_resends_recover_a_lost_window_in_few_timeouts() {
    let mut log = Log::new();
    let id = log.subscribe("c", 7);
    log.emit_many(id, 1000);
    let mut relay = connect(&log, id, RelayOptions::default());
    for tick in [0, 100] {
        assert_eq!(deliveries(&mut relay, &mut log, tick).len(), 1000);
    }
    let (mut processed, mut timeouts) = (1, 0);
    while processed < 1000 {
        log.ack(id, processed).unwrap();
        timeouts += 1;
        assert_eq!(deliveries(&mut relay, &mut log, 100 * timeouts), []);
        for (seq, _) in deliveries(&mut relay, &mut log, 100 * timeouts + 100) {
            processed += 1;
            assert_eq!(seq, processed);
        }
    }
    assert_eq!(timeouts, 9);
}

#[test]
fn snapshots_keep_the_window() {
    let mut log = Log::new();
    log.configure(Limits::default().subscription_entries_max(8));
    let id = log.subscribe_as("c", 7, OverflowPolicy::Coalesce);
    let mut relay = connect(&log, id, RelayOptions::default().window_entries(4));
    let mut sent = 0;
    for at in 1..=100 {
        log.emit(id, &at.to_string());
        sent += deliveries(&mut relay, &mut log, 0).len();
    }
    assert_eq!(sent, 4);
    log.ack(id, 4).unwrap();
    assert_eq!(deliveries(&mut relay, &mut log, 0), events(&[(92, "*92")]));

    // A snapshot that could not be sent takes no capacity in the window.
    relay.handle_send_failure(relay.connection(id).unwrap(), Seq::new(92), Tick::new(0));
    log.emit(id, "101");
    assert_eq!(deliveries(&mut relay, &mut log, 100), events(&[(93, "*93")]));
}

#[test]
fn a_late_snapshot_is_resent_until_an_acknowledgement_frees_it() {
    let mut log = Log::new();
    let id = log.subscribe("c", 7);
    log.emit(id, "a");
    let mut relay = connect(&log, id, options());
    assert_eq!(deliveries(&mut relay, &mut log, 0).len(), 1);
    log.ack(id, 1).unwrap();
    assert_eq!(deliveries(&mut relay, &mut log, 10), []);
    log.compact(id, 1, "S").unwrap();
    assert_eq!(deliveries(&mut relay, &mut log, 20), []);
    assert_eq!(deliveries(&mut relay, &mut log, 21), events(&[(1, "*S")]));
    let ack = relay.handle_ack(&log.outbox, id, Seq::new(1)).unwrap().unwrap();
    log.append(&ack).unwrap();
    assert_eq!(log.outbox.pending_bytes(), 0);
}

#[test]
fn the_snapshot_of_an_absent_client_is_reported_and_can_be_evicted() {
    let mut log = Log::new();
    let id = log.subscribe("c", 7);
    log.emit(id, "a");
    log.compact(id, 1, "S").unwrap();
    let mut relay = Relay::new(Term::new(1), options().stall_ticks(10)).unwrap();
    assert_eq!(deliveries(&mut relay, &mut log, 0), []);
    let stalled = Output::Stalled { subscription: id, through: Seq::new(1) };
    assert_eq!(relay.poll(&mut log.outbox, Tick::new(10)), Some(stalled));
    log.evict(id, 1).unwrap();
    assert_eq!(log.outbox.pending_bytes(), 0);
}

#[test]
fn a_deposed_relay_has_no_deadline() {
    let mut log = Log::new();
    let id = log.subscribe("c", 7);
    log.emit(id, "a");
    let mut relay = connect(&log, id, options().stall_ticks(10));
    assert_eq!(deliveries(&mut relay, &mut log, 0).len(), 1);
    log.start_epoch(2);
    assert_eq!(deliveries(&mut relay, &mut log, 0), []);
    assert_eq!(relay.next_deadline(), None);
}

#[test]
fn a_shared_payload_counts_once_until_its_last_holder_drops_it() {
    let mut log = Log::new();
    log.configure(small_total());
    let ids: Vec<_> = (0..50).map(|at| log.subscribe(&at.to_string(), 7)).collect();
    log.subscribe("other", 8);
    let payload = "x".repeat(60);
    log.publish(7, &payload).unwrap();
    for id in ids {
        log.outbox = Outbox::restore(&log.outbox.snapshot()).unwrap();
        assert_eq!(log.publish(8, &payload), Err(Rejected::Full(Full::Bytes)));
        assert_eq!(log.outbox.pending_bytes(), 60);
        log.ack(id, 1).unwrap();
    }
    assert_eq!(log.outbox.pending_bytes(), 0);
}

#[test]
fn a_coalesced_payload_stays_shared() {
    let mut log = Log::new();
    log.configure(Limits::default().subscription_entries_max(1));
    for at in 0..50 {
        log.subscribe_as(&at.to_string(), 7, OverflowPolicy::Coalesce);
    }
    for _ in 0..3 {
        log.publish(7, &"x".repeat(10_000)).unwrap();
    }
    let snapshot = log.outbox.snapshot();
    assert!(snapshot.len() < 30_000, "{} bytes", snapshot.len());
    assert_eq!(log.outbox.pending_bytes(), 20_000);
    assert_eq!(Outbox::restore(&snapshot).unwrap().pending_bytes(), 20_000);
}

#[test]
fn a_total_limit_evicts_only_if_the_event_then_fits() {
    let mut log = Log::new();
    log.configure(small_total());
    let (lossy, strict) = (log.subscribe_as("a", 7, OverflowPolicy::Evict), log.subscribe("b", 7));
    let (idle, other) = (log.subscribe_as("c", 8, OverflowPolicy::Evict), log.subscribe("d", 9));
    log.publish(7, &"x".repeat(30)).unwrap();
    log.emit(other, &"x".repeat(60));
    let full = Err(Rejected::Full(Full::Bytes));
    assert_eq!(log.publish(7, &"x".repeat(20)), full, "another subscription holds the same payload");
    assert_eq!(log.try_emit(idle, &[0; 20]), full, "this subscription has no backlog");
    assert_eq!(log.publish(10, &"x".repeat(20)), Ok(Applied::Published { subscriptions: 0 }));
    log.ack(strict, 1).unwrap();
    log.publish(7, &"x".repeat(20)).unwrap();
    assert_eq!((log.pending(lossy).len(), log.pending(strict).len(), log.outbox.pending_bytes()), (0, 1, 80));
    log.configure(small_total().entries_max(1).subscription_entries_max(1));
    assert_eq!(log.publish(10, "x"), Ok(Applied::Published { subscriptions: 0 }));
}

fn small_total() -> Limits {
    Limits::default().payload_bytes_max(100).subscription_bytes_max(100).bytes_max(100)
}
