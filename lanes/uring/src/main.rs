//! Runs the lanes of samestep-uring-rt. Use `cargo xtask determinism --lane uring/`.

#![forbid(unsafe_code)]

use std::process::ExitCode;

fn main() -> ExitCode {
    samestep_lane_runner::main(samestep_lanes_uring::LANES)
}
