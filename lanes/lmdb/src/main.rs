//! Runs the lanes of samestep-lmdb-replay. Use `cargo xtask determinism --lane lmdb/`.

#![forbid(unsafe_code)]

use std::process::ExitCode;

use samestep_lanes_lmdb::{LANES, LONG_LANES};

fn main() -> ExitCode {
    samestep_lane_runner::main_with_long(LANES, LONG_LANES)
}
