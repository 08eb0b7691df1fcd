//! Runs the lanes of samestep-sim. Use `cargo xtask determinism --lane sim/`.

#![forbid(unsafe_code)]

use std::process::ExitCode;

use samestep_lanes_sim::{LANES, LONG_LANES};

fn main() -> ExitCode {
    samestep_lane_runner::main_with_long(LANES, LONG_LANES)
}
