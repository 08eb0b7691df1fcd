//! Describes the way to a failure as text: the last steps of the members that failed, and the source lines where they
//! waited.

use std::fmt::Write as _;

use crate::kernel::NodeId;
use crate::kernel::time::SimTime;
use crate::kernel::trace::{Keep, TraceEvent, Traced};
use crate::report::Timeline;
use crate::report::mark::Kind;
use crate::report::words::excerpt;
use crate::run::request::Outcome;

/// The last steps before the first failure of `outcome`: messages, disk operations, notes, and the lines where members
/// waited. `again` repeats the run to record the lines. Returns an empty text if the run did not fail.
pub(super) fn last_steps(
    outcome: &Outcome,
    timeline: &Timeline,
    again: Option<&dyn Fn(Keep) -> Outcome>,
) -> String {
    let Some(end) = timeline.events.iter().position(is_failure) else { return String::new() };
    let (events, failure) = (&timeline.events[..end], &timeline.events[end]);
    let members = members(outcome, timeline, events, failure);
    if members.is_empty() {
        return String::new();
    }
    let mut steps = Vec::new();
    let marks = timeline.marks();
    for member in &members {
        let own = marks[..end].iter().rev().filter(|mark| mark.node == Some(*member));
        // Faults and output have their own sections of the report.
        let own =
            own.filter(|mark| matches!(mark.kind, Kind::Node | Kind::Network | Kind::Disk | Kind::Note));
        let mut own: Vec<_> = own.take(EVENTS_SEARCHED_MAX).collect();
        own.dedup_by(|one, other| one.text == other.text);
        let own = own.into_iter().take(EVENTS_MAX);
        steps.extend(own.map(|mark| Step::new(2 * mark.number + 1, mark.time, *member, mark.text.clone())));
    }
    if let Some(again) = again {
        steps.extend(waits(outcome, &members, events, again));
    }
    steps.sort_by_key(|step| step.order);
    let name = |node: &NodeId| excerpt(timeline.node_name(Some(*node)));
    let names: Vec<String> = members.iter().map(name).collect();
    let width = names.iter().map(String::len).max().unwrap_or(0);
    let mut text = format!("  last events on {}:\n", names.join(" and "));
    for Step { time, member, text: what, .. } in &steps {
        let _ = writeln!(text, "    {time}  {:width$}  {}", name(member), excerpt(what));
    }
    text
}

/// An action or an observation of a member.
struct Step {
    /// The position among all steps. Events have odd numbers, and waits have the even numbers between them.
    order: u64,
    time: SimTime,
    member: NodeId,
    text: String,
}

impl Step {
    const fn new(order: u64, time: SimTime, member: NodeId, text: String) -> Self {
        Self { order, time, member, text }
    }
}

fn is_failure(event: &TraceEvent) -> bool {
    matches!(event.what, Traced::CheckFailed { .. } | Traced::TaskEnded { panicked: true })
}

/// Selects the members to describe. It starts with the member that failed. If there is none, it takes the members that
/// the failure names, or else those that were active at that instant. Then it adds the members with which these
/// exchanged messages last.
fn members(
    outcome: &Outcome,
    timeline: &Timeline,
    events: &[TraceEvent],
    failure: &TraceEvent,
) -> Vec<NodeId> {
    let mut members: Vec<NodeId> = failure.node.into_iter().collect();
    if members.is_empty() {
        let text = outcome.failure().map_or_default(ToString::to_string);
        let is_part = |character: char| character.is_alphanumeric() || "-_.".contains(character);
        let words: Vec<&str> = text.lines().next().unwrap_or("").split(|part| !is_part(part)).collect();
        let nodes = (0..).map(NodeId).take(timeline.nodes.len());
        members.extend(nodes.filter(|node| words.contains(&timeline.node_name(Some(*node)))));
    }
    if members.is_empty() {
        let now = events.iter().rev().take_while(|event| event.time == failure.time);
        add(&mut members, now.filter_map(|event| event.node));
    }
    members.truncate(MEMBERS_MAX);
    let failed = members.clone();
    // Events are searched backwards, so a delivery is found before its message was sent.
    let mut came = Vec::new();
    let partner = |event: &TraceEvent| match event.what {
        Traced::Delivered { message, .. } if event.node.is_some_and(|node| failed.contains(&node)) => {
            came.push(message);
            None
        }
        Traced::Sent { message, .. } if came.contains(&message) => event.node,
        Traced::Sent { to, .. } if event.node.is_some_and(|node| failed.contains(&node)) => to,
        _ => None,
    };
    add(&mut members, events.iter().rev().take(EVENTS_SEARCHED_MAX).filter_map(partner));
    members
}

/// Adds nodes that are not in `members`, up to the limit.
fn add(members: &mut Vec<NodeId>, nodes: impl Iterator<Item = NodeId>) {
    for node in nodes {
        if members.len() == MEMBERS_MAX {
            break;
        }
        if !members.contains(&node) {
            members.push(node);
        }
    }
}

/// The source lines where each member waited last.
fn waits(
    outcome: &Outcome,
    members: &[NodeId],
    events: &[TraceEvent],
    again: &dyn Fn(Keep) -> Outcome,
) -> Vec<Step> {
    let is_poll = |event: &&TraceEvent| {
        event.what == Traced::TaskPolled && event.node.is_some_and(|node| members.contains(&node))
    };
    let Some(first) = events.iter().rev().filter(is_poll).take(POLLS_MAX).last() else { return Vec::new() };
    let report = again(Keep::Waits { nodes: members.to_vec(), from: first.number }).report;
    if report.hash != outcome.report.hash {
        // The repeated run differs: the seed does not decide everything. The failure reports that.
        return Vec::new();
    }
    // The first events may be missing.
    let end = events.last().map_or(0, |event| event.number + 1);
    let mut steps = Vec::new();
    for member in members {
        let own = report.waits.iter().rev().filter(|wait| wait.node == *member);
        let mut own: Vec<_> = own.filter(|wait| wait.number <= end).collect();
        own.dedup_by(|one, other| one.text == other.text);
        let own = own.into_iter().take(WAITS_MAX);
        steps.extend(own.map(|wait| Step::new(2 * wait.number, wait.time, *member, wait.text.clone())));
    }
    steps
}

const MEMBERS_MAX: usize = 3;
/// Maximum number of events and waits per member.
const EVENTS_MAX: usize = 4;
const WAITS_MAX: usize = 6;
/// Maximum number of polls of all members together.
const POLLS_MAX: usize = 40;
const EVENTS_SEARCHED_MAX: usize = 10_000;
