//! The facts about the present system that similar runs need.

use crate::kernel::NodeId;
use crate::kernel::coverage::Seen;
use crate::run::request::Outcome;
use crate::scenario::faults::plan::Parts;
use crate::scenario::faults::strategy::Strategy;
use crate::scenario::supervisor::members::Members;

pub(crate) struct System {
    pub(crate) members: Members,
    pub(super) parts: Parts,
    pub(super) admitted: Vec<Strategy>,
    pub(super) seen: Seen,
    pub(super) config: u64,
}

impl System {
    pub(crate) fn of(without_faults: &Outcome) -> Self {
        Self {
            members: without_faults.summary.as_ref().map(|it| it.members.clone()).unwrap_or_default(),
            parts: without_faults.parts.clone(),
            admitted: without_faults.admitted.clone(),
            seen: without_faults.report.seen.clone(),
            config: without_faults.config,
        }
    }

    /// The servers of one kind with `node`, or only that node if faults spare it.
    pub(super) fn cluster_of(&self, node: NodeId) -> Vec<NodeId> {
        self.parts.clusters.iter().find(|it| it.contains(&node)).cloned().unwrap_or_else(|| vec![node])
    }
}
