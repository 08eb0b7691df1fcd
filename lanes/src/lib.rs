//! The determinism suite of Samestep: the lanes of all crates, in two tables.
//!
//! [`LANES`] and [`LONG_LANES`] list the lanes. Each module has the lanes of one crate and is named after it. The
//! expected digests are in `determinism.lock` at the root of the workspace.
//!
//! # Limits
//!
//! It does not run or compare lanes: samestep-lane-runner does, and it brings the canary.

#![forbid(unsafe_code)]

mod emission;
#[cfg_attr(sanitized, path = "guest/sanitized.rs")]
mod guest;
mod lmdb;
mod outbox;
mod replay;
mod scenario;
mod sim;
#[cfg_attr(not(target_os = "linux"), path = "uring/unsupported.rs")]
mod uring;
mod wal;

use samestep_replay_traits::Lane;

/// The lanes of every check, sorted by crate.
pub const LANES: &[&dyn Lane] = &[
    &emission::BACK_PRESSURE_EVICTED,
    &emission::BACK_PRESSURE_FULL,
    &emission::BIT_ROT,
    &emission::COMPACTION_BOUNDARY,
    &emission::CRASH_MATRIX,
    &emission::CRASH_POINTS,
    &emission::LEADER_KILLED,
    &emission::LOST_ACK,
    &emission::MANY_CLIENTS,
    &emission::NOT_FOUND,
    &emission::ONE_TRANSCRIPT,
    &emission::PARTITIONED_LEADER,
    &emission::RANDOM_WORKLOADS,
    &emission::SIMULATED_SAMPLED,
    &emission::SNAPSHOT_FAILOVER,
    &emission::SNAPSHOT_INSTALL,
    &emission::TORN_TAIL,
    &emission::UNKNOWN_FUTURE,
    &emission::V1_CRASH_AFTER_SEND_BEFORE_ACK,
    &emission::V1_CRASH_BEFORE_SEND,
    &emission::V1_MULTI_REPLICA_3,
    &emission::V1_RECONNECT_INVALID,
    &emission::V1_RECONNECT_OK,
    &emission::V1_RECONNECT_STALE,
    &emission::V1_SINGLE_NODE,
    &guest::SHOP,
    &lmdb::CORRUPTION_SAMPLED,
    &lmdb::FROM_SOME_STATES,
    &lmdb::INTERRUPTED,
    &lmdb::IPC,
    &lmdb::MAINTENANCE,
    &lmdb::REPLAY,
    &lmdb::SOURCE,
    &outbox::EMBEDDED,
    &replay::TranscriptVectors,
    &sim::REGISTER,
    &sim::TRACE_HASH,
    &sim::WAL_UNDER_FAULTS_SAMPLED,
    &uring::ECHO,
    &uring::WAL_ASYNC,
    &wal::BIT_FLIPS_SAMPLED,
    &wal::CONFLICT_TRUNCATION,
    &wal::APIS,
    &wal::DIR_BYTES,
    &wal::FSYNC_ERRORS,
    &wal::FSYNC_ERROR_FILE,
    &wal::FULL_DISK,
    &wal::HARD_STATE_ACROSS_PRUNE,
    &wal::NO_APP_CRC,
    &wal::PROCESS_DEATH,
    &wal::PRUNE,
    &wal::PRUNE_REOPEN_APPEND,
    &wal::REOPEN_CONTINUE,
    &wal::ROLLOVER,
    &wal::SEGMENT_COUNTS,
    &wal::SIDECAR_CORRUPTION,
    &wal::SNAPSHOT_MARKS,
    &wal::TORN_TAIL_FILE,
    &wal::TORN_TAIL_IMAGES_SAMPLED,
    &wal::WRITERS_64,
];

/// Exhaustive lanes. Each has a sample of its work in [`LANES`]: `NAME` for `NAME-full`, and otherwise `NAME-sampled`.
/// `SAMESTEP_LONG=1` adds them to a check. `soak` runs those with random seeds.
pub const LONG_LANES: &[&dyn Lane] = &[
    &emission::BIT_ROT_FULL,
    &emission::CRASH_MATRIX_FULL,
    &emission::LEADER_KILLED_FULL,
    &emission::ONE_TRANSCRIPT_FULL,
    &emission::PARTITIONED_LEADER_FULL,
    &emission::RANDOM_WORKLOADS_FULL,
    &emission::SIMULATED,
    &emission::SNAPSHOT_FAILOVER_FULL,
    &emission::TORN_TAIL_FULL,
    &guest::SHOP_FULL,
    &lmdb::CORRUPTION,
    &lmdb::FROM_EVERY_STATE,
    &lmdb::INTERRUPTED_FULL,
    &sim::REGISTER_FULL,
    &sim::TRACE_HASH_FULL,
    &sim::WAL_UNDER_FAULTS,
    &wal::BIT_FLIPS,
    &wal::PROCESS_DEATH_FULL,
    &wal::SIDECAR_CORRUPTION_FULL,
    &wal::TORN_TAIL_IMAGES,
    &wal::WRITERS_64_FULL,
];
