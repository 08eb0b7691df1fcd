//! Describes partitions by the links that they close.

use std::collections::{BTreeMap, BTreeSet};

use super::{Entry, Kind, lasting};
use crate::kernel::NodeId;
use crate::kernel::fault_log::incident::{Happened, Incident};
use crate::report::words::Names;

type Link = (NodeId, NodeId);

pub(super) fn entries(incidents: &[Incident], names: &Names<'_>) -> Vec<Entry> {
    let end = |incident: &Incident| match incident.what {
        Happened::Healed { id } => Some((id, incident.time)),
        _ => None,
    };
    let ends: BTreeMap<_, _> = incidents.iter().filter_map(end).collect();
    let entry = |incident: &Incident| {
        let Happened::Partitioned { id, links } = &incident.what else { return None };
        let (clauses, nodes) = describe(&links.iter().copied().collect(), names);
        let until = ends.get(id).copied();
        let text = format!("a partition {} {}", clauses.join(", and "), lasting(incident.time, until));
        (!clauses.is_empty()).then(|| Entry { until, ..Entry::new(incident, Kind::Partition, nodes, text) })
    };
    incidents.iter().filter_map(entry).collect()
}

/// Clauses that cover all `links`, and the nodes on the smaller side of each.
fn describe(links: &BTreeSet<Link>, names: &Names<'_>) -> (Vec<String>, Vec<NodeId>) {
    let (mut two_way, mut one_way): (BTreeSet<Link>, BTreeSet<Link>) =
        links.iter().partition(|(from, to)| links.contains(&(*to, *from)));
    let mut clauses = Vec::new();
    let mut cut_off = BTreeSet::new();
    while let Some((side, others)) = take_block(&mut two_way) {
        two_way.retain(|(from, to)| !(others.contains(from) && side.contains(to)));
        clauses.push(format!("separates {} from {}", names.list(&side), names.list(&others)));
        cut_off.extend(if side.len() == others.len() { [side, others].concat() } else { side });
    }
    while let Some((senders, receivers)) = take_block(&mut one_way) {
        clauses.push(format!("stops messages from {} to {}", names.list(&senders), names.list(&receivers)));
        cut_off.extend(if senders.len() <= receivers.len() { senders } else { receivers });
    }
    (clauses, cut_off.into_iter().collect())
}

/// Removes the links of the nodes that have the same and the most receivers. Returns these nodes and their receivers.
fn take_block(links: &mut BTreeSet<Link>) -> Option<(Vec<NodeId>, Vec<NodeId>)> {
    let mut receivers = BTreeMap::<NodeId, Vec<NodeId>>::new();
    for (from, to) in links.iter() {
        receivers.entry(*from).or_default().push(*to);
    }
    let most = receivers.values().rev().max_by_key(|nodes| nodes.len())?.clone();
    let senders: Vec<NodeId> =
        receivers.into_iter().filter(|(_, nodes)| *nodes == most).map(|(from, _)| from).collect();
    links.retain(|(from, _)| !senders.contains(from));
    Some((senders, most))
}
