//! The provider traits on tokio.
//!
//! - [`TokioRuntime`] runs a program with [`TokioProviders`], as the example below shows.
//! - [`TokioRunner`] runs the servers and clients of a workload on loopback sockets.
//!
#![doc = include_str!("../README.md")]
//!
//! # Limits of this crate
//!
//! Two runs can differ, because they depend on the kernel and the clock. The crate cannot cut the power or inject
//! faults. All tasks run on one thread. Only file operations run on other threads, because they block.

#![forbid(unsafe_code)]

mod budget;
mod network;
mod providers;
mod runner;
mod runtime;
mod storage;
mod task;
mod time;

pub use network::{TokioNetworkProvider, TokioTcpListener, TokioTcpStream, TokioUdpSocket};
pub use providers::TokioProviders;
pub use runner::{MemberOutcome, MemberReport, Phase, TokioReport, TokioRunner};
pub use runtime::TokioRuntime;
pub use storage::{TokioFile, TokioLock, TokioStorageProvider};
pub use task::{TokioJoinHandle, TokioTaskProvider};
pub use time::TokioTimeProvider;
