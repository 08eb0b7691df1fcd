//! The contract's suites pass when operations complete out of order, and detect three kinds of defects.

use crate::deferred::{Defect, DeferredHarness};
use samestep_provider_traits::contract;
use samestep_test_support::size;

#[test]
fn the_contract_is_kept() {
    for seed in 0..size(2, 20) {
        let harness = DeferredHarness { seed, defect: Defect::None };
        contract::check(&harness, &contract::time::cases());
        contract::check(&harness, &contract::task::cases());
        contract::check(&harness, &contract::random::cases());
        contract::check(&harness, &contract::network::cases());
        contract::check(&harness, &contract::storage::cases());
    }
}

/// Checks that each of the named cases detects `defect` with one of ten seeds.
fn check_noticed(defect: Defect, names: &[&str]) {
    let cases: Vec<_> = contract::network::cases().into_iter().chain(contract::storage::cases()).collect();
    for name in names {
        let case = std::slice::from_ref(cases.iter().find(|case| case.name == *name).expect(name));
        assert!(
            (0..10).any(|seed| !contract::failures(&DeferredHarness { seed, defect }, case).is_empty()),
            "{name}"
        );
    }
}

#[test]
fn a_byte_lost_on_a_dropped_receive_is_noticed() {
    let names = ["a_dropped_read_loses_no_byte", "a_dropped_read_with_bytes_under_way_loses_no_byte"];
    check_noticed(Defect::ByteLostOnDroppedReceive, &names);
}

#[test]
fn a_sync_that_returns_before_the_data_is_noticed() {
    let names = [
        "a_dropped_write_lands_before_a_sync_and_its_buffer_lives_until_then",
        "a_dropped_write_survives_a_sync",
        "a_linked_write_and_sync_survives",
        "synced_bytes_survive",
    ];
    check_noticed(Defect::SyncBeforeData, &names);
}

#[test]
fn a_buffer_reused_in_flight_is_noticed() {
    let names = ["a_dropped_write_lands_before_a_sync_and_its_buffer_lives_until_then"];
    check_noticed(Defect::BufferReusedInFlight, &names);
}
