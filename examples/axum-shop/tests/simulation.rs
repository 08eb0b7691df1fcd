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
        while agent.put(order(number)).send("pears").is_err() {
            sleep(Duration::from_millis(300));
        }
        sleep(Duration::from_secs(2));
    }
    for number in 0..5 {
        let found = loop {
            match agent.get(order(number)).call() {
                Ok(mut answer) => break answer.body_mut().read_to_string().is_ok(),
                Err(ureq::Error::StatusCode(404)) => break false,
                Err(_) => sleep(Duration::from_millis(300)),
            }
        };
        assert!(found, "order {number} was confirmed, and is lost");
    }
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
