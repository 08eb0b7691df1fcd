//! Holds each lock alone, and runs each command that must respect it.

use std::fs::{self, File};

use samestep_lmdb_replay::lock::{self, ProcessIds};
use samestep_lmdb_replay::vere::{Access, DiskVersion, Pier};

use crate::model::{command, make_pier, scratch};

const READERS: &[&str] =
    &["verify pier", "dump pier", "play pier", "export pier copy", "import pier new", "salvage pier new"];
const WRITERS: &[&str] = &["roll pier", "chop pier", "migrate pier", "rock save pier"];

#[test]
fn each_lock_alone_excludes_its_commands() {
    let dir = scratch();
    let at = |path: &str| dir.path().join(path);
    let code = |words: &str| {
        command(&words.split(' ').collect::<Vec<_>>()).current_dir(dir.path()).output().unwrap().status.code()
    };
    let assert_excluded = |lock: &str, commands: &[&str]| {
        for words in commands {
            assert_eq!(code(words), Some(3), "`{words}` ignores {lock}");
        }
    };
    make_pier(&at("pier"), DiskVersion::Epochs, 6);
    fs::create_dir(at("new")).unwrap();
    assert_eq!(code("import pier imported"), Some(0));
    for (path, commands) in [
        ("pier/.vere.lock", &[READERS, WRITERS].concat()[..]),
        ("new/.vere.lock", &["import pier new", "salvage pier new"]),
        ("imported/.vere.lock", &["import pier imported"]),
        (".samestep-copy.lock", &["export pier copy"]),
    ] {
        let _guard = lock::write(&at(path), ProcessIds::Honour).unwrap();
        assert_excluded(path, commands);
    }
    fs::write(at("pier/.vere.lock"), "").unwrap();
    let reader = lock::read(&at("pier/.vere.lock"), ProcessIds::Honour).unwrap();
    assert_excluded("a reader", WRITERS);
    drop(reader);
    let log = File::open(at("pier/.urb/log")).unwrap();
    log.lock().unwrap();
    assert_excluded("the lock of the directory", &[READERS, WRITERS].concat());
}

#[test]
fn a_reader_without_a_lock_file_notices_a_later_writer() {
    let dir = scratch();
    make_pier(dir.path(), DiskVersion::Epochs, 6);
    let pier = Pier::open(dir.path(), Access::Read, ProcessIds::Honour).unwrap();
    pier.check_still_alone().unwrap();
    let _writer = lock::write(&dir.path().join(".vere.lock"), ProcessIds::Honour).unwrap();
    pier.check_still_alone().unwrap_err();
}

/// A writer that starts while `verify` reads an epoch may make its findings wrong.
#[cfg(target_os = "linux")]
#[test]
fn verify_notices_a_later_writer_and_a_later_lock_of_the_directory() {
    use samestep_test_support::power::{Tracer, Verdict};

    let tracer = Tracer::compile();
    for locks_directory in [false, true] {
        let dir = scratch();
        make_pier(dir.path(), DiskVersion::Epochs, 6);
        let (log, mut writer) = (File::open(dir.path().join(".urb/log")).unwrap(), None);
        let ended = tracer.run(command(&["verify", "."]), dir.path(), |call| {
            if call.path.ends_with("0i0/data.mdb") && locks_directory {
                log.lock().unwrap();
            } else if call.path.ends_with("0i0/data.mdb") && writer.is_none() {
                writer = Some(lock::write(&dir.path().join(".vere.lock"), ProcessIds::Honour).unwrap());
            }
            Verdict::Run
        });
        assert_eq!(ended.status.code(), Some(3), "{ended:?}");
    }
}
