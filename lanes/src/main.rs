//! All determinism lanes in one program. Use `cargo xtask determinism`; `--help` lists all commands.
//!
//! Each of the five independent crates has its lanes in a package of its own. The modules here have the other lanes. The
//! expected digests are in `determinism.lock` at the root of the workspace.

#![forbid(unsafe_code)]

#[cfg_attr(sanitized, path = "guest/sanitized.rs")]
mod guest;
mod outbox;
mod raft;
mod replay;

use std::process::ExitCode;

use samestep_replay_traits::Lane;

fn main() -> ExitCode {
    let lanes = [
        samestep_lanes_emission::LANES,
        samestep_lanes_lmdb::LANES,
        samestep_lanes_sim::LANES,
        samestep_lanes_uring::LANES,
        samestep_lanes_wal::LANES,
        LANES,
    ];
    let long_lanes = [
        samestep_lanes_emission::LONG_LANES,
        samestep_lanes_lmdb::LONG_LANES,
        samestep_lanes_sim::LONG_LANES,
        samestep_lanes_wal::LONG_LANES,
        LONG_LANES,
    ];
    samestep_lane_runner::main_with_long(&lanes.concat(), &long_lanes.concat())
}

const LANES: &[&dyn Lane] = &[
    &guest::RING,
    &guest::SHOP,
    &outbox::EMBEDDED,
    &raft::BIT_ROT,
    &raft::CRASH_MATRIX,
    &raft::LEADER_KILLED,
    &raft::ONE_TRANSCRIPT,
    &raft::PARTITIONED_LEADER,
    &raft::SIMULATED_SAMPLED,
    &raft::SNAPSHOT_FAILOVER,
    &raft::TORN_TAIL,
    &raft::V1_MULTI_REPLICA_3,
    &replay::TranscriptVectors,
];

/// Exhaustive lanes. Each has a sample of its work in [`LANES`]: `NAME` for `NAME-full`, and otherwise `NAME-sampled`.
/// `SAMESTEP_LONG=1` adds them to a check. `soak` runs those with random seeds.
const LONG_LANES: &[&dyn Lane] = &[
    &guest::RING_FULL,
    &guest::SHOP_FULL,
    &raft::BIT_ROT_FULL,
    &raft::CRASH_MATRIX_FULL,
    &raft::LEADER_KILLED_FULL,
    &raft::ONE_TRANSCRIPT_FULL,
    &raft::PARTITIONED_LEADER_FULL,
    &raft::SIMULATED,
    &raft::SNAPSHOT_FAILOVER_FULL,
    &raft::TORN_TAIL_FULL,
];
