//! Describes each event for people: its lane, its kind, a line of text, and its message.

use std::collections::{BTreeMap, BTreeSet};

use crate::kernel::NodeId;
use crate::kernel::fault_log::{FaultEvent, FaultFamily};
use crate::kernel::time::SimTime;
use crate::kernel::trace::{DiskOperation, OUTPUT, TaskId, TraceEvent, Traced};
use crate::report::Timeline;

/// An event as it is shown.
pub(super) struct Mark {
    /// The event's number in the run.
    pub(super) number: u64,
    pub(super) time: SimTime,
    pub(super) node: Option<NodeId>,
    pub(super) task: Option<TaskId>,
    pub(super) kind: Kind,
    pub(super) text: String,
    /// The number of the message that the event sends, delivers or drops.
    pub(super) message: Option<u64>,
}

/// The subject of an event. Lists for people use this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub(super) enum Kind {
    Check,
    Fault,
    Node,
    Network,
    Disk,
    Note,
    Output,
    Task,
    Timer,
}

impl Kind {
    pub(super) const ALL: [Self; 9] = [
        Self::Check,
        Self::Fault,
        Self::Node,
        Self::Network,
        Self::Disk,
        Self::Note,
        Self::Output,
        Self::Task,
        Self::Timer,
    ];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Check => "failed checks",
            Self::Fault => "faults",
            Self::Node => "nodes",
            Self::Network => "network",
            Self::Disk => "disk",
            Self::Note => "notes",
            Self::Output => "output",
            Self::Task => "tasks",
            Self::Timer => "timers and draws",
        }
    }
}

/// All events of a run, in order.
pub(super) fn marks(timeline: &Timeline) -> Vec<Mark> {
    let mut details = Details::of(timeline);
    timeline.events.iter().map(|event| mark(event, &mut details, timeline)).collect()
}

fn mark(event: &TraceEvent, details: &mut Details<'_>, timeline: &Timeline) -> Mark {
    let name =
        |node: &Option<NodeId>| node.map_or("an unused address", |node| timeline.node_name(Some(node)));
    let (kind, text, message) = match &event.what {
        Traced::NodeBooted { boot: 0 } => (Kind::Node, "boots".to_owned(), None),
        Traced::NodeBooted { boot } => (Kind::Node, format!("boots again (reboot {boot})"), None),
        Traced::NodeDown => (Kind::Node, "goes down".to_owned(), None),
        Traced::NodePaused => (Kind::Node, "pauses".to_owned(), None),
        Traced::NodeResumed => (Kind::Node, "resumes".to_owned(), None),
        Traced::TaskStarted { started } => (Kind::Task, format!("starts {started}"), None),
        Traced::TaskPolled => (Kind::Task, "polled".to_owned(), None),
        Traced::TaskEnded { panicked: true } => (Kind::Task, "panicked".to_owned(), None),
        Traced::TaskEnded { panicked: false } => (Kind::Task, "ended".to_owned(), None),
        Traced::TimerFired => (Kind::Timer, "timer fires".to_owned(), None),
        Traced::Drew { value } => (Kind::Timer, format!("draws {value:#018x}"), None),
        Traced::Connecting { connection, to } => {
            (Kind::Network, format!("connects to {} (connection {connection})", name(to)), None)
        }
        Traced::Connected { connection } => {
            (Kind::Network, format!("connection {connection} is established"), None)
        }
        Traced::Sent { message, connection, to, bytes, digest } => {
            let by =
                connection.map_or("datagram".to_owned(), |connection| format!("connection {connection}"));
            let text = format!(
                "sends {bytes} bytes to {} ({by}, message {message}, digest {digest:016x})",
                name(to)
            );
            (Kind::Network, text, Some(*message))
        }
        Traced::Delivered { message, digest } => {
            (Kind::Network, format!("message {message} arrives (digest {digest:016x})"), Some(*message))
        }
        Traced::Dropped { message } => (Kind::Network, format!("message {message} is lost"), Some(*message)),
        Traced::Closed { connection, reset } => {
            let how = if *reset { "reset" } else { "closed" };
            (Kind::Network, format!("connection {connection} {how}"), None)
        }
        Traced::Disk { operation, file, offset, bytes, digest: _, ok } => {
            let failed = if *ok { "" } else { ", failed" };
            let extent = match operation {
                DiskOperation::Read | DiskOperation::Write => format!(", {bytes} bytes at {offset}"),
                DiskOperation::Resize => format!(" to {offset} bytes"),
                _ => String::new(),
            };
            let subject = match timeline.disk_paths.binary_search_by_key(&event.number, |(number, _)| *number)
            {
                Ok(index) => format!("{} of {}", operation.name(), timeline.disk_paths[index].1),
                Err(_) => operation.describe(*file),
            };
            let text = format!("{subject}{extent}{failed}");
            (Kind::Disk, text, None)
        }
        Traced::Fault { family } => {
            // A wrong clock is one fault, however often a program reads it.
            let is_repeated = *family == FaultFamily::ClockDrift && !details.wrong_clocks.insert(event.node);
            (if is_repeated { Kind::Timer } else { Kind::Fault }, details.fault(family.name()), None)
        }
        Traced::CheckFailed { name } => (Kind::Check, details.failure(name), None),
        Traced::Note { name, value } if name == OUTPUT => (Kind::Output, format!("{name}: {value}"), None),
        Traced::Note { name, value } => (Kind::Note, format!("{name}: {value}"), None),
    };
    let TraceEvent { number, time, node, task, .. } = *event;
    Mark { number, time, node, task, kind, text, message }
}

/// Details of faults and failed checks, in the order of their events.
struct Details<'a> {
    faults: std::slice::Iter<'a, FaultEvent>,
    failures: BTreeMap<&'a str, Vec<&'a str>>,
    /// The nodes that have read a wrong clock so far.
    wrong_clocks: BTreeSet<Option<NodeId>>,
}

impl<'a> Details<'a> {
    fn of(timeline: &'a Timeline) -> Self {
        let mut failures = BTreeMap::<&str, Vec<&str>>::new();
        for failure in timeline.failures.iter().rev() {
            failures.entry(&failure.name).or_default().push(&failure.detail);
        }
        // The first events may be missing, but no faults are.
        let is_fault = |event: &&TraceEvent| matches!(event.what, Traced::Fault { .. });
        let missing = timeline.faults.len().saturating_sub(timeline.events.iter().filter(is_fault).count());
        Self { faults: timeline.faults[missing..].iter(), failures, wrong_clocks: BTreeSet::new() }
    }

    fn fault(&mut self, family: &str) -> String {
        let detail = self.faults.next().map_or("", |fault| fault.detail.as_str());
        if detail.is_empty() { family.to_owned() } else { format!("{family}: {detail}") }
    }

    fn failure(&mut self, name: &str) -> String {
        match self.failures.get_mut(name).and_then(Vec::pop) {
            None | Some("") => name.to_owned(),
            Some(detail) => format!("{name}: {detail}"),
        }
    }
}
