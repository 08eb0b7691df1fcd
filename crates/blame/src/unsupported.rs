//! The replacement of `control` on platforms without experiments.

use std::process::Command;

pub(crate) const IS_SUPPORTED: bool = false;

/// Whether this process is an experiment.
pub fn is_experiment() -> bool {
    false
}

/// Calls `run`.
pub fn observe<T>(run: impl FnOnce() -> T) -> T {
    run()
}

pub(crate) fn fix_addresses(_: &mut Command) {}
