//! Urbit's event logs.
//!
#![cfg_attr(
    feature = "vere",
    doc = "| Task | Entry point |
|---|---|
| Create a pier and append events | [`vere::maintain::create_pier`] |
| Open a [`Pier`](vere::Pier) and check it | [`vere::verify`] |
| Replay a pier into a [`Machine`] | [`play::play`] |"
)]
//!
//! To replay other logs, use [`samestep_lmdb_log`]. The module [`compat`] has this crate's mirror of its replay types.
//!
//! # Getting started
//!
// Its example opens a pier.
#![cfg_attr(feature = "vere", doc = include_str!("../README.md"))]
#![forbid(unsafe_code)]

#[cfg(feature = "cli")]
pub mod cli;
pub mod compat;
#[cfg(feature = "vere")]
mod durable;
#[cfg(feature = "ipc")]
pub mod ipc;
#[cfg(feature = "vere")]
mod links;
pub mod machine;
pub mod play;
#[cfg(feature = "vere")]
pub mod rock;
pub mod snapshot;
#[cfg(feature = "vere")]
pub mod vere;

#[doc(no_inline)]
pub use compat::{Replay, ReplayError, ReplayOptions};
pub use machine::Machine;
#[doc(no_inline)]
pub use samestep_lmdb_log::{
    DataFile, EpochDir, EpochLog, EpochWriter, Event, Events, Index, Layout, Limits, LogError, LogReader,
    Lost, Meta, MetaChoice, MetaProblem, OpenError, PageProblem, Pair, ReadAt, ReadError, Record,
    ReplaySource, Table, TreeRecord, WriteError, WriteOptions, lock, structure,
};
