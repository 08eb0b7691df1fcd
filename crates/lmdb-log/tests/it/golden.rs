//! The snapshots that the first release of lmdb-replay wrote. Never regenerate them.

use samestep_lmdb_log::{LogTag, Snapshot, SnapshotStore};

#[test]
fn snapshots_of_version_1_are_read() {
    let store = SnapshotStore::new("tests/golden/snapshots-v1", LogTag(*b"fcompat's epochs"));
    let saved = [(20, 0x42ea_2ea6, 0x1782_d4c9_93e4_8513_u64), (50, 0x3edc_db5d, 0x88e6_1a42_ad10_a6d6)];
    for (number, hash, state) in saved {
        let loaded = store.load(number + 1).unwrap();
        assert!(loaded.damaged.is_empty(), "{loaded:?}");
        let expected = Snapshot { number, state_hash: Some(hash), state: state.to_le_bytes().to_vec() };
        assert_eq!(loaded.snapshot, Some(expected));
    }
}
