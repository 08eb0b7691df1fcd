//! A bookkeeper posts transfers, and compares the ledger with its own balances after each.

use std::collections::BTreeMap;
use std::thread;

use programs_support::{PAUSE, ROUNDS, ask, check, check_finds};

const MISMATCH: &str = "a transfer is lost, partial or applied twice";

fn bookkeeper() {
    let mut balances = BTreeMap::<u32, i64>::new();
    for id in 0..ROUNDS {
        // Each amount is a different power of two, so no two errors cancel out.
        let (from, to, cents) = (id % 3, 3 + id % 2, 1 << id);
        assert_eq!(ask(&format!("transfer {id} {from} {to} {cents}")), "posted");
        *balances.entry(from).or_default() -= cents;
        *balances.entry(to).or_default() += cents;
        thread::sleep(PAUSE);
        assert_eq!(ask("balances"), format!("{balances:?}"), "{MISMATCH}");
    }
}

#[test]
fn each_transfer_is_applied_once_across_crashes() {
    check(crate::main, bookkeeper);
}

#[test]
fn a_missing_directory_fsync_loses_the_database() {
    check_finds(MISMATCH, || crate::serve(&crate::open()?), bookkeeper);
}
