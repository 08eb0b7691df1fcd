//! Ordinary programs on a node in memory.

#![cfg(all(target_os = "linux", target_arch = "x86_64", target_env = "gnu"))]
#![expect(clippy::disallowed_methods, clippy::disallowed_types, reason = "the programs are ordinary ones")]

mod cleanup;
mod conformance;
mod container;
mod durability;
mod executables;
mod files;
mod http;
mod identity;
mod installed;
mod neighbors;
mod node;
mod preemption;
mod raw;
mod requests;
mod restricted;
mod roots;
mod signals;
mod start;
mod std_sockets;
mod termination;
mod threads;
mod time;
mod tokio_sockets;
mod tokio_timers;
