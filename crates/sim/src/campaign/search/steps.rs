//! Plans a crash after each rare sequence of disk calls in the run without faults, such as those of a compaction.

use std::collections::BTreeSet;

use super::outlines::{Length, Lengths};
use crate::kernel::NodeId;
use crate::kernel::coverage::{Seen, Step};
use crate::kernel::trace::DiskOperation::{Open, Other, Remove, Rename, Resize, Sync, SyncDir, Write};
use crate::kernel::triggers::DiskCalls;
use crate::run::outline::quiet_time;
use crate::scenario::faults::plan::Parts;

pub(super) struct PlannedStep {
    pub(super) node: NodeId,
    pub(super) calls: DiskCalls,
    /// The shortest length that has the step while faults act.
    pub(super) lengths: &'static [Length],
}

/// Each cluster has each sequence once. The calls that publish or destroy data come first, and then the rarest.
pub(super) fn plan(parts: &Parts, seen: &Seen, lengths: &Lengths) -> Vec<PlannedStep> {
    let mut ranked = Vec::new();
    for cluster in &parts.clusters {
        let steps = || seen.steps.iter().flatten().filter(|((node, _), _)| cluster.contains(node));
        let total = steps().map(|(_, step)| step.count).sum::<u64>() / cluster.len() as u64;
        let mut planned = BTreeSet::new();
        for (&(node, calls), step) in steps() {
            let is_plain = calls.has_only(&[Write, Sync, Other]);
            if (!is_plain || step.count * RARE_ONE_IN <= total) && planned.insert(calls) {
                let rank = (
                    is_plain,
                    !calls.ends_with(&[SyncDir, Rename, Remove, Resize]),
                    !calls.ends_with(&[Sync, Open]),
                    step.count,
                );
                ranked.push((rank, PlannedStep { node, calls, lengths: lengths_for(step, lengths) }));
            }
        }
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, step)| step).collect()
}

fn lengths_for(step: &Step, lengths: &Lengths) -> &'static [Length] {
    // A step in the last second can come too late in another run.
    let fits = |length| {
        lengths
            .get(length)
            .is_some_and(|it| step.seconds.range(quiet_time(it).as_secs()..it.as_secs() - 1).next().is_some())
    };
    if fits(Length::Brief) {
        &[Length::Brief]
    } else if fits(Length::Middle) {
        &[Length::Middle]
    } else {
        &[Length::Full]
    }
}

/// Writes and syncs alone are the main loop of a store, unless at most one call in this many has their order.
const RARE_ONE_IN: u64 = 32;
