//! Each limit accepts its value, also after a snapshot, and refuses the next one. Each setter changes its own field.

use samestep_emission::backlog::Backlog;
use samestep_emission::{
    CLIENT_BYTES_MAX, Change, ClientId, Limits, Outbox, PAYLOAD_BYTES_LIMIT, RelayOptions, Seq,
};

use crate::log::Log;

#[test]
fn the_largest_name_payload_and_snapshot_are_stored_and_restored() {
    let (mut log, bytes) = (Log::new(), PAYLOAD_BYTES_LIMIT as u64);
    log.configure(Limits::default().payload_bytes_max(bytes).subscription_bytes_max(2 * bytes));
    let (name, largest) = ("n".repeat(CLIENT_BYTES_MAX), "x".repeat(PAYLOAD_BYTES_LIMIT));
    let id = log.subscribe(&name, 7);
    log.emit(id, "small");
    log.emit(id, &largest);
    log.compact(id, 1, &largest).unwrap();
    assert_eq!(Outbox::restore(&log.outbox.snapshot()).unwrap(), log.outbox);

    assert!(ClientId::new(name + "n").is_err());
    let snapshot = (largest + "x").into_bytes();
    assert!(
        Change::Compact { subscription: id, through: Seq::new(2), snapshot: &snapshot }
            .encode(&mut Vec::new())
            .is_err()
    );
}

#[test]
fn each_range_of_the_limits_includes_its_ends() {
    let least = Limits {
        subscriptions_max: 1,
        producers_max: 0,
        entries_max: 1,
        bytes_max: 1,
        subscription_entries_max: 1,
        subscription_bytes_max: 1,
        payload_bytes_max: 1,
    };
    let bytes = PAYLOAD_BYTES_LIMIT as u64;
    let most = least.bytes_max(bytes).subscription_bytes_max(bytes).payload_bytes_max(bytes);
    assert_eq!((least.validate(), most.validate()), (Ok(()), Ok(())));
    for (limits, name) in [
        (least.subscriptions_max(0), "subscriptions_max"),
        (least.entries_max(0), "entries_max"),
        (least.subscription_entries_max(0), "subscription_entries_max"),
        (least.subscription_entries_max(2), "subscription_entries_max"),
        (least.payload_bytes_max(0), "payload_bytes_max"),
        (most.payload_bytes_max(bytes + 1), "payload_bytes_max"),
        (most.subscription_bytes_max(bytes - 1), "subscription_bytes_max"),
        (most.bytes_max(bytes - 1), "bytes_max"),
    ] {
        assert_eq!(limits.validate().unwrap_err().name, name);
    }
}

#[test]
fn a_backlog_takes_the_longest_names_and_fills_to_its_limit() {
    let (mut backlog, log, name) = (Backlog::new(), &mut Vec::new(), "n".repeat(255));
    assert!(backlog.subscribe(&name, &(name.clone() + "n"), log).is_err());
    backlog.subscribe(&name, &name, log).unwrap();
    let publish = |mut backlog: Backlog, bytes_max| {
        let events = [(name.as_str(), &b"payload"[..])].into_iter();
        backlog.publish(events, None, 1, bytes_max, &mut Vec::new()).map(|_| backlog)
    };
    let full = publish(backlog.clone(), u64::MAX).unwrap();
    assert!(publish(backlog.clone(), full.bytes()).is_ok() && publish(backlog, full.bytes() - 1).is_err());
    assert_eq!(Backlog::restore(&full.snapshot()).unwrap().snapshot(), full.snapshot());
}

#[test]
fn each_setter_changes_its_field() {
    let limits = Limits::default().subscriptions_max(1).producers_max(2).entries_max(3).bytes_max(4);
    let expected = Limits {
        subscriptions_max: 1,
        producers_max: 2,
        entries_max: 3,
        bytes_max: 4,
        subscription_entries_max: 5,
        subscription_bytes_max: 6,
        payload_bytes_max: 7,
    };
    assert_eq!(limits.subscription_entries_max(5).subscription_bytes_max(6).payload_bytes_max(7), expected);
    assert_eq!(
        RelayOptions::default().window_entries(1).resend_ticks_min(2).resend_ticks_max(3).stall_ticks(4),
        RelayOptions { window_entries: 1, resend_ticks_min: 2, resend_ticks_max: 3, stall_ticks: Some(4) }
    );
}
