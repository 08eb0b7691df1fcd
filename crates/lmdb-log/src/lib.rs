//! Event logs in LMDB files.
//!
//! | Task | Entry point |
//! |---|---|
//! | Append events to a log | [`EpochWriter`] |
//! | Read all epochs of a log | [`EpochLog`] |
//! | Apply a log to a [`StateMachine`] | [`Replay`] |
//! | Read or check one LMDB file | [`DataFile`] |
//!
//! [`lock`] excludes other processes, [`structure`] checks every page, and [`page_scan`] salvages entries.
//! [`live_copy`] copies a file that is being written, and [`snapshot`] saves states.
//!
//! # Getting started
//!
#![doc = include_str!("../README.md")]
#![deny(unsafe_code)]

mod durable;
mod links;
// Reads one LMDB file.
mod lmdb;
// Reads and writes directories of such files as one log.
mod log;
// Applies a log to a state machine.
mod replay;

pub use lmdb::data_file::{DataFile, MetaChoice, Pair, Table};
pub use lmdb::error::{Lost, MetaProblem, OpenError, PageProblem, ReadError};
pub use lmdb::format::{Meta, TreeRecord};
pub use lmdb::pages::Limits;
pub use lmdb::read_at::ReadAt;
pub use lmdb::tree::{Event, Events};
pub use lmdb::{live_copy, page_scan, structure};
pub use log::layout::{EpochDir, Layout};
pub use log::lock;
pub use log::writer::{EpochWriter, WriteError, WriteOptions};
pub use log::{EpochLog, LogError, LogReader};
pub use replay::driver::Replay;
pub use replay::error::{ReplayError, ReplayFailure};
pub use replay::observer::{EventAt, Notice, Observer};
pub use replay::options::{OnDivergence, ReplayOptions, SplitValue, StoredValue};
pub use replay::report::{Divergence, End, Report};
pub use replay::snapshot::{self, LogTag, Snapshot, SnapshotStore};
pub use replay::state_machine::{FailureKind, Reclaim, StateMachine};
pub use samestep_replay_traits::{Index, Record, ReplaySource};
