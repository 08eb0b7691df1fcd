//! Tests saves, and every way in which a file can be corrupt.

use super::*;

const TAG: LogTag = LogTag(*b"a log of a test.");

fn snapshot(number: u64) -> Snapshot {
    Snapshot { number, state_hash: Some(7), state: format!("the state after event {number}").into_bytes() }
}

fn newest(store: &SnapshotStore) -> Option<u64> {
    store.load(u64::MAX).unwrap().snapshot.map(|snapshot| snapshot.number)
}

/// A saved snapshot can be loaded, and two are kept in turn.
#[test]
fn saves_alternate_between_two_files() {
    let temp = tempfile::tempdir().unwrap();
    let store = SnapshotStore::new(temp.path().join("deep/states"), TAG);
    assert_eq!(newest(&store), None, "a directory that is not there holds none");
    for number in [10, 20, 30, 40] {
        store.save(&snapshot(number)).unwrap();
        assert_eq!(store.load(u64::MAX).unwrap().snapshot, Some(snapshot(number)));
    }
    assert_eq!(store.load(39).unwrap().snapshot, Some(snapshot(30)));
    assert_eq!(store.load(29).unwrap().snapshot, None);
    assert_eq!(fs::read_dir(store.dir()).unwrap().count(), 2);
}

/// Any changed byte, and any truncation, makes the newest snapshot corrupt, never another valid one. The one before is
/// loaded.
#[test]
fn corrupt_snapshot_falls_back_to_the_older_one() {
    let dir = tempfile::tempdir().unwrap();
    let store = SnapshotStore::new(dir.path(), TAG);
    store.save(&snapshot(1)).unwrap();
    let path = store.save(&snapshot(2)).unwrap();
    let whole = fs::read(&path).unwrap();
    let check = |bytes: &[u8]| {
        fs::write(&path, bytes).unwrap();
        let loaded = store.load(u64::MAX).unwrap();
        assert_eq!(loaded.snapshot, Some(snapshot(1)));
        assert!(matches!(&loaded.damaged[..], [SnapshotError::Damaged { .. }]), "{:?}", loaded.damaged);
    };
    for at in 0..whole.len() {
        let mut bytes = whole.clone();
        bytes[at] ^= 0x10;
        check(&bytes);
        check(&whole[..at]);
    }
    check(&[&whole[..], b"x"].concat());
    // The next save replaces the corrupt snapshot.
    store.save(&snapshot(3)).unwrap();
    let loaded = store.load(u64::MAX).unwrap();
    assert!(loaded.damaged.is_empty());
    assert_eq!(loaded.snapshot, Some(snapshot(3)));
    assert_eq!(store.load(2).unwrap().snapshot, Some(snapshot(1)));
}

/// A store refuses the states of another log, and does not overwrite them.
#[test]
fn a_snapshot_of_another_log_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    SnapshotStore::new(dir.path(), TAG).save(&snapshot(1)).unwrap();
    let other = SnapshotStore::new(dir.path(), LogTag([0; 16]));
    assert!(matches!(other.load(u64::MAX), Err(SnapshotError::OtherLog { .. })));
    assert!(matches!(other.save(&snapshot(2)), Err(SnapshotError::OtherLog { .. })));
}

/// Sets the version of a file, and corrects the checksum of its header.
fn with_version(file: &[u8], version: u32) -> Vec<u8> {
    let header = [&file[..8], &version.to_le_bytes(), &file[12..HEADER_BYTES - 8]].concat();
    [&header[..], &xxh3_64(&header).to_le_bytes(), &file[HEADER_BYTES..]].concat()
}

/// A newer version is neither skipped nor replaced, whatever the layout of its header is.
#[test]
fn newer_version_is_refused_and_kept() {
    let dir = tempfile::tempdir().unwrap();
    let store = SnapshotStore::new(dir.path(), TAG);
    store.save(&snapshot(1)).unwrap();
    let path = store.save(&snapshot(2)).unwrap();
    let known = fs::read(&path).unwrap();
    let other_layout = |len| [&b"SAMESNAP\x03\0\0\0"[..], &vec![7; len]].concat();
    for (version, bytes) in [
        (3, with_version(&known, 3)),
        (u32::MAX, with_version(&known, u32::MAX)),
        (3, other_layout(0)),
        (3, other_layout(200)),
    ] {
        fs::write(&path, &bytes).unwrap();
        for error in [store.load(u64::MAX).unwrap_err(), store.save(&snapshot(3)).unwrap_err()] {
            assert!(
                matches!(error, SnapshotError::NewerVersion { found, .. } if found == version),
                "{error}"
            );
        }
        assert_eq!(fs::read(&path).unwrap(), bytes);
    }
    for corrupt in [with_version(&known, 0), [&MAGIC[..], &[0xff; 200]].concat()] {
        fs::write(&path, corrupt).unwrap();
        assert_eq!(store.load(u64::MAX).unwrap().damaged.len(), 1);
    }
}

/// States without a hash and with any hash can be saved and loaded. A hash of 32 bits is written as version 1.
#[test]
fn every_state_hash_round_trips() {
    let dir = tempfile::tempdir().unwrap();
    let store = SnapshotStore::new(dir.path(), TAG);
    for (number, hash, version) in [
        (1, None, 2),
        (2, Some(0), 1),
        (3, Some(u64::from(u32::MAX)), 1),
        (4, Some(1 << 32), 2),
        (5, Some(u64::MAX), 2),
    ] {
        let saved = Snapshot { state_hash: hash, ..snapshot(number) };
        let path = store.save(&saved).unwrap();
        assert_eq!(fs::read(path).unwrap()[8], version);
        assert_eq!(store.load(u64::MAX).unwrap().snapshot, Some(saved));
    }
}
