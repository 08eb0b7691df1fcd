//! A log has two locks, on `LOCK` and on its directory. Each must work alone.

use std::fs::{File, TryLockError};

use samestep_wal::{OpenError, Wal, is_in_use};

use crate::support::small;

#[test]
fn each_lock_is_held_and_excludes_a_writer() {
    let _alone = crate::alone();
    let dir = tempfile::tempdir().unwrap();
    for path in [dir.path().join("LOCK"), dir.path().to_owned()] {
        let (wal, _) = Wal::open(dir.path(), small()).unwrap();
        let file = File::open(&path).unwrap();
        assert!(matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)), "{path:?} is not locked");
        wal.close().unwrap();
        assert!(!is_in_use(dir.path()).unwrap());
        file.try_lock().unwrap();
        assert!(is_in_use(dir.path()).unwrap(), "{path:?}");
        assert!(matches!(Wal::open(dir.path(), small()), Err(OpenError::Locked)), "{path:?}");
    }
}

/// A log on a storage provider has ended, and one of its writes has not.
#[test]
#[cfg(target_os = "linux")]
#[expect(clippy::disallowed_methods, reason = "the pause only gives a wrong answer time to arrive")]
fn an_open_waits_for_the_writes_of_a_former_log() {
    let _alone = crate::alone();
    let dir = tempfile::tempdir().unwrap();
    Wal::open(dir.path(), small()).unwrap().0.close().unwrap();
    for path in [dir.path().join("LOCK"), dir.path().to_owned()] {
        let fence = samestep_os_files::Lock::take(|| File::open(&path)).unwrap().fence().cloned();
        std::thread::scope(|scope| {
            let open = scope.spawn(|| Wal::open(dir.path(), small()).map(drop));
            std::thread::sleep(std::time::Duration::from_millis(50));
            assert!(!open.is_finished());
            drop(fence);
            open.join().unwrap().unwrap();
        });
    }
}
