//! The data that a search and its experiments exchange.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::findings::Source;

/// The values of the environment variables that may differ between two runs. `None` means that a variable is unset.
pub type Environment = BTreeMap<String, Option<String>>;

/// The instructions for one experiment.
///
/// Two plans that differ only in [`Self::modes`] have the same length in JSON, so reading them leaves the same heap.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "these options are independent of each other")]
pub(crate) struct Plan {
    /// The directory of the user's code.
    pub(crate) root: String,
    /// Whether the experiment reads the real clocks, and writes a [`Trace`].
    pub(crate) is_recording: bool,
    /// Chooses the values of the varied sites.
    pub(crate) variant: u32,
    /// The mode of each known site. All other sites are fixed.
    pub(crate) modes: Vec<(u64, Mode)>,
    /// The variables whose reads are sites.
    pub(crate) variable_names: BTreeSet<String>,
    /// The values that varied sites read.
    pub(crate) environment: Environment,
    /// The thread-local generators of which each site gets a private instance.
    pub(crate) generators: BTreeSet<Generator>,
    pub(crate) varies_addresses: bool,
    /// Whether the process id stays the real one, because the program needs it.
    pub(crate) keeps_process_id: bool,
    /// Whether a site returns the same value in each call on each thread. The output then does not depend on which thread
    /// of a pool runs a task.
    pub(crate) is_uniform: bool,
}

/// The treatment of a site.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Mode {
    #[serde(rename = "f")]
    Fixed,
    #[serde(rename = "v")]
    Varied,
    /// For a clock: time passes just before each reading, and all later readings of all sites include the delay.
    #[serde(rename = "b")]
    DelayBefore,
    /// For a clock: the same delay passes just after each reading.
    #[serde(rename = "a")]
    DelayAfter,
}

/// The functions through which the standard library accesses a thread-local variable, as offsets in the executable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Generator {
    /// `Storage::get_or_init`, which runs in each access.
    pub(crate) access: usize,
    /// `Storage::get_or_init_slow`, which initializes the storage that it gets, unless that has happened already.
    pub(crate) initialize: usize,
}

/// The result of a recording.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Trace {
    /// The sites, in the order of their first calls.
    pub(crate) sites: Vec<Site>,
    pub(crate) starts_threads: bool,
}

/// A call stack that obtains a value from outside the program.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Site {
    /// A hash of the stack, which is equal in all processes of the executable.
    pub(crate) key: u64,
    pub(crate) call: Call,
    pub(crate) source: Source,
    /// The shared generator that this site seeds, if sites can get private instances of it. The name is that of its type.
    /// Each crate can have its own copy of the functions.
    pub(crate) generator: Option<(Generator, String)>,
}

/// The request that a site makes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Call {
    Random,
    Clock,
    Variable,
    CpuCount,
    Directory,
    ProcessId,
}

/// A hash of two numbers: the output function of SplitMix64 (Steele, Lea and Flood 2014).
pub(crate) fn mix(state: u64, value: u64) -> u64 {
    let mut mixed = state.wrapping_add(value.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15));
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

/// The variable that makes a process an experiment. Its value is the directory of the files below.
pub(crate) const DIRECTORY_KEY: &std::ffi::CStr = c"SAMESTEP_EXPERIMENT";
pub(crate) const PLAN_FILE: &str = "plan.json";
pub(crate) const TRACE_FILE: &str = "trace.json";
