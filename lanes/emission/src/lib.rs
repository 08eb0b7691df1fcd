//! `emission/*`: the outbox on a log, with crashes and disconnected clients.
//!
//! The lanes on Raft are in samestep-lanes, and share the client and the checks of this crate.

#![forbid(unsafe_code)]

mod backlog;
mod boundary;
mod bounds;
mod client;
mod crash;
mod log;
mod many;
mod reconnect;
mod rng;
mod sevendb;
mod snapshot;
mod workload;

pub use client::{Client, deliver_due};
pub use rng::Rng;
pub use sevendb::{expect_golden, record_line};

use samestep_emission::{Answer, Restart, Token};
use samestep_replay_traits::{Event, Lane, LaneError, Transcript};

/// The lanes of every check.
pub const LANES: &[&dyn Lane] = &[
    &backlog::BACKLOG,
    &boundary::COMPACTION_BOUNDARY,
    &bounds::BACK_PRESSURE_EVICTED,
    &bounds::BACK_PRESSURE_FULL,
    &crash::CRASH_POINTS,
    &many::MANY_CLIENTS,
    &reconnect::LOST_ACK,
    &reconnect::NOT_FOUND,
    &reconnect::UNKNOWN_FUTURE,
    &sevendb::V1_CRASH_AFTER_SEND_BEFORE_ACK,
    &sevendb::V1_CRASH_BEFORE_SEND,
    &sevendb::V1_RECONNECT_INVALID,
    &sevendb::V1_RECONNECT_OK,
    &sevendb::V1_RECONNECT_STALE,
    &sevendb::V1_SINGLE_NODE,
    &snapshot::SNAPSHOT_INSTALL,
    &workload::OLD_RULES,
    &workload::RANDOM_WORKLOADS,
];

/// The lanes that the long mode adds.
pub const LONG_LANES: &[&dyn Lane] = &[&workload::RANDOM_WORKLOADS_FULL];

/// The token of every client in these lanes.
pub const TOKEN: Token = Token::new(*b"samestep lanes 1");

/// Writes the answer to a reconnect request.
fn record_answer(transcript: &mut Transcript, answer: Answer) {
    let event = Event::new("reconnect");
    let restart = |restart| match restart {
        Restart::Snapshot => "snapshot",
        Restart::Beginning => "beginning",
        Restart::Wanted { .. } => "wanted",
    };
    transcript.event(&match answer {
        Answer::Ok { next } => event.field("status", "ok").field("next", next),
        Answer::Stale { next, restart: from } => {
            event.field("status", "stale").field("next", next).field("from", restart(from))
        }
        Answer::Invalid { next, restart: from } => {
            event.field("status", "invalid").field("next", next).field("from", restart(from))
        }
        Answer::NotFound => event.field("status", "not_found"),
    });
}

/// Fails the lane unless the two values are equal.
pub fn expect<T: PartialEq + std::fmt::Debug>(what: &str, found: &T, expected: &T) -> Result<(), LaneError> {
    if found == expected {
        return Ok(());
    }
    Err(LaneError::failed(format!("{what}: found {found:?}, expected {expected:?}")))
}
