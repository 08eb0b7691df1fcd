//! Old logs, the upgrade record, and records of newer versions.

use samestep_emission::{
    Applied, ApplyError, DecodeError, Index, NodeId, Origin, Outbox, ProducerId, Rejected, Relay,
    RelayOptions, ReplayError, Term,
};
use xxhash_rust::xxh64::xxh64;

use crate::log::{Log, Source};

/// The entries of the log that version 0.1.0 wrote, each with the XXH64 of that version's snapshot after it.
fn old_log() -> Vec<(Index, &'static [u8], u64)> {
    let (mut rest, mut entries) = (&include_bytes!("../golden/log-v1.bin")[..], Vec::new());
    while let Some((&len, more)) = rest.split_first() {
        let (entry, more) = more.split_at(len.into());
        let (state, more) = more.split_first_chunk().unwrap();
        entries.push((Index::new(entries.len() as u64 + 1), entry, u64::from_le_bytes(*state)));
        rest = more;
    }
    entries
}

#[test]
fn an_old_log_replays_to_the_old_states_and_upgrades_alike_from_any_snapshot() {
    let snapshots: [&[u8]; 3] = [
        &Outbox::new().snapshot(),
        include_bytes!("../golden/snapshot-v1.bin"),
        include_bytes!("../golden/snapshot-v2.bin"),
    ];
    let upgraded = include_bytes!("../golden/snapshot-v3.bin");
    for snapshot in snapshots {
        let mut outbox = Outbox::restore(snapshot).unwrap();
        let from = outbox.applied();
        for (index, entry, state) in old_log().into_iter().filter(|(index, ..)| *index > from) {
            let _answer = outbox.apply_entry(index, entry).unwrap();
            assert_eq!(xxh64(&outbox.snapshot(), 0), state, "after entry {index}");
        }
        let index = outbox.applied().next().unwrap();
        assert_eq!(outbox.apply_entry(index, &Outbox::upgrade_record()), Ok(Ok(Applied::Upgraded)));
        assert_eq!(outbox.snapshot(), upgraded);
        assert_eq!(Outbox::restore(upgraded).unwrap().pending_bytes(), outbox.pending_bytes());
    }
}

fn start_entries(term: u64, outbox: &Outbox) -> Vec<Vec<u8>> {
    Relay::new(Term::new(term), RelayOptions::default()).unwrap().start_epoch(outbox, NodeId::new(1))
}

fn apply_next(outbox: &mut Outbox, entry: &[u8]) -> Result<Result<Applied, Rejected>, ApplyError> {
    outbox.apply_entry(outbox.applied().next().unwrap(), entry)
}

#[test]
fn a_new_log_gets_the_current_rules_with_its_first_epoch() {
    let (mut outbox, mut by_hand) = (Outbox::new(), Outbox::new());
    let entries = start_entries(1, &outbox);
    assert_eq!(entries[0], include_bytes!("../golden/first-record.bin"));
    for (entry, of_hand) in entries.iter().zip([&Outbox::upgrade_record(), &entries[1]]) {
        assert_eq!(apply_next(&mut outbox, entry), apply_next(&mut by_hand, of_hand));
    }
    assert_eq!(outbox.snapshot(), by_hand.snapshot());
    assert_eq!(start_entries(2, &outbox).len(), 1);
    assert!(matches!(apply_next(&mut outbox, &[3, 1]), Err(ApplyError::Unsupported { .. })));
}

/// A leader proposes its epoch before it has applied the stored log. Older releases take the record as malformed.
#[test]
fn a_leader_that_lags_changes_the_rules_of_no_stored_log() {
    let snapshots: [&[u8]; 2] =
        [include_bytes!("../golden/snapshot-v2.bin"), include_bytes!("../golden/snapshot-v3.bin")];
    for snapshot in snapshots {
        let mut outbox = Outbox::restore(snapshot).unwrap();
        let (mut older, entries) = (outbox.clone(), start_entries(99, &Outbox::new()));
        assert_eq!(start_entries(99, &outbox), entries[1..]);
        assert_eq!(apply_next(&mut outbox, &entries[0]), apply_next(&mut older, &[1, 0]));
        assert_eq!(outbox.snapshot(), older.snapshot());
        assert_eq!(apply_next(&mut outbox, &entries[1]), apply_next(&mut older, &entries[1]));
    }
}

fn produce(log: &mut Log, number: u64) -> Result<Applied, Rejected> {
    log.publish_as(7, Origin { producer: ProducerId::new(1), number }, b"x")
}

/// The odd numbers arrive first. The even ones follow from the top, so the remembered gaps close before the lost ones
/// are proposed.
#[test]
fn a_possibly_lost_event_is_never_a_duplicate() {
    for restores in [false, true] {
        let mut log = Log::without_upgrade();
        (1..200)
            .step_by(2)
            .for_each(|number| assert!(matches!(produce(&mut log, number), Ok(Applied::Published { .. }))));
        let producer = ProducerId::new(1);
        for number in (1..100).rev().map(|half| 2 * half) {
            if restores {
                log.outbox = Outbox::restore(&log.outbox.snapshot()).unwrap();
            }
            let emitted = Ok(Applied::Published { subscriptions: 0 });
            let expected =
                if number > 70 { emitted } else { Err(Rejected::NeedsUpgrade { producer, number }) };
            assert_eq!(produce(&mut log, number), expected);
            assert_eq!(log.outbox.has_emitted(Origin { producer, number }), number > 70);
        }
        assert!(produce(&mut log, 70).unwrap_err().to_string().contains("upgrade_record"));
        log.upgrade();
        assert_eq!(produce(&mut log, 70), Err(Rejected::Forgotten { producer, number: 70 }));
        assert_eq!(produce(&mut log, 71), Ok(Applied::Duplicate));
    }
}

#[test]
fn an_old_producer_without_lost_gaps_still_gets_duplicates() {
    let mut log = Log::without_upgrade();
    (1..=1000).for_each(|number| assert!(matches!(produce(&mut log, number), Ok(Applied::Published { .. }))));
    assert_eq!(produce(&mut log, 1), Ok(Applied::Duplicate));
}

/// Each replica restarts from its own snapshot, as when its binary is replaced. The record comes last.
#[test]
fn a_running_cluster_upgrades_with_events_in_flight() {
    let mut leader = Log::without_upgrade();
    let ids = [leader.subscribe("a", 7), leader.subscribe("b", 7)];
    let mut replicas = vec![Outbox::new(); 3];
    let mut numbers = (1..).step_by(2);
    for step in 0..5 {
        numbers.by_ref().take(50).for_each(|number| {
            assert!(matches!(produce(&mut leader, number), Ok(Applied::Published { .. })));
        });
        leader.ack(ids[0], 40 * (step as u64 + 1)).unwrap();
        match replicas.get_mut(step) {
            Some(replica) => *replica = Outbox::restore(&replica.snapshot()).unwrap(),
            None => leader.upgrade(),
        }
        for replica in &mut replicas {
            replica.replay(Source::new(&leader.entries, replica.applied().get(), 0)).unwrap();
            assert_eq!((&*replica, replica.is_upgraded()), (&leader.outbox, step >= 3));
            assert_eq!(replica.pending_bytes(), leader.outbox.pending_bytes());
        }
    }
    assert_eq!(leader.outbox.pending_bytes(), 250);
    // The gaps that the old rules still had are open, and so are all later ones.
    for number in (272..500).step_by(2) {
        assert_eq!(produce(&mut leader, number), Ok(Applied::Published { subscriptions: 2 }));
    }
    assert!(matches!(produce(&mut leader, 270), Err(Rejected::Forgotten { .. })));
}

#[test]
fn a_record_of_a_newer_version_stops_an_upgraded_replica() {
    let newer: [(&[u8], _); 3] = [
        (&[3, 1, 1, 1], DecodeError::Version { found: 3 }),
        (&[2, 13], DecodeError::Version { found: 2 }),
        (&[1, 99], DecodeError::Kind { found: 99 }),
    ];
    for (entry, source) in newer {
        assert_eq!(Log::without_upgrade().append_entry(entry), Err(Rejected::Undecodable(source)));

        let mut log = Log::new();
        let (before, index) = (log.outbox.snapshot(), log.outbox.applied().next().unwrap());
        let (stop, later) = (ApplyError::Unsupported { index, source }, index.next().unwrap());
        assert_eq!(log.outbox.apply_entry(index, entry), Err(stop));
        assert_eq!(log.outbox.apply_entry(later, &log.entries[1]), Err(stop));
        assert_eq!(log.outbox.skip(later), Err(stop));
        assert_eq!(log.outbox.snapshot(), before);

        log.entries.push(entry.to_vec());
        let replayed = Outbox::new().replay(Source::new(&log.entries, 0, 0));
        assert!(matches!(replayed, Err(ReplayError::Apply(error)) if error == stop));

        log.outbox.skip(index).unwrap();
        log.start_epoch(2);
    }
}

#[test]
fn a_malformed_entry_stops_no_replica() {
    let mut log = Log::new();
    for entry in [&[][..], &[0, 0], &[1, 0], &[1, 1], &[1, 11, 1, 1]] {
        assert!(matches!(log.append_entry(entry), Err(Rejected::Undecodable(_))), "{entry:?}");
    }
}

#[test]
fn a_replay_over_pruned_entries_fails_even_if_no_entry_is_left() {
    let mut log = Log::new();
    let older = log.outbox.clone();
    let id = log.subscribe("c", 7);
    log.emit_many(id, 3);
    for pruned in 3..=6 {
        let mut outbox = older.clone();
        let Err(ReplayError::Pruned { applied, pruned_through }) =
            outbox.replay(Source::new(&log.entries, 2, pruned))
        else {
            panic!("entries up to {pruned} were left out")
        };
        assert_eq!((applied.get(), pruned_through.get(), &outbox), (2, pruned, &older));
    }
    assert_eq!(older.clone().replay(Source::new(&log.entries, 2, 2)).unwrap(), 4);
}
