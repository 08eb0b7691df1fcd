//! Failing disks and rings: which calls return the error, and when.

use std::cell::Cell;
use std::fs;
use std::future::Future;
use std::io::ErrorKind;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::pin::pin;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::task::{Context, Waker};

use samestep_provider_traits::{
    File, GuardedBuf, NetworkProvider, OpenOptions, Providers, StorageProvider, TaskProvider, TcpListener,
    TcpStream,
};
use samestep_test_support::{HANG_TIMEOUT, kernel, require};

use super::{runtime, world};
use crate::UringFile;
use crate::sys::Faults;

/// Runs a test with a file, on a ring on which operations of this name fail with this error number.
fn on_file<Fut: Future<Output = ()>>(
    name: &'static str,
    error: i32,
    test: impl Fn(crate::UringProviders, UringFile) -> Fut,
) {
    for seed in 0..10 {
        let faults = Faults { failing: Some((name, error)), ..Faults::new(seed) };
        let ended = world(faults, |world| async {
            let options = OpenOptions::read_write().create();
            let file = world.storage().open(Path::new("f"), options).await.unwrap();
            test(world, file).await;
        });
        ended.unwrap();
    }
}

/// After a failed sync, it is unknown which data is durable. So all later syncs of the open file must fail. A file that
/// was opened again can be synced.
#[test]
fn a_failed_sync_makes_all_later_ones_fail() {
    on_file("fdatasync", libc::EIO, |world, file| async move {
        file.write_all_at(vec![1; 100], 0).await.0.unwrap();
        for _ in 0..3 {
            let error = file.sync_data().await.unwrap_err();
            assert!(error.to_string().contains("written data may be lost"), "{error}");
        }
        // On this ring, this sync would succeed.
        file.sync_all().await.unwrap_err();
        file.write_all_and_sync(vec![1; 100], 0).await.0.unwrap_err();
        let again = world.storage().open(Path::new("f"), OpenOptions::read_write()).await.unwrap();
        again.sync_all().await.unwrap();
    });
}

/// If one of several concurrent syncs fails, all of them must fail.
#[test]
fn concurrent_syncs_fail_together() {
    on_file("fdatasync", libc::EIO, |world, file| async move {
        let syncs: Vec<_> = (0..5)
            .map(|_| {
                let file = file.clone();
                world.task().spawn("sync", async move { file.sync_data().await })
            })
            .collect();
        for sync in syncs {
            sync.await.unwrap().unwrap_err();
        }
    });
}

/// If a write fails after its future was dropped, the next sync returns the error, once.
#[test]
fn next_sync_returns_the_error_of_a_dropped_write() {
    on_file("write", libc::EIO, |world, file| async move {
        let freed = Rc::new(Cell::new(0));
        {
            let mut write = pin!(file.write_at(GuardedBuf::new(100, 1, &freed), 0));
            assert!(write.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
            world.task().yield_now().await;
        }
        file.sync_data().await.unwrap_err();
        assert_eq!(freed.get(), 1);
        file.sync_data().await.unwrap();
    });
}

/// A full disk or quota is reported as `StorageFull`, and the call can be repeated.
#[test]
fn full_disk_returns_storage_full() {
    for error in [libc::ENOSPC, libc::EDQUOT] {
        on_file("write", error, |_, file| async move {
            let (outcome, buf) = file.write_at(vec![5; 10], 0).await;
            assert_eq!((outcome.unwrap_err().kind(), buf), (ErrorKind::StorageFull, vec![5; 10]));
            let (outcome, _) = file.write_all_and_sync(vec![5; 10], 0).await;
            assert_eq!(outcome.unwrap_err().kind(), ErrorKind::StorageFull);
            // The sync that was linked to the write did not run, so later syncs can succeed.
            file.sync_data().await.unwrap();
        });
    }
}

/// If a sync is cancelled at each attempt, it fails instead of retrying without end.
#[test]
fn a_sync_that_is_always_cancelled_fails() {
    on_file("fdatasync", libc::ECANCELED, |_, file| async move {
        file.write_all_at(vec![1; 100], 0).await.0.unwrap();
        file.sync_data().await.unwrap_err();
        file.write_all_and_sync(vec![1; 100], 0).await.0.unwrap_err();
    });
}

/// On a file system without `fallocate`, zeros are appended to the file.
#[test]
fn file_is_extended_without_fallocate() {
    on_file("fallocate", libc::EOPNOTSUPP, |_, file| async move {
        file.write_all_at("text", 0).await.0.unwrap();
        file.allocate(100_000).await.unwrap();
        file.allocate(10).await.unwrap();
        let (read, content) = file.read_exact_at(vec![1; 100_000], 0).await;
        read.unwrap();
        assert!(content.starts_with(b"text\0") && content[4..].iter().all(|byte| *byte == 0));
        assert_eq!(file.metadata().await.unwrap().len, 100_000);
    });
}

/// This also works for direct files, whose end may not be aligned for a direct write.
#[test]
fn direct_file_is_extended_without_fallocate() {
    // Here, direct reads are short only at the end of the file.
    let failing = Some(("fallocate", libc::EOPNOTSUPP));
    let faults = Faults { failing, short_file_rate: 0, ..Faults::new(4) };
    require!(kernel::direct_io(tempfile::tempdir().unwrap().path()));
    let ended = world(faults, |world| async move {
        let options = OpenOptions::read_write().create().direct();
        let file = world.storage().open(Path::new("f"), options).await.unwrap();
        file.set_len(1001).await.unwrap();
        file.allocate(100_000).await.unwrap();
        assert_eq!(file.metadata().await.unwrap().len, 100_000);
        let zeros = file.read_range(0..100_000).await.unwrap();
        assert!(zeros.len() == 100_000 && zeros.iter().all(|byte| *byte == 0));
    });
    ended.unwrap();
}

#[test]
fn refused_direct_open_neither_creates_nor_truncates() {
    let dir = tempfile::tempdir().unwrap();
    let (runtime, _) = runtime(Faults { has_direct_io: false, ..Faults::new(7) }, HANG_TIMEOUT);
    let world = runtime.providers(dir.path(), 7).unwrap();
    runtime.block_on(async move {
        let open = |options: OpenOptions| world.storage().open(Path::new("f"), options.direct());
        let new = OpenOptions::read_write();
        for options in [new.create_new(), new.create(), new.create_empty()] {
            assert_eq!(open(options).await.map(drop).unwrap_err().kind(), ErrorKind::Unsupported);
            assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0, "{options:?}");
        }
        fs::write(dir.path().join("f"), b"kept").unwrap();
        for options in [new, new.create(), new.create_empty()] {
            assert_eq!(open(options).await.map(drop).unwrap_err().kind(), ErrorKind::Unsupported);
            assert_eq!(fs::read(dir.path().join("f")).unwrap(), b"kept", "{options:?}");
        }
        assert_eq!(open(new.create_new()).await.map(drop).unwrap_err().kind(), ErrorKind::AlreadyExists);
    });
    runtime.shutdown().unwrap();
}

/// If the kernel lost a completion, the program would wait for it without end. It panics with the reason instead.
#[test]
fn lost_completion_panics() {
    let faults = Faults { has_lost_completion: true, ..Faults::new(5) };
    let program = || {
        world(faults, |world| async move {
            let _ = world.storage().metadata(Path::new("f")).await;
        })
    };
    let panic = catch_unwind(AssertUnwindSafe(program)).unwrap_err();
    let message = panic.downcast::<String>().unwrap();
    assert!(message.contains("no memory for a completion"), "{message}");
}

/// If no memory can be locked for a zero-copy send, the bytes are copied.
#[test]
fn a_send_is_copied_if_no_memory_can_be_locked() {
    for error in [libc::ENOMEM, libc::ENOBUFS] {
        let faults = Faults { failing: Some(("zero-copy send", error)), ..Faults::new(3) };
        let ended = world(faults, |world| async move {
            let listener = world.network().bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
            let near = world.network().connect(listener.local_addr().unwrap()).await.unwrap();
            let (far, _) = listener.accept().await.unwrap();
            near.write_all(vec![7; 10_000]).await.0.unwrap();
            let (read, bytes) = far.read_exact(vec![0; 10_000]).await;
            read.unwrap();
            assert!(bytes.iter().all(|byte| *byte == 7));
        });
        ended.unwrap();
    }
}

/// Slow name lookups do not delay other blocking operations.
#[test]
fn slow_name_lookups_do_not_delay_directory_operations() {
    let (runtime, _) = runtime(Faults::new(1), HANG_TIMEOUT);
    let root = tempfile::tempdir().unwrap();
    let world = runtime.providers(root.path(), 1).unwrap();
    let (end, ended) = std::sync::mpsc::channel::<()>();
    let ended = Arc::new(Mutex::new(ended));
    runtime.block_on(async {
        for _ in 0..200 {
            let ended = Arc::clone(&ended);
            let mut slow = pin!(runtime.core().name_pool.run(move || {
                // Blocks until the sender is dropped.
                let _ = ended.lock().unwrap().recv();
            }));
            assert!(slow.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        }
        assert!(world.storage().list(Path::new("")).await.unwrap().is_empty());
        drop(world.storage().lock(Path::new("lock")).await.unwrap());
    });
    drop(end);
}
