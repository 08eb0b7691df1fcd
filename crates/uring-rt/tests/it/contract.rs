use samestep_provider_traits::contract;

use crate::machine::machines;

#[test]
fn time_keeps_the_contract() {
    for machine in &machines() {
        contract::check(machine, &contract::time::cases());
    }
}

#[test]
fn tasks_keep_the_contract() {
    for machine in &machines() {
        contract::check(machine, &contract::task::cases());
    }
}

#[test]
fn randomness_keeps_the_contract() {
    for machine in &machines() {
        contract::check(machine, &contract::random::cases());
    }
}

#[test]
fn the_network_keeps_the_contract() {
    for machine in &machines() {
        contract::check(machine, &contract::network::cases());
        contract::check(machine, &contract::network::reset_cases());
        if samestep_test_support::dual_stack().inspect_err(samestep_test_support::skip).is_ok() {
            contract::check(machine, &contract::network::linux_cases());
        }
    }
}

#[test]
fn storage_keeps_the_contract() {
    for machine in &machines() {
        contract::check(machine, &contract::storage::cases());
        contract::check(machine, &contract::storage::append_cases());
        contract::check(machine, &contract::storage::folder_removal_cases());
    }
}

#[test]
fn loops_over_ready_calls_yield() {
    for machine in &machines() {
        contract::check(machine, &contract::loops::cases());
    }
}
