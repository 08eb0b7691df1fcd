//! Runs the command as a process: its output, its files after a kill, and its locks beside other processes.
#![expect(clippy::disallowed_methods, reason = "the tests control processes by environment variables")]

mod cli;
mod copies;
mod corruptions;
mod first_event;
#[path = "../it/kernel.rs"]
mod kernel;
mod links;
mod lmdb_0_9;
mod locks;
mod migrate;
mod model;
mod newer;
#[cfg(target_os = "linux")]
mod no_space;
mod overlap;
mod piers;
mod play;
#[cfg(target_os = "linux")]
mod power;
mod reloaded;
mod salvage;
#[cfg(target_os = "linux")]
mod serf;
#[cfg(target_os = "linux")]
mod signals;
mod verify;
