//! No implementation of `Providers` loses a verdict.

use std::sync::Mutex;
use std::time::Duration;

use samestep_memory_providers::MemoryWorld;
use samestep_provider_traits::Providers;
use samestep_sim::{CheckReport, SimProviders, assert_always};
use samestep_test_support::require;

use crate::verdicts::assert_report;
use crate::{customer, search, sleep_secs, support};

/// Defines a wrapper with the five accessors and the given methods.
macro_rules! wrapper {
    ($name:ident { $($methods:tt)* }) => {
        #[derive(Clone)]
        struct $name(SimProviders);

        impl Providers for $name {
            type Time = <SimProviders as Providers>::Time;
            type Task = <SimProviders as Providers>::Task;
            type Random = <SimProviders as Providers>::Random;
            type Network = <SimProviders as Providers>::Network;
            type Storage = <SimProviders as Providers>::Storage;

            fn time(&self) -> &Self::Time {
                self.0.time()
            }
            fn task(&self) -> &Self::Task {
                self.0.task()
            }
            fn random(&self) -> &Self::Random {
                self.0.random()
            }
            fn network(&self) -> &Self::Network {
                self.0.network()
            }
            fn storage(&self) -> &Self::Storage {
                self.0.storage()
            }
            $($methods)*
        }
    };
}

wrapper!(Plain {});
wrapper!(Deaf {
    fn fail(&self, _: &str, _: &str) {}
});

fn false_check() {
    assert_always!(false, "wrapped stock", "{} left", -1);
}

fn lock_twice() {
    let lock = Mutex::new(());
    let _guards = (lock.lock(), lock.lock());
}

fn restarted<P: Providers>(wrap: fn(SimProviders) -> P, main: fn()) -> CheckReport {
    search(1).report(|test| {
        let shop = test.node("shop", 1, move |node| samestep_guest::run(wrap(node.providers()), main));
        let _shop = shop.restarts(Duration::from_secs(20));
        customer(test, || sleep_secs(2));
    })
}

#[test]
fn a_wrapper_loses_no_false_check() {
    require!(support());
    for report in [restarted(Plain, false_check), restarted(Deaf, false_check)] {
        let failures: Vec<_> = report.failures().map(ToString::to_string).collect();
        assert_eq!(failures, ["wrapped stock: -1 left"]);
    }
}

#[test]
fn a_wrapper_loses_no_deadlock() {
    require!(support());
    for report in [restarted(Plain, lock_twice), restarted(Deaf, lock_twice)] {
        assert_report(&report, false, &["shop: the program has a deadlock", "lock_twice"]);
    }
}

#[test]
fn a_false_check_outside_of_a_simulator_is_an_error() {
    require!(support());
    let error = MemoryWorld::new(1).block_on(|providers| samestep_guest::run(providers, false_check));
    let error = error.unwrap_err().to_string();
    assert!(
        error.contains("\"wrapped stock\" is false: -1 left") && error.contains("wrappers.rs:"),
        "{error}"
    );
}
