//! Records where in a program some nodes waited, for explanations of a run.

use crate::kernel::time::SimTime;
use crate::kernel::{NodeId, call_site};

/// A wait of a task, and its call site.
#[derive(Clone, Debug)]
pub(crate) struct WaitSite {
    /// The number of earlier events.
    pub(crate) number: u64,
    pub(crate) time: SimTime,
    pub(crate) node: NodeId,
    /// The reason, the line of the innermost await, and the lines of the awaits around it.
    pub(crate) text: String,
}

/// Notes the waits of `nodes` from event `from` on. Each note takes milliseconds, so there should be few.
#[derive(Debug)]
pub(crate) struct WaitSites {
    pub(crate) nodes: Vec<NodeId>,
    /// The nodes that run a program, which describes its own waits.
    pub(crate) programs: Vec<NodeId>,
    pub(crate) from: u64,
    pub(crate) sites: Vec<WaitSite>,
}

impl WaitSites {
    /// Notes that a task of `node` waits after `number` events.
    pub(super) fn note(
        &mut self,
        number: u64,
        time: SimTime,
        node: Option<NodeId>,
        text: impl FnOnce() -> String,
    ) {
        if self.notes(number, node).is_some_and(|node| !self.programs.contains(&node)) {
            self.add(number, time, node, format!("waits for {} at {}", text(), call_site::of_task()));
        }
    }

    /// Returns the node if its waits after `number` events are noted.
    pub(super) fn notes(&self, number: u64, node: Option<NodeId>) -> Option<NodeId> {
        let is_noted = number >= self.from && self.sites.len() < SITES_MAX;
        node.filter(|node| is_noted && self.nodes.contains(node))
    }

    /// Adds the description of a wait.
    pub(super) fn add(&mut self, number: u64, time: SimTime, node: Option<NodeId>, text: String) {
        if let Some(node) = self.notes(number, node) {
            self.sites.push(WaitSite { number, time, node, text });
        }
    }
}

const SITES_MAX: usize = 256;
