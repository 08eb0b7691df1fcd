//! Tests epochs that are symbolic links to another disk.

use std::error::Error;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use samestep_lmdb_log::lock::{self, ProcessIds};
use samestep_lmdb_log::{EpochLog, EpochWriter, Layout, LogError, WriteOptions};
use samestep_test_support::lmdb::write_epoch;

fn count_events(dir: &Path) -> Result<u64, LogError> {
    let log = EpochLog::open(dir, Layout::VERE)?;
    let mut reader = log.reader(log.first().unwrap())?;
    let mut count = 0;
    while reader.next_event()?.is_some() {
        count += 1;
    }
    Ok(count)
}

fn assert_names_link(error: &dyn Error, link: &Path) {
    let causes = std::iter::successors(Some(error), |error| (*error).source());
    let text: String = causes.map(ToString::to_string).collect();
    assert!(text.contains(&format!("the link {} to ", link.display())), "{text}");
    assert!(text.contains("mount its disk"), "{text}");
}

#[test]
fn reader_fails_at_a_dangling_link() {
    for name in ["0i0", "0i2", "0i4", "0i4/data.mdb"] {
        let (dir, disk) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        for (number, last) in [(0, 2), (2, 4), (4, 5)] {
            write_epoch(dir.path(), number, last, 1);
        }
        let (link, target) = (dir.path().join(name), disk.path().join("target"));
        fs::rename(&link, &target).unwrap();
        symlink(&target, &link).unwrap();
        assert_eq!(count_events(dir.path()).unwrap(), 5, "{name}");
        drop(disk);
        assert_names_link(&count_events(dir.path()).unwrap_err(), &link);
    }
}

#[test]
fn writer_refuses_the_epoch_before_a_dangling_link() {
    let dir = tempfile::tempdir().unwrap();
    write_epoch(dir.path(), 0, 2, 1);
    let guard = lock::write(&dir.path().join("lock"), ProcessIds::Honour).unwrap();
    let options = WriteOptions::default().map_bytes(1 << 20);
    let link = dir.path().join("0i2");
    // The second link is a loop.
    for target in ["unmounted", "0i2"] {
        symlink(target, &link).unwrap();
        let opened = EpochWriter::open(&dir.path().join("0i0"), 0, Layout::VERE, options, &guard);
        assert_names_link(&opened.unwrap_err(), &link);
        fs::remove_file(&link).unwrap();
    }
}
