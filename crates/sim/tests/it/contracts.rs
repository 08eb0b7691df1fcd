//! The contract suites of the traits, with several seeds and a new world for each case.

use std::future::Future;
use std::net::{IpAddr, Ipv4Addr};

use samestep_provider_traits::JoinError;
use samestep_provider_traits::contract::{self, Harness, Outcome};
use samestep_sim::{SchedulePolicy, SimProviders, SimWorld, WorldConfig};

/// Creates a new world for each case.
struct Fresh {
    config: WorldConfig,
}

impl Harness for Fresh {
    type Providers = SimProviders;

    fn run<Fut: Future<Output = ()> + 'static>(&self, test: impl FnOnce(SimProviders) -> Fut) {
        let world = SimWorld::with_config(self.config.clone());
        let node = world.add_node("node", IpAddr::V4(Ipv4Addr::LOCALHOST));
        let mut task = world.spawn(Some(node), "test", test(world.providers(node)));
        let end = world.block_on(&mut task);
        match end {
            Some(Ok(())) => {}
            Some(Err(JoinError::Panicked { message })) => panic!("{message}"),
            other => panic!("{other:?}: {world:?}"),
        }
    }

    fn run_across_power_cut<Before, After>(
        &self,
        _: impl FnOnce(SimProviders) -> Before,
        _: impl FnOnce(SimProviders) -> After,
    ) -> Outcome {
        panic!("a case that needs a power cut belongs in `storage_contract`")
    }
}

fn worlds() -> Vec<Fresh> {
    let policies = [SchedulePolicy::Fifo, SchedulePolicy::Random];
    let configs = policies
        .into_iter()
        .flat_map(|policy| (0..8).map(move |seed| WorldConfig::new(seed).schedule(policy.clone())));
    configs.map(|config| Fresh { config }).collect()
}

#[test]
fn time_passes_the_contract_suite() {
    for world in worlds() {
        contract::check(&world, &contract::time::cases());
    }
}

#[test]
fn tasks_pass_the_contract_suite() {
    for world in worlds() {
        contract::check(&world, &contract::task::cases());
    }
}

#[test]
fn randomness_passes_the_contract_suite() {
    for world in worlds() {
        contract::check(&world, &contract::random::cases());
    }
}

#[test]
fn the_network_passes_the_contract_suite() {
    for seed in 0..samestep_test_support::size(4, 20) {
        let config = WorldConfig::new(seed);
        contract::check(&Fresh { config }, &contract::network::cases());
        contract::check(&Fresh { config: WorldConfig::new(seed) }, &contract::network::reset_cases());
        contract::check(&Fresh { config: WorldConfig::new(seed) }, &contract::network::linux_cases());
    }
}

#[test]
fn loops_over_ready_calls_yield() {
    contract::check(&Fresh { config: WorldConfig::new(1) }, &contract::loops::cases());
}
