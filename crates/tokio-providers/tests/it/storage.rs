//! File tests beyond the contract suites.

use std::io::ErrorKind;
use std::path::Path;

use samestep_provider_traits::{AlignedBuf, File, IoBufMut, OpenOptions, Providers, StorageProvider};
use samestep_test_support::{Capability, fork, skip};
use samestep_tokio_providers::{TokioProviders, TokioRuntime};

use crate::world::run;

#[test]
fn data_larger_than_the_copy_limit_round_trips() {
    run(|world| async move {
        let options = OpenOptions::read_write().create_new();
        let file = world.storage().open(Path::new("f"), options).await.unwrap();
        let bytes: Vec<u8> = (0..=250).cycle().take(3_000_000).collect();
        let (count, bytes) = file.write_at(bytes, 0).await;
        assert_eq!(count.unwrap(), 1 << 20, "one call copies no more");
        let (outcome, bytes) = file.write_all_at(bytes, 7).await;
        outcome.unwrap();
        let (outcome, read) = file.read_exact_at(vec![0; 3_000_000], 7).await;
        outcome.unwrap();
        assert!(read == bytes);
    });
}

#[test]
fn read_only_file_denies_changes() {
    run(|world| async move {
        let options = OpenOptions::read_only().create();
        let file = world.storage().open(Path::new("f"), options).await.unwrap();
        for outcome in
            [file.set_len(1).await, file.allocate(1).await, file.write_at("x", 0).await.0.map(|_| ())]
        {
            assert_eq!(outcome.unwrap_err().kind(), ErrorKind::PermissionDenied);
        }
        file.sync_all().await.unwrap();
    });
}

#[test]
fn directory_cannot_be_opened_as_a_file() {
    run(|world| async move {
        world.storage().create_dir_all(Path::new("d")).await.unwrap();
        for options in [OpenOptions::read_only(), OpenOptions::read_write()] {
            let opened = world.storage().open(Path::new("d"), options).await;
            assert_eq!(opened.map(|_| ()).unwrap_err().kind(), ErrorKind::IsADirectory);
        }
        drop(world.storage().open(Path::new("f"), OpenOptions::read_write().create()).await.unwrap());
        for below in ["f/g", "f"] {
            let synced = world.storage().sync_dir(Path::new(below)).await;
            assert_eq!(synced.unwrap_err().kind(), ErrorKind::NotADirectory, "{below}");
        }
    });
}

/// A misaligned buffer fails here too, as it would on io_uring, where the device uses the buffer itself.
#[test]
fn direct_files_demand_their_alignment() {
    run(|world| async move {
        let options = OpenOptions::read_write().create_new().direct();
        let file = match world.storage().open(Path::new("f"), options).await {
            Ok(file) => file,
            Err(error) => {
                assert_eq!(error.kind(), ErrorKind::Unsupported, "{error}");
                return skip(&Capability::DirectIo.missing(error));
            }
        };
        let alignment = file.alignment();
        let block = usize::try_from(alignment.offset_bytes).unwrap();
        let aligned = || AlignedBuf::zeroed(2 * block, alignment.memory_bytes.max(2));
        assert_eq!(file.write_all_at(aligned(), 0).await.0.map_err(|error| error.kind()), Ok(()));

        let bytes_at_odd_address = aligned().slice_mut(1..1 + block);
        if alignment.memory_bytes > 1 {
            let (outcome, _) = file.read_at(bytes_at_odd_address, 0).await;
            assert_eq!(outcome.unwrap_err().kind(), ErrorKind::InvalidInput);
        }
        let (outcome, _) = file.read_at(aligned(), 1).await;
        assert_eq!(outcome.unwrap_err().kind(), ErrorKind::InvalidInput);
        let (outcome, _) = file.read_at(aligned().slice_mut(0..block - 1), 0).await;
        assert_eq!(outcome.unwrap_err().kind(), ErrorKind::InvalidInput);
        // The read is short at the end of the file.
        let (count, _) = file.read_at(aligned(), block as u64).await;
        assert_eq!(count.unwrap(), block);
    });
}

/// Space is really taken from the device.
#[test]
#[cfg(target_os = "linux")]
fn allocate_reserves_disk_blocks() {
    use std::os::unix::fs::MetadataExt;

    let root = tempfile::tempdir().unwrap();
    TokioRuntime::new().unwrap().block_on(async {
        let world = TokioProviders::new(root.path(), 7);
        let options = OpenOptions::read_write().create_new();
        let file = world.storage().open(Path::new("f"), options).await.unwrap();
        file.allocate(1 << 20).await.unwrap();
        let blocks = std::fs::metadata(root.path().join("f")).unwrap().blocks();
        assert!(blocks * 512 >= 1 << 20, "{blocks} blocks are taken");
        let endless = file.allocate(1 << 60).await.unwrap_err();
        assert!(matches!(endless.kind(), ErrorKind::StorageFull | ErrorKind::FileTooLarge), "{endless}");
        assert_eq!(file.metadata().await.unwrap().len, 1 << 20);
    });
}

/// A program gets the same times and permissions here as on io_uring.
#[test]
fn metadata_has_times_and_permissions() {
    use std::os::unix::fs::PermissionsExt;

    let root = tempfile::tempdir().unwrap();
    TokioRuntime::new().unwrap().block_on(async {
        let world = TokioProviders::new(root.path(), 7);
        let options = OpenOptions::read_write().create_new().mode(0o600);
        let file = world.storage().open(Path::new("f"), options).await.unwrap();
        file.write_all_at("bytes", 0).await.0.unwrap();
        let expected = std::fs::metadata(root.path().join("f")).unwrap();
        for found in [file.metadata().await.unwrap(), world.storage().metadata(Path::new("f")).await.unwrap()]
        {
            assert_eq!(found.modified, Some(expected.modified().unwrap()));
            assert_eq!(found.accessed, Some(expected.accessed().unwrap()));
            assert_eq!(found.mode, Some(expected.permissions().mode() & 0o7777));
        }
    });
}

/// The lock also excludes other providers. A file that was not locked is free.
#[test]
fn locks_are_kept_across_providers() {
    let root = tempfile::tempdir().unwrap();
    TokioRuntime::new().unwrap().block_on(async {
        let (one, two) = (TokioProviders::new(root.path(), 1), TokioProviders::new(root.path(), 2));
        let held = one.storage().lock(Path::new("LOCK")).await.unwrap();
        let refused = two.storage().lock(Path::new("LOCK")).await.map(|_| ()).unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::WouldBlock);
        drop(held);
        drop(two.storage().lock(Path::new("LOCK")));
        one.storage().lock(Path::new("LOCK")).await.unwrap();
    });
}

/// Operators rename directories of running programs. The program stays in the directory that it opened.
#[test]
fn a_provider_stays_in_its_dir() {
    let parent = tempfile::tempdir().unwrap();
    let (data, old) = (parent.path().join("data"), parent.path().join("old"));
    TokioRuntime::new().unwrap().block_on(async {
        let world = TokioProviders::new(&data, 1);
        let storage = world.storage();
        // Creating a directory also creates the root.
        storage.create_dir_all(Path::new("a/b")).await.unwrap();
        std::fs::rename(&data, &old).unwrap();
        std::fs::create_dir(&data).unwrap();
        let new = OpenOptions::read_write().create_new();
        let file = storage.open(Path::new("a/f"), new).await.unwrap();
        file.write_all_at("bytes", 0).await.0.unwrap();
        storage.rename(Path::new("a/f"), Path::new("a/b/g")).await.unwrap();
        storage.create_dir_all(Path::new("c")).await.unwrap();
        storage.sync_dir(Path::new("")).await.unwrap();
        assert_eq!(storage.metadata(Path::new("a/b/g")).await.unwrap().len, 5);
        assert_eq!(storage.list(Path::new("")).await.unwrap().len(), 2);
        drop(storage.lock(Path::new("a/LOCK")).await.unwrap());
        storage.remove(Path::new("a/LOCK")).await.unwrap();
    });
    assert_eq!(std::fs::read(old.join("a/b/g")).unwrap(), b"bytes");
    assert_eq!(std::fs::read_dir(&data).unwrap().count(), 0);
}

/// Linux refuses to execute a file that is open for writing.
#[cfg(target_os = "linux")]
#[test]
fn a_dropped_file_is_closed() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().canonicalize().unwrap().join("job");
    let is_open = || {
        let mut targets =
            std::fs::read_dir("/proc/self/fd").unwrap().flat_map(|fd| std::fs::read_link(fd?.path()));
        targets.any(|target| target == path)
    };
    let world = TokioProviders::new(root.path(), 7);
    TokioRuntime::new().unwrap().block_on(async {
        for _ in 0..20 {
            let file =
                world.storage().open(Path::new("job"), OpenOptions::read_write().create()).await.unwrap();
            assert!(is_open());
            drop(file);
            assert!(!is_open());
        }
    });
}

#[test]
fn a_forked_child_does_not_release_a_lock() {
    fork::isolated(|| {
        run(|world| async move {
            let lock = || world.storage().lock("LOCK".as_ref());
            let _held = fork::drop_in_child(lock().await.unwrap());
            assert_eq!(lock().await.unwrap_err().kind(), ErrorKind::WouldBlock);
        });
    });
}

/// A write to a full FIFO stays in flight until the test reads, also after its runtime has ended.
#[test]
#[cfg(target_os = "linux")]
fn the_next_holder_of_a_lock_waits_for_a_write_of_a_dropped_runtime() {
    let root = tempfile::tempdir().unwrap();
    rustix::fs::mkfifoat(rustix::fs::CWD, root.path().join("fifo"), rustix::fs::Mode::RWXU).unwrap();
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let storage = || samestep_tokio_providers::TokioStorageProvider::new(root.path());
    let (first, pause) = (runtime(), std::time::Duration::from_millis(30));
    let mut reader = first.block_on(async {
        let storage = storage();
        let _held = storage.lock("LOCK".as_ref()).await.unwrap();
        let fifo = storage.open("fifo".as_ref(), OpenOptions::read_write().append()).await.unwrap();
        let mut reader = std::fs::File::open(root.path().join("fifo")).unwrap();
        assert!(tokio::time::timeout(pause, fifo.write_at(vec![0; 1 << 20], 0)).await.is_err());
        std::io::Read::read_exact(&mut reader, &mut [0]).unwrap();
        reader
    });
    first.shutdown_background();
    runtime().block_on(async {
        let mut successor = Box::pin(storage().lock("LOCK".as_ref()));
        assert!(tokio::time::timeout(pause, &mut successor).await.is_err());
        std::io::copy(&mut reader, &mut std::io::sink()).unwrap();
        successor.await.unwrap();
    });
}
