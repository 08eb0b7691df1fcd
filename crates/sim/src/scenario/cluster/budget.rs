//! The default limit on wipes and corruption.

use std::collections::BTreeMap;

use samestep_provider_traits::workload::Role;

use super::Member;
use crate::disk::FaultBudget;
use crate::kernel::NodeId;

/// Keeps a majority intact in each kind of three or more servers. A kind that is declared to survive the death of more than
/// a minority can lose as many disks.
pub(super) fn default_budget(members: &[Member]) -> FaultBudget {
    let mut kinds = BTreeMap::<usize, Vec<&Member>>::new();
    for member in members.iter().filter(|member| member.plan.peer.role == Role::Server) {
        kinds.entry(member.plan.group).or_default().push(member);
    }
    kinds.values().filter(|servers| servers.len() >= 3).fold(FaultBudget::default(), |budget, servers| {
        let nodes: Vec<NodeId> = servers.iter().map(|server| server.node).collect();
        let survivors = nodes.len().saturating_sub(servers[0].plan.survives).max(1);
        budget.replicas(&nodes, survivors.min(nodes.len() / 2 + 1))
    })
}
