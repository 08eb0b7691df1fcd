//! Decides whether one order of a key's writes fits all sessions, and real time.
//!
//! This is a topological sort. Real time would need a quadratic number of edges, so it has none: a version can be next
//! unless a remaining one was visible before its write began.

use std::collections::{BTreeMap, BTreeSet};

use super::versions::{Step, Version};
use crate::checkers::evidence::Tally;
use crate::history::CallId;

/// A session has had `newer` directly after `older`.
pub(super) struct Edge {
    older: Version,
    newer: Version,
    calls: [CallId; 2],
}

/// The versions that are not sorted yet, each by the id of its write.
struct Remaining<'a> {
    nodes: BTreeMap<CallId, Node<'a>>,
    /// With the position from which each is visible.
    by_visibility: BTreeSet<(u64, CallId)>,
}

struct Node<'a> {
    version: Version,
    incoming: Vec<&'a Edge>,
    /// The number of `incoming` edges from remaining versions.
    blockers: usize,
    successors: Vec<CallId>,
}

impl Edge {
    /// Returns `None` if the steps say no more than real time does.
    pub(super) fn between(previous: &Step, step: &Step) -> Option<Self> {
        let (older, newer) = previous.version.zip(step.version)?;
        let is_news = older.write.id != newer.write.id && !older.visible.precedes(newer.write);
        is_news.then_some(Self { older, newer, calls: [previous.span.id, step.span.id] })
    }
}

/// Adds one contradiction to `disputed`, if there is any.
pub(super) fn find_cycle(edges: &[Edge], disputed: &mut Tally) {
    let mut remaining = Remaining::new(edges);
    remaining.remove_sortable();
    let calls = remaining.cycle();
    if let Some(&last) = calls.iter().max() {
        let predicate = format_args!("needs another order of the writes than the other calls do");
        disputed.add(last, calls, predicate);
    }
}

impl<'a> Remaining<'a> {
    /// A version without an edge is in no shortest cycle, because real time is transitive.
    fn new(edges: &'a [Edge]) -> Self {
        let mut nodes = BTreeMap::new();
        let new = |version| Node { version, incoming: Vec::new(), blockers: 0, successors: Vec::new() };
        for edge in edges {
            let (older, newer) = (edge.older.write.id, edge.newer.write.id);
            nodes.entry(older).or_insert_with(|| new(edge.older)).successors.push(newer);
            let node = nodes.entry(newer).or_insert_with(|| new(edge.newer));
            node.incoming.push(edge);
            node.blockers += 1;
        }
        let by_visibility = nodes.iter().map(|(id, node)| (node.version.visible.end, *id)).collect();
        Self { nodes, by_visibility }
    }

    fn remove_sortable(&mut self) {
        // Ids ascend with the invocations, so the first is the one that real time allows first.
        let mut unblocked: BTreeSet<CallId> =
            self.nodes.iter().filter(|(_, node)| node.blockers == 0).map(|(id, _)| *id).collect();
        while let Some(id) = unblocked.pop_first()
            && !self.first_visible().visible.precedes(self.nodes[&id].version.write)
        {
            let node = self.nodes.remove(&id).expect("an unblocked version must remain");
            self.by_visibility.remove(&(node.version.visible.end, id));
            for id in node.successors {
                let successor = self.nodes.get_mut(&id).expect("a blocked version must remain");
                successor.blockers -= 1;
                unblocked.extend((successor.blockers == 0).then_some(id));
            }
        }
    }

    fn first_visible(&self) -> Version {
        self.nodes[&self.by_visibility.first().expect("a version must remain").1].version
    }

    /// The calls of one cycle. Each remaining version has a predecessor, so a walk along those must repeat one.
    fn cycle(&self) -> Vec<CallId> {
        let Some(&(_, mut id)) = self.by_visibility.first() else { return Vec::new() };
        let (mut calls, mut starts) = (Vec::new(), BTreeMap::new());
        while !starts.contains_key(&id) {
            starts.insert(id, calls.len());
            calls.push(id);
            let (node, first) = (&self.nodes[&id], self.first_visible());
            if first.visible.precedes(node.version.write) {
                calls.push(first.visible.id);
                id = first.write.id;
            } else {
                let edge = node.incoming.iter().find(|edge| self.nodes.contains_key(&edge.older.write.id));
                let edge = edge.expect("an edge must block a version that real time allows");
                calls.extend(edge.calls);
                id = edge.older.write.id;
            }
        }
        calls.split_off(starts[&id])
    }
}
