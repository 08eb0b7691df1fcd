//! Describes how nodes went down, and which data they lost.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::Path;

use super::families::Fault;
use super::{Entry, Kind, sentence};
use crate::kernel::NodeId;
use crate::kernel::fault_log::incident::{Happened, Incident, Undone};
use crate::kernel::fault_log::{FaultEvent, FaultFamily, FaultLog};
use crate::report::words::{Names, counted, list};

/// One node that goes down.
struct Outage<'a> {
    start: &'a Incident,
    node: NodeId,
    manner: Manner,
    calls: Vec<String>,
    /// One sentence for each of `calls` that lacks its full effect.
    lost_calls: Vec<String>,
    /// The ranges that the crash changed, by file and by the kind of change.
    ranges: BTreeMap<(&'a str, FaultFamily), Vec<Range<u64>>>,
    undone: BTreeMap<Undone, Vec<String>>,
    /// The offsets of torn pages, by file.
    torn: BTreeMap<&'a Path, Vec<u64>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Manner {
    Exit,
    Shutdown,
    Kill,
    PowerCut,
    Wipe,
}

/// One entry for each instant at which nodes went down, and the faults that these entries do not cover.
pub(super) fn entries<'a>(log: &'a FaultLog, names: &Names<'_>) -> (Vec<Entry>, Vec<Fault<'a>>) {
    let mut outages: Vec<Outage<'a>> = Vec::new();
    let mut others = Vec::new();
    for incident in log.incidents_until_failure() {
        if let (Happened::Down, Some(node)) = (&incident.what, incident.node) {
            outages.push(Outage::new(incident, node));
            continue;
        }
        let is_current = |outage: &&mut Outage<'_>| {
            outage.start.time == incident.time && Some(outage.node) == incident.node
        };
        match (&incident.what, outages.last_mut().filter(is_current)) {
            (Happened::Fault(index), outage) => {
                let fault = &log.events()[*index];
                if !outage.is_some_and(|outage| outage.take_fault(fault)) {
                    others.push((incident, fault));
                }
            }
            (Happened::CallInterrupted(call), Some(outage)) => outage.calls.push(call.clone()),
            (Happened::CallLost { is_partial }, Some(outage)) => {
                let part = if *is_partial { "the end of " } else { "" };
                let call = outage
                    .calls
                    .last()
                    .map(|call| format!("the crash loses {part}{call}, which was in flight"));
                outage.lost_calls.extend(call);
            }
            (Happened::CacheKept, Some(outage)) if outage.manner == Manner::PowerCut => {
                outage.manner = Manner::Kill;
            }
            (Happened::Undone(path, state), Some(outage)) if has_name(&path.to_string_lossy()) => {
                outage.undone.entry(*state).or_default().push(path.display().to_string());
            }
            (Happened::TornPage(path, offset), Some(outage)) if has_name(&path.to_string_lossy()) => {
                outage.torn.entry(path).or_default().push(*offset);
            }
            _ => {}
        }
    }
    let are_together = |one: &Outage<'_>, next: &Outage<'_>| {
        one.start.time == next.start.time && one.node != next.node && one.kind() == next.kind()
    };
    (outages.chunk_by(are_together).map(|group| entry(group, names)).collect(), others)
}

fn entry(group: &[Outage<'_>], names: &Names<'_>) -> Entry {
    let first = &group[0];
    let nodes: Vec<NodeId> = group.iter().map(|outage| outage.node).collect();
    let is_uniform = group.iter().all(|outage| outage.manner == first.manner);
    let text = match group {
        [only] => only.text(names),
        _ if is_uniform => first.manner.text(names, &nodes, ""),
        _ => format!("{} crash together", names.list(&nodes)),
    };
    let mut details = Vec::new();
    for outage in group {
        if group.len() == 1 {
            details.extend(outage.losses());
            continue;
        }
        if !is_uniform || !outage.calls.is_empty() {
            details.push(outage.text(names));
        }
        details.extend(outage.losses().iter().map(|loss| format!("on {}, {loss}", names.of(outage.node))));
    }
    let has_loss = group.iter().any(Outage::has_loss);
    if !has_loss && group.iter().any(|outage| outage.manner == Manner::PowerCut) {
        details.push("all writes to files survive; only data in memory is lost".to_owned());
    }
    let is_severe = has_loss || (group.len() > 1 && first.kind() == Kind::Crash);
    // A run that stops at the last node's event includes all of them.
    let last = &group[group.len() - 1];
    let changed_files = group.iter().flat_map(|outage| outage.changed_files(names)).collect();
    Entry { details, changed_files, is_severe, ..Entry::new(last.start, first.kind(), nodes, text) }
}

impl Manner {
    fn text(self, names: &Names<'_>, nodes: &[NodeId], during: &str) -> String {
        let who = names.list(nodes);
        match (self, nodes.len()) {
            (Self::Exit, 1) => format!("the process of {who} ends"),
            (Self::Exit, _) => format!("the processes of {who} end"),
            (Self::Shutdown, _) => sentence(names, nodes, ["is shut down", "are shut down"]),
            (Self::Kill, 1) => {
                format!("only the process of {who} is killed{during}; the crash keeps its unsynced data")
            }
            (Self::Kill, _) => {
                format!("only the processes of {who} are killed; the crash keeps their unsynced data")
            }
            (Self::PowerCut, _) => sentence(names, nodes, ["loses power", "lose power"]) + during,
            (Self::Wipe, _) => {
                sentence(names, nodes, ["crashes, and its disk is wiped", "crash, and their disks are wiped"])
            }
        }
    }
}

impl<'a> Outage<'a> {
    const fn new(start: &'a Incident, node: NodeId) -> Self {
        Self {
            start,
            node,
            manner: Manner::Exit,
            calls: Vec::new(),
            lost_calls: Vec::new(),
            ranges: BTreeMap::new(),
            undone: BTreeMap::new(),
            torn: BTreeMap::new(),
        }
    }

    /// Returns whether the fault is a part of this outage.
    fn take_fault(&mut self, fault: &'a FaultEvent) -> bool {
        match fault.family {
            FaultFamily::GracefulReboot => self.manner = Manner::Shutdown,
            FaultFamily::Crash => self.manner = Manner::PowerCut,
            FaultFamily::CrashAndWipe => self.manner = Manner::Wipe,
            // An incident follows with the details.
            FaultFamily::LostName => {}
            FaultFamily::TornWrite | FaultFamily::CrashGarbage | FaultFamily::LatentError => {
                let Some((path, range)) = fault.file_range() else { return false };
                if has_name(path) {
                    self.ranges.entry((path, fault.family)).or_default().push(range);
                }
            }
            _ => return false,
        }
        true
    }

    const fn kind(&self) -> Kind {
        match self.manner {
            Manner::Exit => Kind::Exit,
            Manner::Shutdown => Kind::Shutdown,
            Manner::Kill | Manner::PowerCut | Manner::Wipe => Kind::Crash,
        }
    }

    fn has_loss(&self) -> bool {
        let has_lost_change =
            !self.ranges.is_empty() || !self.undone.is_empty() || !self.lost_calls.is_empty();
        self.manner == Manner::Wipe || has_lost_change
    }

    fn text(&self, names: &Names<'_>) -> String {
        let mut calls = self.calls.clone();
        calls.dedup();
        let during = if calls.is_empty() { String::new() } else { format!(" during {}", list(calls)) };
        self.manner.text(names, &[self.node], &during)
    }

    fn changed_files(&self, names: &Names<'_>) -> Vec<String> {
        let mut paths: BTreeSet<String> = self.undone.values().flatten().cloned().collect();
        paths.extend(self.ranges.keys().map(|(path, _)| (*path).to_owned()));
        paths.extend(self.torn.keys().map(|path| path.display().to_string()));
        paths.iter().map(|path| format!("{}: {path}", names.of(self.node))).collect()
    }

    /// One sentence for each lost call, each kind of undone change, and one for each file with changed bytes.
    fn losses(&self) -> Vec<String> {
        let undone = self.undone.iter().map(|(state, paths)| {
            let paths = list(paths.clone());
            match state {
                Undone::Missing => format!("the crash loses the unsynced directory entry of {paths}"),
                Undone::OldEntry => {
                    format!("the crash undoes the unsynced removal or replacement of {paths}")
                }
                Undone::OldMode => format!("the crash restores the old mode of {paths}"),
            }
        });
        let changed = self.ranges.iter().map(|((path, family), ranges)| bytes_text(path, *family, ranges));
        let torn = self.torn.iter().map(|(path, offsets)| {
            let pages = counted(offsets.len(), "page", "pages");
            format!(
                "the crash tears {pages} of {} between sectors, from offset {}",
                path.display(),
                offsets[0]
            )
        });
        self.lost_calls.iter().cloned().chain(undone).chain(changed).chain(torn).collect()
    }
}

/// The disk calls an unlinked file by its number, such as `#27`. No program can read it after the crash.
fn has_name(path: &str) -> bool {
    path.strip_prefix('#').is_none_or(|number| number.parse::<u32>().is_err())
}

fn bytes_text(path: &str, family: FaultFamily, ranges: &[Range<u64>]) -> String {
    let ranges = merged(ranges);
    let bytes: u64 = ranges.iter().map(|range| range.end - range.start).sum();
    let offset = ranges[0].start;
    let place = format!("in {} from offset {offset}", counted(ranges.len(), "range", "ranges"));
    match family {
        FaultFamily::CrashGarbage => format!("the crash fills {bytes} bytes of {path} with garbage, {place}"),
        FaultFamily::LatentError => format!("the crash makes {bytes} bytes of {path} unreadable, {place}"),
        // The ranges are whole sectors, of which the program may have written only a part.
        _ if bytes == 1 => format!("the crash loses 1 unsynced byte of {path}, at offset {offset}"),
        _ => format!("the crash loses up to {bytes} unsynced bytes of {path}, {place}"),
    }
}

/// The same bytes as sorted ranges that neither overlap nor touch.
fn merged(ranges: &[Range<u64>]) -> Vec<Range<u64>> {
    let mut sorted = ranges.to_vec();
    sorted.sort_by_key(|range| range.start);
    let mut merged: Vec<Range<u64>> = Vec::new();
    for range in sorted {
        match merged.last_mut() {
            Some(last) if range.start <= last.end => last.end = last.end.max(range.end),
            _ => merged.push(range),
        }
    }
    merged
}
