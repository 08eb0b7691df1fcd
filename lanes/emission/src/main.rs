//! Runs the lanes of samestep-emission. Use `cargo xtask determinism --lane emission/`.

#![forbid(unsafe_code)]

use std::process::ExitCode;

use samestep_lanes_emission::{LANES, LONG_LANES};

fn main() -> ExitCode {
    samestep_lane_runner::main_with_long(LANES, LONG_LANES)
}
