//! `emission/raft-*`: the outbox on a cluster of samestep-replica.

mod addresses;
mod bus;
mod cluster;
mod drive;
mod killed;
mod matrix;
mod node;
mod one_transcript;
mod partition;
mod rot;
mod shop;
mod simulated;
mod torn;

pub(crate) use killed::{LEADER_KILLED, LEADER_KILLED_FULL, V1_MULTI_REPLICA_3};
pub(crate) use matrix::{CRASH_MATRIX, CRASH_MATRIX_FULL};
pub(crate) use one_transcript::{ONE_TRANSCRIPT, ONE_TRANSCRIPT_FULL};
pub(crate) use partition::{
    PARTITIONED_LEADER, PARTITIONED_LEADER_FULL, SNAPSHOT_FAILOVER, SNAPSHOT_FAILOVER_FULL,
};
pub(crate) use rot::{BIT_ROT, BIT_ROT_FULL};
pub(crate) use simulated::{SIMULATED, SIMULATED_SAMPLED};
pub(crate) use torn::{TORN_TAIL, TORN_TAIL_FULL};

/// Three nodes, a network that delays, reorders and loses messages, and a short log.
const SETUP: cluster::Setup = cluster::Setup {
    nodes: 3,
    faults: bus::BusFaults { delay_ticks_max: 3, lost_one_in: 20 },
    snapshot_entries: 8,
    checks_quorum: true,
};
