//! Tests of the public interface.

mod applications;
mod assertions;
mod availability;
mod budget;
mod builder;
mod check;
mod clocks;
mod contracts;
mod diagnostics;
mod disk_bytes;
mod disk_entries;
mod disk_families;
mod disk_faults;
mod disk_images;
mod disk_locks;
mod disk_names;
mod environment;
mod explanations;
mod groups;
mod members;
mod names;
mod network;
mod nodes;
mod plans;
mod readme;
mod released;
mod reports;
mod requested;
mod saved_runs;
mod secrets;
mod seed;
mod seeds;
mod sequences;
mod setters;
mod settings;
#[cfg(all(target_os = "linux", target_env = "gnu", target_arch = "x86_64", not(feature = "intercept")))]
mod sources;
mod storage_contract;
mod supervision;
mod timeline;
mod unseen_failures;
mod without;
mod world;

/// The handle through which samestep-guest talks to the simulator.
fn simulator() -> std::rc::Rc<dyn samestep_provider_traits::simulator::Simulator> {
    samestep_provider_traits::simulator::current().expect("the caller must be a task of a world")
}
