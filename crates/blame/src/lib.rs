#![doc = include_str!("../README.md")]

mod findings;
mod heap;
mod plan;

/// The code that runs in an experiment.
#[cfg(all(target_os = "linux", target_env = "gnu", target_arch = "x86_64"))]
mod control;
#[cfg(not(all(target_os = "linux", target_env = "gnu", target_arch = "x86_64")))]
#[path = "unsupported.rs"]
mod control;

/// The code that starts experiments.
mod experiment;
mod search;

#[doc(hidden)]
pub use crate::{
    control::{is_experiment, observe},
    experiment::{Experiment, find},
    findings::{Findings, Frame, Kind, Sharing, Source},
    heap::{Holes, share_arena},
    plan::Environment,
    search::Settings,
};
