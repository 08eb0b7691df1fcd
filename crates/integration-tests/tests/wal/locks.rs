//! wal has its own code for locks, and must agree with both real providers.

use std::future::Future;
use std::io::ErrorKind;
use std::path::Path;
use std::pin::pin;
use std::task::{Context, Waker};
use std::time::Duration;

use samestep_os_files::{Changes, Lock};
use samestep_provider_traits::{OpenOptions, Providers, StorageProvider, TaskProvider};
use samestep_tokio_providers::TokioStorageProvider;
use samestep_uring_rt::{DriverChoice, Runtime};
use samestep_wal::{AsyncWal, LocalWal, Op, OpenError, Wal};

use crate::support::hooked::Hooked;
use crate::support::small;

/// Opens the log in `root` with one of the three kinds of lock, and calls `inside` while it is open.
fn with_log(kind: &str, root: &Path, inside: impl FnOnce()) -> Result<(), OpenError> {
    async fn on(storage: impl StorageProvider, inside: impl FnOnce()) -> Result<(), OpenError> {
        let (wal, _) = AsyncWal::open(storage, "log", small()).await?;
        inside();
        wal.close().await.unwrap();
        Ok(())
    }
    match kind {
        "wal" => Wal::open(root.join("log"), small()).map(|_open| inside()),
        "tokio" => {
            let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
            runtime.block_on(on(TokioStorageProvider::new(root), inside))
        }
        _ => {
            let runtime = Runtime::new().unwrap();
            runtime.block_on(on(runtime.providers(root, 1).unwrap().storage().clone(), inside))
        }
    }
}

const KINDS: [&str; 3] = ["wal", "tokio", "uring-rt"];

#[test]
fn each_kind_of_lock_excludes_each_other() {
    let root = tempfile::tempdir().unwrap();
    for (holder, rival) in KINDS.into_iter().flat_map(|holder| KINDS.map(|rival| (holder, rival))) {
        let refused = || {
            let opened =
                std::thread::scope(|scope| scope.spawn(|| with_log(rival, root.path(), || ())).join());
            assert!(matches!(opened.unwrap(), Err(OpenError::Locked)), "{holder}, {rival}");
        };
        let both_locks = || {
            refused();
            std::fs::remove_file(root.path().join("log/LOCK")).unwrap();
            refused();
        };
        with_log(holder, root.path(), both_locks).unwrap();
    }
}

/// A log on a storage provider has ended, and one of its writes has not.
#[test]
#[expect(clippy::disallowed_methods, reason = "the pause only gives a wrong answer time to arrive")]
fn each_kind_of_lock_waits_for_the_writes_of_a_former_log() {
    let root = tempfile::tempdir().unwrap();
    with_log("wal", root.path(), || ()).unwrap();
    for (kind, name) in KINDS.into_iter().flat_map(|kind| [(kind, "log/LOCK"), (kind, "log")]) {
        let changes = Changes::default();
        let lock = Lock::take(changes.clone(), || std::fs::File::open(root.path().join(name))).unwrap();
        let write = changes.begin();
        drop(lock);
        std::thread::scope(|scope| {
            let open = scope.spawn(|| with_log(kind, root.path(), || ()));
            std::thread::sleep(Duration::from_millis(50));
            assert!(!open.is_finished(), "{kind}, {name}");
            drop(write);
            open.join().unwrap().unwrap();
        });
    }
}

/// The shard does not run during the open.
#[test]
fn a_closed_log_opens_beside_a_change_that_hangs() {
    for driver in [DriverChoice::RingOrThreads, DriverChoice::Threads] {
        let (root, runtime) =
            (tempfile::tempdir().unwrap(), Runtime::builder().driver(driver).build().unwrap());
        let world = runtime.providers(root.path(), 1).unwrap();
        let fifo = root.path().join("fifo");
        rustix::fs::mkfifoat(rustix::fs::CWD, &fifo, 0o600.into()).unwrap();
        runtime.block_on(async {
            let (wal, _) =
                LocalWal::open(world.storage().clone(), world.task(), "log", small()).await.unwrap();
            // This open may create a file, and waits for the other end.
            let options = OpenOptions::read_only().create();
            drop(world.task().spawn("hangs", world.storage().open("fifo".as_ref(), options)));
            wal.append("stored").await.unwrap();
            wal.close().await.unwrap();
        });
        let opened = Wal::open(root.path().join("log"), small());
        drop(std::fs::File::create(fifo).unwrap());
        opened.unwrap();
    }
}

/// The append is dropped while its write is in flight, so even a close must keep the fence.
#[test]
fn a_close_after_a_dropped_call_keeps_the_next_open_waiting() {
    let (root, runtime) = (tempfile::tempdir().unwrap(), Runtime::new().unwrap());
    let (world, changes) = (runtime.providers(root.path(), 1).unwrap(), Changes::default());
    let (mut wal, _) = runtime.block_on(AsyncWal::open(world.storage().clone(), "log", small())).unwrap();
    let write = changes.begin();
    runtime.block_on(async {
        assert!(pin!(wal.append("dropped")).poll(&mut Context::from_waker(Waker::noop())).is_pending());
        wal.close().await.unwrap_err();
    });
    let open = || std::fs::File::open(root.path().join("log/LOCK"));
    let refusal = Lock::take_within(Duration::ZERO, Changes::default(), open).unwrap_err();
    assert_eq!(refusal.kind(), ErrorKind::TimedOut);
    drop(write);
}

#[test]
fn a_timeout_of_the_lock_has_its_own_error() {
    let disk =
        Hooked::new(|op| if matches!(op, Op::Lock) { Err(ErrorKind::TimedOut.into()) } else { Ok(()) });
    assert!(matches!(Wal::open_on(disk, small()), Err(OpenError::LockTimeout)));
}
