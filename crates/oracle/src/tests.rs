use crate::{LogAgreement, LogDisagreement, ReplicaHashes, state_hash};

#[test]
fn a_log_has_one_entry_at_an_index_and_no_holes() {
    let mut log = LogAgreement::new();
    log.committed("a", 0, 'x').unwrap();
    log.committed("b", 0, 'x').unwrap();
    log.committed("b", 1, 'y').unwrap();
    assert_eq!(log.entries().collect::<String>(), "xy");
    assert_eq!(
        log.committed("a", 2, 'z'),
        Err(LogDisagreement::OutOfOrder { replica: "a".into(), index: 2, expected: 1 })
    );
    let differs = log.committed("a", 1, 'z').unwrap_err();
    assert!(matches!(differs, LogDisagreement::Differs { index: 1, expected: 'y', .. }), "{differs}");
    assert_eq!(log.length_of("a"), 1, "what differs is not committed");
    log.came_back("b", 2).unwrap();
    let lost = LogDisagreement::Lost { replica: "b".into(), found: 1, expected: 2 };
    assert_eq!(log.came_back("b", 1), Err(lost));
    log.began_anew("b");
    log.committed("b", 0, 'x').unwrap();
}

#[test]
fn replicas_are_compared_after_the_same_entry() {
    let mut hashes = ReplicaHashes::new();
    hashes.applied("a", 1, state_hash(b"one")).unwrap();
    hashes.applied("b", 1, state_hash(b"one")).unwrap();
    let error = hashes.applied("c", 1, state_hash(b"two")).unwrap_err();
    assert_eq!((error.replica.as_str(), error.other.as_str(), error.index), ("c", "a", 1));
    hashes.forget_below(2);
    hashes.applied("c", 1, state_hash(b"two")).unwrap();
    // XXH3-64 of nothing with seed 0, from its specification.
    assert_eq!(state_hash(b""), 0x2d06_8005_38d3_94c2);
}
