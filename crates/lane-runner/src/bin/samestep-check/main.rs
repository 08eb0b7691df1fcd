//! `samestep-check`: checks a command or a test for determinism.
//!
//! Only this program links the simulator. The library starts it as a process, so no lane binary links it.

#![forbid(unsafe_code)]

#[cfg(target_os = "linux")]
mod node;

use std::env;
use std::process::ExitCode;

#[cfg(target_os = "linux")]
use node::run;
use samestep_lane_runner::NodeRequest;

fn main() -> ExitCode {
    let Some((request, words)) = NodeRequest::parse(env::args_os().skip(1)) else {
        return samestep_lane_runner::check_main();
    };
    request.answer(run(&request, &words))
}

#[cfg(not(target_os = "linux"))]
fn run(_: &NodeRequest, _: &[std::ffi::OsString]) -> Result<u8, String> {
    Err(format!("{}: they need Linux", NodeRequest::NO_SIMULATOR))
}
