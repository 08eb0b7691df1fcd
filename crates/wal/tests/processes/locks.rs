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
