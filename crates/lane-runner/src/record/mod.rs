//! The results of a check as data. All reports are made from it, and the records of shards can be merged.

pub(crate) mod merge;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use samestep_replay_traits::Seed;
use serde::{Deserialize, Serialize};

use crate::plan::capabilities::Capabilities;
use crate::plan::shard::Shard;
use crate::plan::variation::Variation;
use crate::verdict::{Finding, Locked, Skips, Tally, Verdict};

/// The results of a check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    /// Always [`FORMAT`].
    pub(crate) format: String,
    /// Number of iterations of the whole check.
    pub(crate) iterations: u32,
    /// The repeated iterations, if this is not a whole check.
    pub(crate) repeated: Vec<u32>,
    /// The part of the check, if this is not the whole.
    pub(crate) shard: Option<Shard>,
    pub(crate) skips: Skips,
    /// One part, or one per shard.
    pub(crate) parts: Vec<Part>,
    /// Sorted by name.
    pub(crate) lanes: Vec<LaneRecord>,
}

/// The kind of run that the user requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Choice {
    /// A check.
    Check,
    /// Single iterations, repeated to study a mismatch. They run without a canary.
    Repeat,
}

/// The iterations that ran on one machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Part {
    pub(crate) machine: Machine,
    /// The command that runs these lanes.
    pub(crate) command: String,
    /// For `samestep-check`: the last arguments of its command line, which replace `--lane` and `--seed`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) subject: Option<String>,
    /// Path of the lock file, which may not exist.
    #[serde(serialize_with = "crate::as_text::path")]
    pub(crate) lock_path: PathBuf,
    /// The first iteration, and the one after the last.
    pub(crate) first: u32,
    pub(crate) end: u32,
    /// Wall time of the part, with runs in parallel.
    pub(crate) wall_ns: u64,
    /// For `samestep-check`: the extent of its comparison.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) coverage: Option<Coverage>,
}

/// The things that the check of a command has compared and left out, in words.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Coverage {
    pub(crate) compared: String,
    pub(crate) not_compared: Vec<String>,
    /// In addition to the things that the machine cannot vary.
    pub(crate) not_varied: Vec<String>,
    /// The simulated runs, if they agree.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) simulated: Option<String>,
    /// Whether the command has printed nothing, and has written only files that are not compared.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) misses_all_output: bool,
    /// Whether the command has failed on a node, although the machine can simulate it and the user has not declined that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) misses_simulation: bool,
}

/// Description of a machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Machine {
    pub(crate) name: String,
    /// Operating system and architecture.
    pub(crate) system: String,
    /// The things that can vary on it.
    #[serde(flatten)]
    pub(crate) capabilities: Capabilities,
    /// Number of workers in parallel.
    pub(crate) job_count: usize,
}

/// The results of one lane.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LaneRecord {
    pub(crate) name: String,
    pub(crate) about: String,
    #[serde(with = "crate::as_text")]
    pub(crate) seed: Seed,
    pub(crate) locked: Locked,
    /// Set if only the lock file has this lane. Such a lane has no runs, and fails.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) missing: Option<Skips>,
    #[serde(flatten)]
    pub(crate) tally: Tally,
}

impl Record {
    /// The kind of run that the user requested.
    pub(crate) fn choice(&self) -> Choice {
        if self.repeated.is_empty() { Choice::Check } else { Choice::Repeat }
    }

    /// The variation of an iteration, on the machine that ran it.
    pub(crate) fn surroundings(&self, variation: u32) -> Variation {
        surroundings(&self.parts, variation)
    }

    /// The iterations that ran, in order.
    pub(crate) fn variations(&self) -> Vec<u32> {
        if self.repeated.is_empty() {
            self.parts.iter().flat_map(|part| part.first..part.end).collect()
        } else {
            self.repeated.clone()
        }
    }

    /// The things that the check of a command has compared and not compared, one per line.
    pub(crate) fn compared(&self) -> Vec<String> {
        let coverages = || self.parts.iter().filter_map(|part| part.coverage.as_ref());
        let compared = coverages().map(|coverage| format!("compared: {}", coverage.compared));
        let simulated =
            coverages().filter_map(|coverage| Some(format!("simulated: {}", coverage.simulated.as_ref()?)));
        let not_compared = coverages().flat_map(|coverage| &coverage.not_compared);
        let mut seen = BTreeSet::new();
        let lines = compared.chain(simulated).chain(not_compared.map(|line| format!("not compared: {line}")));
        lines.filter(|line| seen.insert(line.clone())).collect()
    }

    /// The things that did not vary on any machine, one per line.
    pub(crate) fn not_varied(&self) -> Vec<String> {
        let mut parts = self.parts.iter().map(|part| {
            let of_lanes = || vec![NOT_VARIED_IN_LANES.to_owned()];
            let own = part.coverage.as_ref().map_or_else(of_lanes, |coverage| coverage.not_varied.clone());
            [own, part.machine.capabilities.not_varied()].concat()
        });
        let mut lines = parts.next().unwrap_or_default();
        for other in parts {
            lines.retain(|line| other.contains(line));
        }
        lines
    }

    /// Wall time of the slowest part.
    pub(crate) fn wall(&self) -> Duration {
        Duration::from_nanos(self.parts.iter().map(|part| part.wall_ns).max().unwrap_or_default())
    }

    /// Total time of all runs.
    pub(crate) fn busy(&self) -> Duration {
        self.lanes.iter().map(|lane| lane.tally.busy()).sum()
    }
}

const NOT_VARIED_IN_LANES: &str = "the date, the host name and the user id, unless a lane fails";

impl LaneRecord {
    /// Judges the lane.
    pub(crate) fn judge(&self, skips: Skips) -> Verdict {
        match self.missing {
            None => self.tally.judge(self.seed, self.locked, skips),
            Some(_) => Verdict::Failed(Finding::Missing),
        }
    }
}

/// The variation of an iteration, on the machine that ran it.
pub(crate) fn surroundings(parts: &[Part], variation: u32) -> Variation {
    let part = parts.iter().find(|part| (part.first..part.end).contains(&variation)).or(parts.first());
    match part {
        Some(part) => Variation::draw(variation, &part.machine.capabilities),
        None => Variation::draw(variation, &Capabilities::new(1)),
    }
}

/// The format of a record file. Older programs reject a file with another number.
pub(crate) const FORMAT: &str = "samestep-determinism-1";
