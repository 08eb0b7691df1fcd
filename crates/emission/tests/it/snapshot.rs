//! Snapshots: canonical, complete, and rejected if corrupt.

use samestep_emission::{Applied, Change, DecodeError, Limits, Outbox, OverflowPolicy, RestoreError, Token};
use xxhash_rust::xxh64::xxh64;

use crate::log::Log;

/// A log that fills every field of a snapshot.
pub(crate) fn rich() -> Log {
    filled(Log::new())
}

fn filled(mut log: Log) -> Log {
    let ids = [
        log.subscribe("a", 7),
        log.subscribe_as("b", 7, OverflowPolicy::Coalesce),
        log.subscribe_as("c", 8, OverflowPolicy::Evict),
    ];
    let gone = log.subscribe("d", 7);
    for at in 0..4 {
        log.publish(7, &format!("both {at}")).unwrap();
    }
    log.start_epoch(5);
    for at in 0..3 {
        log.emit(ids[2], &format!("third {at}"));
    }
    log.produce(ids[0], 9, 3).unwrap();
    log.compact(ids[1], 2, "a snapshot").unwrap();
    log.ack(ids[0], 1).unwrap();
    log.evict(ids[2], 2).unwrap();
    log.rebind(ids[2], "c", "new").unwrap();
    log.append(&Change::Unsubscribe { subscription: gone, token: crate::log::TOKEN }).unwrap();
    log.subscribe_as("e", 6, OverflowPolicy::Coalesce);
    log.configure(Limits::default().subscription_entries_max(1));
    for payload in ["coalesced", "pending"] {
        log.publish(6, payload).unwrap();
    }
    log.configure(Limits::default());
    log
}

/// The bytes of the smallest snapshot, written by hand from the description of the format.
#[test]
fn the_empty_snapshot_has_the_specified_bytes() {
    let mut expected = b"samestep outbox\x01".to_vec();
    expected.extend([0, 0, 0, 0, 1]);
    // Limits: 2^20, 2^16, 2^24, 2^30, 2^16, 2^24, 2^20.
    expected.extend([0x80, 0x80, 0x40, 0x80, 0x80, 4, 0x80, 0x80, 0x80, 8, 0x80, 0x80, 0x80, 0x80, 4]);
    expected.extend([0x80, 0x80, 4, 0x80, 0x80, 0x80, 8, 0x80, 0x80, 0x40]);
    expected.extend([0, 0, 0]);
    let checksum = xxh64(&expected, 0);
    expected.extend(checksum.to_le_bytes());
    assert_eq!(Outbox::new().snapshot(), expected);
}

#[test]
fn restoring_gives_the_same_outbox_and_the_same_bytes() {
    let log = rich();
    let bytes = log.outbox.snapshot();
    let restored = Outbox::restore(&bytes).unwrap();
    assert_eq!(restored, log.outbox);
    assert_eq!(restored.snapshot(), bytes);
    assert_eq!(restored.pending_bytes(), log.outbox.pending_bytes());
    assert_eq!(restored.pending_entries(), log.outbox.pending_entries());
    for (id, subscription) in log.outbox.subscriptions() {
        let again = restored.subscription(id).unwrap();
        assert_eq!((again.floor(), again.emitted()), (subscription.floor(), subscription.emitted()));
        assert_eq!(restored.find(subscription.client(), subscription.fingerprint()), Some(id));
    }
}

/// Version 1 stores only the highest number of each producer. All lower ones count as emitted.
#[test]
fn version_1_is_restored_and_accepts_more_entries() {
    let mut log = Log::without_upgrade();
    let id = log.subscribe("c", 7);
    for number in 1..=3 {
        log.produce(id, 9, number).unwrap();
    }
    let old = log.outbox.snapshot();
    assert_eq!(old[15], 1, "where the highest number says all, the old version is written");
    let mut log = Log { outbox: Outbox::restore(&old).unwrap(), ..log };
    assert_eq!(log.outbox.snapshot(), old);
    assert_eq!(log.produce(id, 9, 3), Ok(Applied::Duplicate));
    log.produce(id, 9, 5).unwrap();
    let new = log.outbox.snapshot();
    assert_eq!(new[15], 2);
    let mut log = Log { outbox: Outbox::restore(&new).unwrap(), ..log };
    assert_eq!(log.produce(id, 9, 2), Ok(Applied::Duplicate));
    assert!(matches!(log.produce(id, 9, 4), Ok(Applied::Emitted { .. })));
    assert_eq!(log.outbox.snapshot()[15], 1);
}

/// An event that is pending in many subscriptions is stored once.
#[test]
fn shared_events_are_written_once() {
    let mut log = Log::new();
    for at in 0..50 {
        log.subscribe(&format!("c{at}"), 7);
    }
    let before = log.outbox.snapshot().len();
    let payload = "x".repeat(1000);
    log.publish(7, &payload).unwrap();
    let after = log.outbox.snapshot().len();
    assert!(after - before < 1200, "{} bytes for one event of 1000", after - before);
}

/// Each subscription counts such an event in its own bytes. With many subscriptions, that much memory may not exist.
#[test]
fn shared_events_reserve_memory_once() {
    let mut log = Log::new();
    for at in 0..50 {
        log.subscribe(&format!("c{at}"), 7);
    }
    log.publish(7, &"x".repeat(100_000)).unwrap();
    let snapshot = log.outbox.snapshot();
    let (len, capacity) = (snapshot.len(), snapshot.capacity());
    assert!(capacity <= 4 * len, "{capacity} bytes of memory for a snapshot of {len}");
}

#[test]
fn corruption_at_any_offset_is_detected() {
    let bytes = rich().outbox.snapshot();
    for at in 0..bytes.len() {
        for bit in 0..8 {
            let mut corrupt = bytes.clone();
            corrupt[at] ^= 1 << bit;
            assert!(Outbox::restore(&corrupt).is_err(), "bit {bit} of byte {at}");
        }
        assert!(Outbox::restore(&bytes[..at]).is_err(), "cut at {at}");
    }
    assert_eq!(Outbox::restore(b""), Err(RestoreError::Decode(DecodeError::Short)));
    assert_eq!(Outbox::restore(&[0; 40]), Err(RestoreError::Magic));
}

/// A corrupt snapshot with a correct checksum is either rejected, or a valid snapshot of another outbox. In the second
/// case, encoding it gives the same bytes.
#[test]
fn forged_snapshots_are_refused_or_sound() {
    forge(&rich().outbox.snapshot());
    forge(&filled(Log::without_upgrade()).outbox.snapshot());
}

fn forge(bytes: &[u8]) {
    let mut sound = 0;
    for at in 0..bytes.len() - 8 {
        for value in [0, 1, 0x7f, 0x80, 0xff, bytes[at].wrapping_add(1), bytes[at] ^ 0x40] {
            let mut forged = bytes.to_vec();
            forged[at] = value;
            let end = forged.len() - 8;
            let checksum = xxh64(&forged[..end], 0);
            forged[end..].copy_from_slice(&checksum.to_le_bytes());
            if let Ok(outbox) = Outbox::restore(&forged) {
                assert_eq!(outbox.snapshot(), forged, "byte {at} = {value}");
                sound += 1;
            }
        }
    }
    // Payloads, tokens and names may have any value.
    assert!(sound > 100, "only {sound} were sound");
}

#[test]
fn a_restored_outbox_continues_with_the_log() {
    let mut log = rich();
    let restored = Outbox::restore(&log.outbox.snapshot()).unwrap();
    let id = log.subscribe("late", 9);
    log.emit(id, "x");
    log.publish(7, "y").unwrap();
    let from = log.entries.len() - 3;
    let mut other = restored;
    for (at, entry) in log.entries.iter().enumerate().skip(from) {
        other.apply_entry(samestep_emission::Index::new(at as u64 + 1), entry).unwrap().unwrap();
    }
    assert_eq!(other, log.outbox);
    assert_ne!(Token::new([0; 16]), crate::log::TOKEN);
}
