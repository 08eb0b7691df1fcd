//! Runs of a store or a server under a ready workload.

use std::time::Duration;

use samestep_sim::{Chaos, FaultFamily, Test};
use samestep_workloads::{Client, Model, Workload};

use crate::require_guests;
use crate::run::{add_two_crashes, each_twice, search};

/// Checks an embedded store like [`check_workload`].
pub fn check_store<M: Model + Copy + Sync, C: Client<M> + Clone + Send>(checker: M) {
    check_workload(checker, add_store::<M, C>);
}

/// Runs 4 seeds, or the number in `SIM_SEEDS`. Each seed runs twice, with equal traces. `add` adds the node `server`
/// and the workload. That node crashes twice in each run, besides the faults that the seed draws.
pub fn check_workload<M: Model + Copy + Sync>(checker: M, add: fn(&mut Test, Workload<M>)) {
    require_guests!();
    let report = each_twice().report(|test| define(test, checker, add));
    assert!(report.is_ok(), "{}", report.text());
    eprintln!(
        "{} seeds, each twice and equal, with {} crashes",
        report.runs(),
        report.acted(FaultFamily::Crash)
    );
}

/// Checks that one of 100 seeds fails with a faulty store, and that the failure contains the text `failure`.
///
/// A search stops at its first failure, and a store may have several bugs. So other failures start a new search.
pub fn check_store_finds<M: Model + Copy + Sync, C: Client<M> + Clone + Send>(failure: &str, checker: M) {
    check_finds(failure, checker, add_store::<M, C>);
}

/// Like [`check_store_finds`], with the disk model of ext4.
pub fn check_store_finds_on_ext4<M: Model + Copy + Sync, C: Client<M> + Clone + Send>(
    failure: &str,
    checker: M,
) {
    check_finds(failure, checker, |test, workload| {
        add_store::<M, C>(test, workload);
        test.ext4_disks();
    });
}

fn check_finds<M: Model + Copy + Sync>(failure: &str, checker: M, add: fn(&mut Test, Workload<M>)) {
    require_guests!();
    for master_seed in 0..SEARCHES_MAX {
        let report = search(100).master_seed(master_seed).report(|test| define(test, checker, add));
        if report.failures().any(|found| found.to_string().contains(failure)) {
            return;
        }
        assert!(!report.is_ok(), "{}", report.text());
        eprintln!("{}", report.text());
    }
    panic!("{SEARCHES_MAX} searches found only failures without the text {failure:?}");
}

fn add_store<M: Model, C: Client<M> + Clone + Send>(test: &mut Test, workload: Workload<M>) {
    workload.embedded::<C>(test, "server");
}

fn define<M: Model>(test: &mut Test, checker: M, add: fn(&mut Test, Workload<M>)) {
    add(test, Workload::new(checker).pause(PAUSE));
    test.chaos(Chaos::swarm().for_secs(10));
    add_two_crashes(test);
}

/// A search ends at its first failure, and most failures of a store may have other causes.
const SEARCHES_MAX: u64 = 32;
/// The libraries are unoptimized, so each client makes only 40 calls.
const PAUSE: Duration = Duration::from_millis(250);
