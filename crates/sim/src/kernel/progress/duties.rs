//! The successes of each kind of call, in a run that judges availability. Such a kind is a *duty*.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Times count from the start of the run.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Duty {
    pub(crate) count: u64,
    pub(crate) last: Duration,
    /// The longest time between two successes, since the fault began.
    pub(crate) gap: Duration,
}

#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent of each other")]
pub(crate) struct Duties {
    pub(crate) all: BTreeMap<String, Duty>,
    /// Whether the run has a lasting fault, now or later.
    pub(crate) is_wanted: bool,
    /// Whether a new name becomes a duty. That ends when the fault begins.
    pub(crate) is_learning: bool,
    /// The start of the lasting fault, while it acts.
    pub(crate) since: Option<Duration>,
    /// The time of the faults in an ordinary run, if this run is longer.
    pub(crate) usual_time: Option<Duration>,
    /// The bytes per second between servers, if this run will limit them.
    pub(crate) bandwidth: Option<u64>,
    /// See [`Request::until_refuted`](crate::run::request::Request::until_refuted).
    pub(crate) until_refuted: bool,
    /// Whether that has happened, so that the run ends after this instant.
    pub(crate) is_refuted: bool,
    pub(crate) judgement: Judgement,
}

/// The findings of one run that do not fail it.
#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize)]
pub(crate) struct Judgement {
    /// The longest time without a success, for each kind of call that went on.
    pub(crate) gaps: BTreeMap<String, Duration>,
    /// Says which calls stopped, and under which condition.
    pub(crate) outages: BTreeSet<String>,
    /// Describes an outage that a longer run should confirm. Equal outages have equal texts.
    pub(crate) suspicion: Option<String>,
    /// Whether the clients worked for long enough.
    pub(crate) is_complete: bool,
}

impl Duties {
    pub(crate) fn is_watching(&self) -> bool {
        self.is_learning || !self.all.is_empty()
    }

    pub(crate) fn add_success(&mut self, name: &str, now: Duration) {
        if self.is_learning && self.all.len() < DUTIES_MAX && !self.all.contains_key(name) {
            self.all.insert(name.to_owned(), Duty::default());
        }
        if let Some(duty) = self.all.get_mut(name) {
            let gap = self.since.map_or(Duration::ZERO, |since| now - duty.last.max(since));
            *duty = Duty { count: duty.count + 1, last: now, gap: duty.gap.max(gap) };
        }
    }

    /// Keeps the duties that have worked steadily in the `time` before `now`.
    pub(crate) fn stop_learning(&mut self, now: Duration, time: Duration) {
        self.is_learning = false;
        self.all.retain(|_, duty| duty.count > 1 && now - duty.last <= time / 2);
    }

    /// Gives up the judgement, because the fault has ended early.
    pub(crate) fn forget(&mut self) {
        self.all.clear();
        self.is_learning = false;
        self.since = None;
    }
}

/// Maximum number of duties of a run. Further kinds of calls are not judged.
const DUTIES_MAX: usize = 256;
