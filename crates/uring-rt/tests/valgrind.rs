//! Programs run under valgrind. This is a binary of its own, because valgrind cannot run one with a sanitizer.
#![cfg(target_os = "linux")]

use std::process::Command;
use std::time::Duration;

use samestep_provider_traits::{Providers, TimeProvider};
use samestep_test_support::{Capability, child, require};
use samestep_uring_rt::{DriverChoice, Runtime};

/// valgrind has no vDSO for the clock, and runs no other thread while one waits in `io_uring_enter`.
#[test]
fn timers_and_threads_work_under_valgrind() {
    child::enter(|| {
        for driver in [DriverChoice::RingOrThreads, DriverChoice::Threads] {
            let runtime = Runtime::builder().driver(driver).build().unwrap();
            let world = runtime.providers(".", 1).unwrap();
            runtime.block_on(world.time().sleep(Duration::from_millis(1)));
            runtime.block_on(world.task().run_blocking(|| ())).unwrap();
        }
    });
    require!(
        Command::new("valgrind")
            .arg("--version")
            .output()
            .map_err(|error| Capability::Valgrind.missing(error))
    );
    let test = child::command_of(&std::env::current_exe().unwrap());
    let mut valgrind = Command::new("valgrind");
    valgrind.args(["--quiet", "--tool=none"]).arg(test.get_program()).args(test.get_args());
    let output =
        valgrind.envs(test.get_envs().filter_map(|(key, value)| Some((key, value?)))).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}
