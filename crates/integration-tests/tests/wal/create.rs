//! Creating a log, and opening an existing one.

use std::fs;
use std::path::Path;

use samestep_memory_providers::MemoryWorld;
use samestep_provider_traits::{Providers, StorageProvider};
use samestep_wal::{
    AppendError, AsyncWal, CommitPolicy, DamageKind, Index, LogId, OpenError, OpenOutcome, Options, Wal,
};

use crate::support::disk::SimDisk;

use crate::public::LOG;
use crate::support::small;

/// A program makes the same call at each start. The first one creates the log, and later ones continue it, whatever its
/// identity.
#[test]
fn one_call_creates_and_continues() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path().join("data/log");
    for start in 1..=3 {
        let (wal, report) = Wal::open_or_create(&dir).unwrap();
        assert_eq!(report.outcome == OpenOutcome::Created, start == 1);
        assert_eq!(wal.append(b"start").unwrap().get(), start);
    }
    // If an identity is requested, it must be the one of the log.
    assert!(matches!(Wal::open(&dir, Options::create(LOG)), Err(OpenError::WrongLog { .. })));
    let given = temp.path().join("given");
    for _ in 0..2 {
        let (wal, _) = Wal::open(&given, Options::default().new_log_id(LOG)).unwrap();
        assert_eq!(wal.log_id(), LOG);
    }
    let (wal, _) = Wal::open(&given, Options::default().new_log_id(LogId::new([1; 16]))).unwrap();
    assert_eq!(wal.log_id(), LOG);
}

/// The path is wrong, and leads to another directory.
#[test]
fn a_dir_without_a_log_stays_as_it_was() {
    let dir = tempfile::tempdir().unwrap();
    assert!(matches!(Wal::open(dir.path(), Options::default()), Err(OpenError::NotFound)));
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
}

/// The same with `AsyncWal`.
#[test]
fn a_dir_of_a_provider_without_a_log_stays_as_it_was() {
    MemoryWorld::new(1).block_on(|providers| async move {
        let (storage, dir) = (providers.storage().clone(), Path::new("other"));
        storage.create_dir_all(dir).await.unwrap();
        let opened = AsyncWal::open(storage.clone(), dir, Options::default()).await;
        assert!(matches!(opened, Err(OpenError::NotFound)));
        assert!(storage.list(dir).await.unwrap().is_empty());
    });
}

/// The header of the only segment and `wal.meta` are lost, so the log's identity is unknown. Opening must not drop the
/// records.
#[test]
fn creating_does_not_replace_records_of_an_unknown_log() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path().join("log");
    let (wal, _) = Wal::open(&dir, small()).unwrap();
    wal.append(b"acknowledged").unwrap();
    wal.close().unwrap();
    fs::remove_file(dir.join("wal.meta")).unwrap();
    let segment = dir.join("seg-00000000000000000001.wal");
    let mut bytes = fs::read(&segment).unwrap();
    bytes[..512].fill(0xee);
    fs::write(&segment, &bytes).unwrap();
    let Err(OpenError::Corrupt(corruption)) = Wal::open_or_create(&dir) else { panic!("it is corrupt") };
    assert_eq!(corruption.kind, DamageKind::SegmentHeader);
    assert_eq!(fs::read(&segment).unwrap(), bytes);
}

/// A segment's header holds indices up to 2^62. With a higher one, the log could not be opened again.
#[test]
fn a_log_that_has_used_its_last_index_can_be_opened() {
    let disk = SimDisk::default();
    let last = Index::new((1 << 62) - 1);
    let (wal, _) = Wal::open_on(disk.clone(), small().first_index(last)).unwrap();
    assert_eq!(wal.append(b"last").unwrap(), last);
    assert!(matches!(wal.append(b"refused"), Err(AppendError::Exhausted)));
    wal.rotate().unwrap();
    wal.close().unwrap();
    let (wal, _) = Wal::open_on(disk, small()).unwrap();
    assert_eq!(wal.read(last).unwrap().payload, b"last".as_slice());
    assert!(matches!(wal.append(b"refused"), Err(AppendError::Exhausted)));
}

/// The error names the option and its range.
#[test]
fn options_out_of_range_are_refused() {
    let defaults = Options::default;
    for (options, expected) in [
        (defaults().first_index(Index::new(u64::MAX)), "first_index is out of range: 0 to 2^62"),
        (defaults().segment_bytes(8191), "segment_bytes is out of range: 8 KiB to 4 GiB, a multiple of 8"),
        (defaults().segment_bytes(8193), "segment_bytes is out of range: 8 KiB to 4 GiB, a multiple of 8"),
        (defaults().segment_bytes(5 << 30), "segment_bytes is out of range: 8 KiB to 4 GiB, a multiple of 8"),
        (defaults().force_rotate_every(0), "force_rotate_every is out of range: at least 1"),
        (defaults().record_bytes_max(0), "record_bytes_max is out of range: 1 byte to 1 GiB"),
        (defaults().batch_bytes_max(63), "batch_bytes_max is out of range: 64 bytes to 2 GiB"),
        (defaults().buffer_bytes(65 << 20), "buffer_bytes is out of range: at most 64 MiB"),
        (
            defaults().commit(CommitPolicy::Group { max_bytes: 65 << 20 }),
            "commit is out of range: `max_bytes` of `CommitPolicy::Group` must be at most 64 MiB",
        ),
    ] {
        let error = Wal::open_on(SimDisk::default(), options).unwrap_err();
        assert_eq!(error.to_string(), format!("option {expected}"));
    }
}

/// Its parents and an existing directory are not changed.
#[test]
fn the_last_directory_of_a_new_log_is_private() {
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt;

    let root = tempfile::tempdir().unwrap();
    let mode = |dir| fs::metadata(root.path().join(dir)).unwrap().permissions().mode() & 0o777;
    fs::create_dir(root.path().join("old")).unwrap();
    let default = mode("old");
    fs::set_permissions(root.path().join("old"), Permissions::from_mode(0o751)).unwrap();
    for dir in ["old", "new", "a/b/slash/", "dot/."] {
        Wal::open(root.path().join(dir), small()).unwrap();
    }
    assert_eq!(["new", "a/b/slash", "dot"].map(mode), [0o700; 3]);
    assert_eq!(["old", "a", "a/b"].map(mode), [0o751, default, default]);
}

#[test]
fn the_last_directory_of_a_new_log_of_a_provider_is_private() {
    MemoryWorld::new(1).block_on(|world| async move {
        let storage = world.storage();
        let mode = async |dir: &str| storage.metadata(dir.as_ref()).await.unwrap().mode.unwrap();
        storage.create_dir_all("old".as_ref()).await.unwrap();
        let default = mode("old").await;
        for dir in ["old", "new", "a/b"] {
            AsyncWal::open(storage.clone(), dir, small()).await.unwrap();
        }
        assert_eq!([mode("new").await, mode("a/b").await], [0o700; 2]);
        assert_eq!([mode("old").await, mode("a").await], [default; 2]);
    });
}
