//! The state that the executables of a run share through their messages.

use std::collections::BTreeMap;
use std::fmt;
use std::rc::{Rc, Weak};
use std::time::Duration;

use samestep_provider_traits::simulator::{HistoryLine, MESSAGE_BYTES_MAX};
use samestep_provider_traits::workload::Shutdown;

use crate::failure::Failure;
use crate::kernel::NodeId;
use crate::random::choice::{ChoiceFamily, Choices, FIRST_SDK_SITE};
use crate::random::stream::combine;

#[derive(Debug, Default)]
pub(crate) struct Sdk {
    /// Signals that a process has sent `antithesis_setup`.
    pub(crate) setup: Shutdown,
    /// Whether the test has faults that wait for no setup.
    pub(crate) has_faults_from_start: bool,
    pub(crate) stop_faults: Option<Weak<dyn Fn(Duration)>>,
    pub(crate) kernel_count: u64,
    pub(crate) history: History,
    /// The levels that each guidance has reached, by the hash of its id.
    pub(crate) guidance: BTreeMap<u64, Vec<i64>>,
    /// By site.
    draws: BTreeMap<u32, Draws>,
}

/// The lines that processes have written to `$SAMESTEP_HISTORY`.
#[derive(Debug, Default)]
pub(crate) struct History {
    pub(crate) lines: Vec<HistoryLine>,
    /// The number of the event of each line.
    events: Vec<u64>,
    /// The names of the calls that explain a violation, by the numbers of their events.
    pub(crate) cited_calls: BTreeMap<u64, String>,
    bytes: usize,
    is_judged: bool,
    /// Whether the last check of the test has run.
    is_closed: bool,
    pub(crate) format: Option<HistoryFormat>,
}

/// Turns the lines into files for a failure's directory: the name of each part, if it has one, and its text.
#[derive(Clone)]
pub(crate) struct HistoryFormat(pub(crate) Rc<FormatFn>);

type FormatFn = dyn Fn(&[HistoryLine]) -> Vec<(Option<String>, String)>;

impl fmt::Debug for HistoryFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("HistoryFormat")
    }
}

#[derive(Debug, Default)]
struct Draws {
    count: u64,
    decision: u64,
}

impl Sdk {
    /// Returns a number of the seed, varied by a decision. So the numbers of a shrunk run are still uniform, and
    /// rejection sampling ends.
    pub(crate) fn draw_random(&mut self, choices: &mut Choices, node: Option<NodeId>) -> u64 {
        let site = FIRST_SDK_SITE + node.map_or(0, |node| node.0 + 1);
        let draws = self.draws.entry(site).or_default();
        if draws.count < BLOCK_DRAWS || draws.count.is_multiple_of(BLOCK_DRAWS) {
            draws.decision = choices.pick_across_sections(ChoiceFamily::Test, site, VARIANTS);
        }
        draws.count += 1;
        combine(choices.seeded(ChoiceFamily::Test, site, 0..u64::MAX), draws.decision)
    }
}

impl History {
    pub(crate) fn push(&mut self, line: HistoryLine, event: u64) -> Option<Failure> {
        self.bytes += line.text.len();
        if line.text.len() > MESSAGE_BYTES_MAX || self.bytes > HISTORY_BYTES_MAX {
            let message = format!(
                "the history exceeds {MESSAGE_BYTES_MAX} bytes in a line, or {HISTORY_BYTES_MAX} in total: record less"
            );
            return Some(Failure::Check { name: "the history is within its limits".to_owned(), message });
        }
        self.lines.push(line);
        self.events.push(event);
        self.is_closed.then(|| self.close()).flatten()
    }

    /// Marks lines for the timeline. Each has its index, and the name of its call.
    pub(crate) fn cite<'a>(&mut self, lines: impl Iterator<Item = &'a (usize, String)>) {
        self.cited_calls.extend(lines.map(|(index, call)| (self.events[*index], call.clone())));
    }

    pub(crate) fn judge(&mut self) -> Vec<HistoryLine> {
        self.is_judged = true;
        self.lines.clone()
    }

    /// Returns a failure if there are lines, and no checker.
    pub(crate) fn close(&mut self) -> Option<Failure> {
        self.is_closed = true;
        (!self.is_judged && !self.lines.is_empty()).then(|| Failure::Check {
            name: "the history has a checker".to_owned(),
            message: "a process wrote to $SAMESTEP_HISTORY, but no checker judges it: name one in \
                 `x-samestep.checker` of a Compose file, or in Rust with `samestep_workloads::Checker`"
                .to_owned(),
        })
    }
}

/// The kind of call that a line of a history confirms, if any.
pub(crate) fn confirmed_kind(line: &[u8]) -> Option<String> {
    let event: serde_json::Value = serde_json::from_slice(line).ok()?;
    let name = event["f"].as_str().filter(|_| event["type"] == "ok" && event["process"] != "nemesis")?;
    Some(event["part"].as_str().map_or_else(|| name.to_owned(), |part| format!("{part}/{name}")))
}

/// Each draw of a node's first block is a decision. Each later block is one, which keeps replay lines short.
const BLOCK_DRAWS: u64 = 64;
const VARIANTS: u64 = 256;
const HISTORY_BYTES_MAX: usize = 256 << 20;
