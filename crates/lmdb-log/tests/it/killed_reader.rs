//! Tests a writer beside a reader that uses LMDB's own locks.

use std::io::{self, BufRead, BufReader, Read};
use std::process::Stdio;
use std::{env, fs};

use samestep_lmdb_log::lock::{self, ProcessIds};
use samestep_lmdb_log::{EpochWriter, Layout, WriteOptions};
use samestep_test_support::child;

const EPOCH_VARIABLE: &str = "SAMESTEP_TEST_EPOCH_TO_READ";

/// Keeps a read transaction open until the input ends.
#[expect(unsafe_code, reason = "LMDB maps the file")]
fn hold_transaction(epoch: &str) {
    // SAFETY: the only writer uses LMDB's locks too.
    let env = unsafe { heed::EnvOpenOptions::new().open(epoch) }.unwrap();
    let _transaction = env.read_txn().unwrap();
    eprintln!("reading");
    io::stdin().read_to_end(&mut Vec::new()).unwrap();
}

#[test]
fn pages_are_reused_only_after_the_reader_is_killed() {
    child::enter(|| hold_transaction(&env::var(EPOCH_VARIABLE).unwrap()));
    let changes: [fn(&mut EpochWriter<'_>); 2] = [
        |writer| writer.append(["event"]).unwrap(),
        |writer| writer.put_pairs("pairs", &[("key", b"value")]).unwrap(),
    ];
    for change in changes {
        let dir = tempfile::tempdir().unwrap();
        let guard = lock::write(&dir.path().join("lock"), ProcessIds::Honour).unwrap();
        let options = WriteOptions::default().map_bytes(1 << 28);
        let mut writer = EpochWriter::create(dir.path(), 0, Layout::default(), options, &guard).unwrap();
        change(&mut writer);
        let mut command = child::command();
        command.env(EPOCH_VARIABLE, dir.path());
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
        let mut reader = command.spawn().unwrap();
        assert_eq!(BufReader::new(reader.stderr.take().unwrap()).lines().next().unwrap().unwrap(), "reading");
        let mut growth = || {
            let bytes = || fs::metadata(dir.path().join("data.mdb")).unwrap().len();
            let before = bytes();
            (0..30).for_each(|_| change(&mut writer));
            bytes() - before
        };
        let beside_reader = growth();
        assert!(beside_reader >= 30 * 4096, "the pages of a live reader are kept: {beside_reader}");
        reader.kill().unwrap();
        reader.wait().unwrap();
        let after_kill = growth();
        assert!(after_kill < beside_reader / 5, "{after_kill} bytes, and {beside_reader} beside the reader");
    }
}
