//! The differences between the kernel of a function and that of an executable.

use serde::{Deserialize, Serialize};

/// A program has [`Self::FUNCTION`] or [`Self::EXECUTABLE`]. Code asks for the property that it depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "each field is a row of the table")]
pub struct Personality {
    /// Whether the program can start, stop and wait for processes. Its threads are then fibers.
    pub has_processes: bool,
    /// Whether the kernel loads the code and knows each mapping, so that it can check pointers.
    pub manages_memory: bool,
    /// Whether the kernel has all signals to itself, and runs their handlers after a call has returned. Otherwise the
    /// machine delivers those of faults, and handlers run within calls.
    pub owns_signals: bool,
    /// Whether the program sees files of the machine, and reaches `/dev` and `/etc` by relative paths too.
    pub sees_machine: bool,
    /// Whether the program is installed, so that its user cannot make it avoid a call. An unsupported call then gets
    /// an error, and does not end the run.
    pub is_installed: bool,
    /// Whether short sleeps are stretched, or pass without a turn of the node, and each read of a clock takes time.
    pub skips_time: bool,
    /// Number of decisions in each reply of the node. Saved replay lines depend on it.
    pub decisions_ahead: usize,
}

impl Personality {
    pub const FUNCTION: Self = Self {
        has_processes: false,
        manages_memory: false,
        owns_signals: false,
        sees_machine: false,
        is_installed: false,
        skips_time: false,
        decisions_ahead: 16,
    };

    pub const EXECUTABLE: Self = Self {
        has_processes: true,
        manages_memory: true,
        owns_signals: true,
        sees_machine: true,
        is_installed: true,
        skips_time: true,
        decisions_ahead: 64,
    };
}

impl Default for Personality {
    fn default() -> Self {
        Self::FUNCTION
    }
}
