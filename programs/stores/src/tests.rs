//! A clerk adds numbers, and compares the register with its own set after each.

use std::collections::BTreeSet;
use std::thread;

use programs_support::{PAUSE, ROUNDS, ask, check, check_finds};

const MISMATCH: &str = "a number is lost or invented";

fn clerk() {
    let mut numbers = BTreeSet::new();
    for number in (0..ROUNDS).map(|round| round * 7919 % 1000) {
        assert_eq!(ask(&format!("add {number}")), "added");
        numbers.insert(number);
        thread::sleep(PAUSE);
        assert_eq!(ask("list"), format!("{numbers:?}"), "{MISMATCH}");
    }
}

#[test]
fn heed_keeps_each_number_across_crashes() {
    check(crate::heed::main, clerk);
}

#[test]
fn sled_keeps_each_number_across_crashes() {
    check(crate::sled::main, clerk);
}

#[test]
fn wal_keeps_each_number_across_crashes() {
    check(crate::wal::main, clerk);
}

#[test]
fn lmdb_log_keeps_each_number_across_crashes() {
    check(crate::lmdb_log::main, clerk);
}

#[test]
fn uring_rt_keeps_each_number_across_crashes() {
    check(crate::uring::main, clerk);
}

#[test]
fn heed_without_fsync_loses_a_commit() {
    check_finds(MISMATCH, || crate::heed::serve(heed::EnvFlags::NO_SYNC), clerk);
}

#[test]
fn sled_without_a_flush_loses_a_write() {
    let server = || crate::sled::remove_partial_snapshots().and_then(|()| crate::sled::serve(|_| Ok(())));
    check_finds(MISMATCH, server, clerk);
}

#[test]
fn sled_does_not_open_after_a_crash_during_a_snapshot() {
    check_finds("Corruption", || crate::sled::serve(crate::sled::flush_and_sync), clerk);
}
