//! The features that a run reached, such as a check that passed or a sequence of disk calls.

use std::collections::{BTreeMap, BTreeSet};

use crate::kernel::NodeId;
use crate::kernel::triggers::DiskCalls;

/// The features of one run. Each is a hash.
#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize)]
pub(crate) struct Coverage {
    /// For each feature, the number of decisions before the run first reached it.
    pub(crate) reached: BTreeMap<u64, u64>,
    /// The number of decisions at the end of the faults, if they have ended. Later decisions inject no fault.
    pub(crate) healed_at: Option<u64>,
    /// Whether an aimed chain has found the leader of a replicated log.
    pub(crate) has_leader: bool,
}

/// The properties of a system that decide which faults can hurt it.
#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize)]
pub(crate) struct Seen {
    /// Whether a server has changed its disk after the setup, beyond modes and times.
    pub(crate) has_disk_changes: bool,
    /// The servers to which a server of another kind has connected.
    pub(crate) dependencies: BTreeSet<NodeId>,
    /// Whether a node has connected to another.
    pub(crate) has_connections: bool,
    /// Whether the test reports the calls that succeed: by marks, by a workload or in a history.
    pub(crate) has_calls: bool,
    /// The nodes with a child process that a fault could kill.
    pub(crate) parents: BTreeSet<NodeId>,
    /// The sequences of disk calls during the workload. Only the run without faults of a Compose file has them.
    #[serde(skip)]
    pub(crate) steps: Option<BTreeMap<(NodeId, DiskCalls), Step>>,
}

/// The occurrences of a sequence of disk calls.
#[derive(Clone, Debug, Default)]
pub(crate) struct Step {
    pub(crate) count: u64,
    /// The seconds of the workload that had one.
    pub(crate) seconds: BTreeSet<u64>,
}

impl Seen {
    pub(crate) fn absorb(&mut self, other: &Self) {
        self.parents.extend(&other.parents);
        self.has_calls |= other.has_calls;
        self.has_connections |= other.has_connections;
        self.dependencies.extend(&other.dependencies);
        self.has_disk_changes |= other.has_disk_changes;
    }
}

impl Coverage {
    pub(crate) fn reach(&mut self, feature: u64, decisions: u64) {
        if self.reached.len() < FEATURES_MAX {
            self.reached.entry(feature).or_insert(decisions);
        }
    }
}

/// Maximum number of features of one run. Later ones are ignored.
const FEATURES_MAX: usize = 4096;
