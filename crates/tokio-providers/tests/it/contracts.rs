//! The contract suites of the traits. Each case has its own runtime and root directory.

use std::future::Future;

use samestep_provider_traits::contract::{self, Harness, Outcome};
use samestep_tokio_providers::{TokioProviders, TokioRuntime};

const NO_POWER_CUT: &str = "a test cannot cut the power of a real disk";

/// The cases that do not apply to real files.
const NEED_POWER_CUT: [&str; 7] = [
    "synced_bytes_survive",
    "a_linked_write_and_sync_survives",
    "a_dropped_write_survives_a_sync",
    "a_synced_rename_survives",
    "an_unsynced_rename_leaves_one_name",
    "a_synced_removal_of_a_folder_survives",
    "an_unsynced_removal_of_a_folder_is_whole",
];

/// Provides a new root directory and runtime for each case.
struct Fresh;

impl Harness for Fresh {
    type Providers = TokioProviders;

    fn run<Fut: Future<Output = ()> + 'static>(&self, test: impl FnOnce(TokioProviders) -> Fut) {
        let root = tempfile::tempdir().unwrap();
        let world = TokioProviders::new(root.path(), 7);
        TokioRuntime::new().unwrap().block_on(test(world));
    }

    /// Fails, so that no case is skipped without being listed in [`NEED_POWER_CUT`].
    fn run_across_power_cut<Before, After>(
        &self,
        _: impl FnOnce(TokioProviders) -> Before,
        _: impl FnOnce(TokioProviders) -> After,
    ) -> Outcome {
        panic!("{NO_POWER_CUT}")
    }
}

#[test]
fn time_keeps_the_contract() {
    contract::check(&Fresh, &contract::time::cases());
}

#[test]
fn tasks_keep_the_contract() {
    contract::check(&Fresh, &contract::task::cases());
}

#[test]
fn randomness_keeps_the_contract() {
    contract::check(&Fresh, &contract::random::cases());
}

#[test]
fn the_network_keeps_the_contract() {
    contract::check(&Fresh, &contract::network::cases());
    contract::check(&Fresh, &contract::network::reset_cases());
}

#[test]
#[cfg(target_os = "linux")]
fn the_network_keeps_the_contract_of_linux() {
    samestep_test_support::require!(samestep_test_support::dual_stack());
    contract::check(&Fresh, &contract::network::linux_cases());
}

#[test]
fn storage_keeps_the_contract() {
    let suites = [
        contract::storage::cases(),
        contract::storage::append_cases(),
        contract::storage::folder_removal_cases(),
    ];
    let failures: Vec<_> = suites.iter().flat_map(|cases| contract::failures(&Fresh, cases)).collect();
    let found: Vec<_> = failures.iter().map(|failure| (failure.case, failure.message.as_str())).collect();
    assert_eq!(found, NEED_POWER_CUT.map(|case| (case, NO_POWER_CUT)));
}

#[test]
fn loops_over_ready_calls_yield() {
    contract::check(&Fresh, &contract::loops::cases());
}
