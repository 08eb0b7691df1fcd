//! Describes the random decisions of a run that are not faults, but can be the cause of its failure.

use std::collections::BTreeMap;

use crate::assertions::buggify_listing;
use crate::clock::jiffy::Jiffy;
use crate::kernel::NodeId;
use crate::providers::node_of_decision;
use crate::random::choice::{ChoiceFamily, FIRST_SDK_SITE, Tape};
use crate::random::freedom::Freedom;
use crate::report::Wording;
use crate::report::words::{counted, list, node_name};
use crate::run::request::Outcome;

/// One sentence for each kind of decision that did not have its default outcome. The outcome must have its tape.
pub(super) fn decisions(outcome: &Outcome) -> Vec<String> {
    let tape = &outcome.report.tape;
    let wording = Wording::of(outcome.parts.kind);
    let mut sentences = picks(tape, wording);
    for site in buggify_listing(&outcome.checks).iter().filter(|site| site.fired > 0) {
        sentences.push(format!("buggify {} fires in {} of {} calls", site.site, site.fired, site.calls));
    }
    for (name, value) in &outcome.checks.settings {
        sentences.extend(value.map(|value| format!("the setting {name:?} is {value}")));
    }
    for freedom in Freedom::ALL {
        if tape.keys().any(|key| key.family == ChoiceFamily::Setup && key.place == freedom.site()) {
            sentences.push(freedom.text().to_owned());
        }
    }
    sentences.extend(Jiffy::length_on(tape).map(|length| {
        format!(
            "file timestamps advance only every {length:?}, as on Linux, so two changes can get the same one"
        )
    }));
    let mut schedules = BTreeMap::<Option<NodeId>, usize>::new();
    for key in tape.keys().filter(|key| key.family == ChoiceFamily::Schedule) {
        *schedules.entry(node_of_decision(key.place)).or_default() += 1;
    }
    if let Some((count, subject)) = schedules.remove(&None).zip(wording.task_order) {
        sentences.push(format!("{subject} {}", counted(count, "decision", "decisions")));
    }
    if !schedules.is_empty() {
        let nodes = list(schedules.keys().map(|node| node_name(&outcome.nodes, *node).to_owned()).collect());
        let count = counted(schedules.values().sum(), "decision", "decisions");
        sentences.push(format!("threads on {nodes} are preempted, reordered or slowed by {count}"));
    }
    let latencies = tape.keys().filter(|key| key.family == ChoiceFamily::Latency).count();
    if latencies > 0 {
        let subject = counted(latencies, "message or call takes", "messages or calls take");
        sentences.push(format!("{subject} longer than the minimum"));
    }
    sentences
}

/// The draws of the test's own code, one sentence per site.
fn picks(tape: &Tape, wording: &Wording) -> Vec<String> {
    let mut sites = BTreeMap::<u32, Vec<(u64, u64)>>::new();
    for (key, value) in tape.iter().filter(|(key, _)| key.family == ChoiceFamily::Test) {
        sites.entry(key.place.min(FIRST_SDK_SITE)).or_default().push((u64::from(key.number) + 1, *value));
    }
    let sentence = |(site, draws): (u32, Vec<(u64, u64)>)| {
        let values = || list(draws.iter().map(|(call, value)| format!("{value} in call {call}")).collect());
        match site {
            0 => format!("{}: {}", wording.picks, values()),
            1 => format!("`FaultContext::pick` returns {}", values()),
            FIRST_SDK_SITE => format!(
                "the random numbers of SDKs are changed by {}",
                counted(draws.len(), "decision", "decisions")
            ),
            _ => format!(
                "`Test::some_of` leaves out item {}",
                list(draws.iter().map(|(item, _)| item.to_string()).collect())
            ),
        }
    };
    sites.into_iter().map(sentence).collect()
}
