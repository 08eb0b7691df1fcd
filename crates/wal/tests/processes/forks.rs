//! A forked child drops its copy of a log.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;

use samestep_test_support::fork;
use samestep_wal::{CommitPolicy, SendWal, Wal, is_in_use};

use crate::support::small;

fn contents(dir: &Path) -> BTreeSet<Vec<u8>> {
    fs::read_dir(dir).unwrap().map(|entry| fs::read(entry.unwrap().path()).unwrap()).collect()
}

#[test]
fn a_drop_in_a_child_neither_writes_nor_unlocks() {
    let _alone = crate::alone();
    fork::isolated(|| {
        let hourly = CommitPolicy::Interval(Duration::from_secs(3600));
        for commit in [CommitPolicy::StrictSync, CommitPolicy::NoSync, hourly] {
            let dir = tempfile::tempdir().unwrap();
            let (wal, _) = Wal::open(dir.path(), small().commit(commit)).unwrap();
            wal.append(b"before the fork").unwrap();
            let before = contents(dir.path());
            let wal = fork::drop_in_child(wal);
            assert!(contents(dir.path()) == before, "the child wrote under {commit:?}");
            assert!(is_in_use(dir.path()).unwrap(), "the child unlocked under {commit:?}");
            let last = wal.append(b"after the fork").unwrap();
            drop(wal);
            assert_eq!(Wal::open(dir.path(), small()).unwrap().0.last_index(), Some(last));
        }
    });
}

#[test]
fn a_drop_in_a_child_joins_no_thread() {
    let _alone = crate::alone();
    fork::isolated(|| {
        let dir = tempfile::tempdir().unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let (wal, _) = runtime.block_on(SendWal::open(dir.path(), small())).unwrap();
        let wal = fork::drop_in_child(wal);
        assert!(is_in_use(dir.path()).unwrap());
        runtime.block_on(wal.append(b"after the fork")).unwrap();
    });
}
