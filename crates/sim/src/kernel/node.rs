//! Node numbers and ways to go down, shared by all models.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Identifies a node of a world. Nodes are numbered from 0 in the order in which they were added.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NodeId(pub(crate) u32);

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {}", self.0)
    }
}

/// How a node goes down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Down {
    /// The node's tasks are dropped and its connections are closed. All written data is kept.
    Graceful,
    /// The node's tasks are dropped without a chance to notify peers. Connections are closed by the operating system,
    /// or left half open as after a power cut. Data that was not synced can be lost.
    Crash,
    /// Like [`Down::Crash`], and the node's disk is empty afterwards. If the test has set a
    /// [`FaultBudget`](crate::FaultBudget) that does not allow this, the disk keeps its data.
    CrashAndWipe,
}
