//! Runs the lanes of samestep-wal. Use `cargo xtask determinism --lane wal/`.

#![forbid(unsafe_code)]

use std::process::ExitCode;

use samestep_lanes_wal::{LANES, LONG_LANES};

fn main() -> ExitCode {
    samestep_lane_runner::main_with_long(LANES, LONG_LANES)
}
