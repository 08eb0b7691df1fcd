//! The facts about the present system that similar runs need.

use std::collections::BTreeSet;

use crate::campaign::search::points;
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
    pub(super) points: Vec<u64>,
    /// The signs that the clients work. Saved failures have these names.
    pub(crate) work: BTreeSet<String>,
}

impl System {
    pub(crate) fn of(without_faults: &Outcome) -> Self {
        let lasts = without_faults.summary.as_ref().is_some_and(|it| !it.evidence.has_only_brief_clients);
        let has_answers = without_faults.report.work.as_ref().is_some_and(|it| it.answers > 0);
        let signs = [lasts.then_some("lasting"), has_answers.then_some("answers")];
        Self {
            work: signs.into_iter().flatten().map(str::to_owned).collect(),
            members: without_faults.summary.as_ref().map_or_default(|it| it.members.clone()),
            parts: without_faults.parts.clone(),
            admitted: without_faults.admitted.clone(),
            seen: without_faults.report.seen.clone(),
            config: without_faults.config,
            points: points::choose(&without_faults.report.marks),
        }
    }

    /// The servers of one kind with `node`, or only that node if faults spare it.
    pub(super) fn cluster_of(&self, node: NodeId) -> Vec<NodeId> {
        self.parts.clusters.iter().find(|it| it.contains(&node)).cloned().unwrap_or_else(|| vec![node])
    }
}
