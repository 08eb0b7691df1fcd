//! The threads, processes and memory of executables, as the machine runs them.
//!
//! Each process of a node is a process of the machine, with one thread. All are forks of the first, and the kernel
//! loads executables itself. So its code has the same address in each, and its state is in a heap that they share.
//! They share their descriptors too. No static of the kernel may own heap memory, because a fork copies it.

pub(super) mod context;
pub(super) mod counters;
pub(super) mod cpu;
pub(super) mod fibers;
pub(super) mod hosts;
pub(super) mod memory;
pub(super) mod shortage;
pub(super) mod vdso;

use std::sync::OnceLock;

use crate::linux::wire::Personality;

/// Set before the program's first call.
pub(super) static PERSONALITY: OnceLock<Personality> = OnceLock::new();

#[inline]
pub(super) fn personality() -> &'static Personality {
    PERSONALITY.get().unwrap_or(&Personality::FUNCTION)
}
