//! The contract suites of the provider traits, on mock rings.

use std::cell::RefCell;
use std::future::Future;
use std::path::Path;
use std::rc::Rc;

use samestep_provider_traits::contract::{self, Harness, Outcome};
use samestep_test_support::{HANG_TIMEOUT, size};

use super::power_cut::Durable;
use super::world;
use crate::shard::devices::Devices;
use crate::sys::{Faults, MockRing};
use crate::{Polling, Runtime, UringProviders};

#[derive(Debug)]
struct Mock {
    seed: u64,
}

impl Mock {
    /// The suites expect that one read returns a whole file, as a kernel does.
    fn faults(&self) -> Faults {
        Faults { short_file_rate: 0, ..Faults::new(self.seed) }
    }

    /// Runs `test` on the files in `root`, and returns the state that was durable when it ended.
    fn run_in<Fut: Future<Output = ()>>(
        &self,
        root: &Path,
        test: impl FnOnce(UringProviders) -> Fut,
    ) -> Durable {
        let durable = Rc::new(RefCell::new(Durable::default()));
        let mut ring = MockRing::new(self.faults());
        let (synced, directory) = (Rc::clone(&durable), root.to_owned());
        ring.on_fsync(move |fd| synced.borrow_mut().sync(&directory, fd));
        let devices = Devices::unpolled(Polling::SwitchedOff);
        let runtime = Runtime::on_rings(Box::new(ring), None, devices, HANG_TIMEOUT);
        runtime.block_on(test(runtime.providers(root, self.seed).unwrap()));
        // A sync that completes during the shutdown is too late.
        let at_the_end = durable.take();
        runtime.shutdown().unwrap();
        at_the_end
    }
}

impl Harness for Mock {
    type Providers = UringProviders;

    fn run<Fut: Future<Output = ()> + 'static>(&self, test: impl FnOnce(UringProviders) -> Fut) {
        world(self.faults(), test).unwrap();
    }

    fn run_across_power_cut<Before, After>(
        &self,
        before: impl FnOnce(UringProviders) -> Before,
        after: impl FnOnce(UringProviders) -> After,
    ) -> Outcome
    where
        Before: Future<Output = ()> + 'static,
        After: Future<Output = ()> + 'static,
    {
        let [old, new] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        self.run_in(old.path(), before).restore(new.path());
        self.run_in(new.path(), after);
        Outcome::Held
    }
}

#[test]
fn tasks_and_time_keep_the_contract_on_a_hostile_ring() {
    for seed in 0..size(1, 3) {
        contract::check(&Mock { seed }, &contract::task::cases());
        contract::check(&Mock { seed }, &contract::time::cases());
    }
}

#[test]
fn the_network_keeps_the_contract_on_a_hostile_ring() {
    for seed in 0..size(2, 4) {
        contract::check(&Mock { seed }, &contract::network::cases());
        contract::check(&Mock { seed }, &contract::network::reset_cases());
    }
}

#[test]
fn storage_keeps_the_contract_on_a_hostile_ring() {
    for seed in 0..size(3, 8) {
        contract::check(&Mock { seed }, &contract::storage::cases());
        contract::check(&Mock { seed }, &contract::storage::append_cases());
        contract::check(&Mock { seed }, &contract::storage::folder_removal_cases());
    }
}

/// The kernel's ring as on Linux before 6.17, where each receive takes one buffer.
struct OldKernel;

impl Harness for OldKernel {
    type Providers = UringProviders;

    fn run<Fut: Future<Output = ()> + 'static>(&self, test: impl FnOnce(UringProviders) -> Fut) {
        crate::sys::IS_RECEIVE_LIMIT_HIDDEN.set(true);
        let runtime = Runtime::new().unwrap();
        runtime.block_on(test(runtime.providers(".", 1).unwrap()));
        assert_eq!(runtime.stats().receive_buffers_out, 0);
    }
}

#[test]
fn the_network_keeps_the_contract_without_multishot_receives() {
    samestep_test_support::require!(samestep_test_support::kernel::io_uring());
    contract::check(&OldKernel, &contract::network::cases());
    contract::check(&OldKernel, &contract::network::reset_cases());
}
