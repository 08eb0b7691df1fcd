//! The shop on machines that crash, with an unreliable network.

#![cfg(all(target_os = "linux", target_arch = "x86_64", target_env = "gnu"))]

use std::thread::sleep;
use std::time::Duration;

use samestep_guest::Program;
use samestep_sim::{Chaos, check};
use samestep_test_support::{Capability, require};

/// Sends each order until it is confirmed, and later checks that all of them are stored.
fn customer() {
    let agent =
        ureq::Agent::config_builder().timeout_global(Some(Duration::from_secs(2))).build().new_agent();
    let order = |number: u64| format!("http://shop:8080/orders/{number}");
    for number in 0..5 {
        retry(|| agent.put(order(number)).send("pears"));
        sleep(Duration::from_secs(2));
    }
    for number in 0..5 {
        let found = retry(|| match agent.get(order(number)).call() {
            Err(ureq::Error::StatusCode(404)) => Ok(false),
            answer => answer?.body_mut().read_to_string().map(|_| true),
        });
        assert!(found, "order {number} was confirmed, and is lost");
    }
    // The faults have ended, so the shop must take orders again.
    retry(|| agent.put(order(5)).send("pears"));
}

/// Gives the shop at least 90 s to recover.
fn retry<T>(request: impl Fn() -> Result<T, ureq::Error>) -> T {
    for _ in 0..300 {
        if let Ok(answer) = request() {
            return answer;
        }
        sleep(Duration::from_millis(300));
    }
    request().expect("the shop still fails after the faults")
}

#[test]
fn confirmed_orders_survive() {
    require!(samestep_guest::check_support().map_err(|error| Capability::Guest.missing(error)));
    check(|test| {
        let _shop = test.node("shop", 1, |context| async move {
            let shop = Program::new(samestep_axum_shop::main).stop_when(context.shutdown().requested());
            Ok(shop.run(context.providers()).await?)
        });
        test.client("customer", |context| samestep_guest::run(context.providers(), customer));
        test.chaos(Chaos::datacenter().for_secs(10));
    });
}
