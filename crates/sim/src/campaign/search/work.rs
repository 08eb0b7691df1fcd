//! The work that the runs of a search did. If faults leave the system no time to work, a pass proves little.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use crate::campaign::policy::TestPolicy;
use crate::failure::escaped;
use crate::failure::note::Note;
use crate::failure::note::NoteKind::{Detail, NotTried, Warning};
use crate::kernel::progress::{MARKS_MAX, Work};
use crate::report::{Wording, counted};
use crate::run::request::Outcome;
use crate::scenario::faults::chaos::ChaosKind;
use crate::scenario::kind::TestKind;

/// The work of all full runs that lasted until their faults were healed.
#[derive(Debug, Default)]
pub(crate) struct WorkSummary {
    runs: u64,
    /// For each measure, the number of runs with each value. Runs with the value 0 are left out.
    histograms: BTreeMap<Measure, BTreeMap<u64, u64>>,
    /// The work of a run without faults, if the test has faults.
    pub(super) baseline: Option<Work>,
    /// The extent of the search for races inside executables.
    pub(super) code_sites: Option<Note>,
    chaos: Option<(ChaosKind, Duration)>,
    /// Whether the test has a swarm, a plan of faults or an enabled fault, and whether any run had a fault.
    wants_faults: bool,
    has_fault: bool,
    servers_max: u32,
    /// The first name that a client looked up in vain.
    unknown_name: Option<String>,
    kind: TestKind,
    /// The same for the short runs, if the search has some.
    pub(super) short: Option<Box<Self>>,
    /// Number of runs by the time of their workload. `None` is that of a full run.
    lengths: BTreeMap<Option<Duration>, usize>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Measure {
    Marks(String),
    Answers,
    Syncs,
    Connects,
    /// 1 if clients have connected, and none has waited for an answer.
    OneWay,
    PercentUp,
    Millis,
}

impl WorkSummary {
    pub(super) fn with_baseline(work: Work) -> Self {
        Self { baseline: Some(work), ..Self::default() }
    }

    pub(super) fn add(&mut self, outcome: &Outcome) {
        *self.lengths.entry(outcome.length).or_default() += 1;
        match &mut self.short {
            Some(short) if outcome.length.is_some() => {
                short.add_work(outcome);
                self.has_fault |= short.has_fault;
            }
            _ => self.add_work(outcome),
        }
    }

    fn add_work(&mut self, outcome: &Outcome) {
        let Some(work) = &outcome.report.work else { return };
        self.runs += 1;
        self.chaos = outcome.chaos;
        self.kind = outcome.parts.kind;
        self.wants_faults |= outcome.has_plans
            || !outcome.families_on.is_empty()
            || self.chaos.is_some_and(|(kind, _)| kind != ChaosKind::Given);
        self.has_fault |= outcome.report.has_signals || outcome.report.faults.cause_count() > 0;
        self.servers_max = self.servers_max.max(work.servers);
        self.unknown_name = self.unknown_name.take().or_else(|| work.unknown_name.clone());
        for (measure, value) in measures(work) {
            let is_known = !matches!(measure, Measure::Marks(_)) || self.histograms.contains_key(&measure);
            if value > 0 && (is_known || self.marks().count() < MARKS_MAX) {
                *self.histograms.entry(measure).or_default().entry(rounded(value)).or_default() += 1;
            }
        }
    }

    /// Whether these runs have faults and work, so that a run without faults is worth its cost.
    pub(super) fn needs_baseline(&self) -> bool {
        self.chaos.is_some() && (self.servers_max > 0 || self.marks().next().is_some())
    }

    /// The work of the median run. `None` if there is nothing to count.
    pub(crate) fn note(&self) -> Option<Note> {
        let mut parts: Vec<String> = self.shown().iter().map(|measure| self.compared(measure)).collect();
        if self.chaos.is_some() && self.servers_max > 0 {
            parts.push(format!("servers up {} % of the time", self.median(&Measure::PercentUp)));
        }
        if parts.is_empty() {
            return None;
        }
        let mut text = format!("work of the median {}run", if self.short.is_some() { "full " } else { "" });
        if let Some((_, duration)) = self.chaos {
            let time = Duration::from_millis(self.median(&Measure::Millis));
            let _ = write!(text, ", in {:.1} s of {duration:?} with faults", time.as_secs_f64());
        }
        Some(Detail.note(format!("{text}: {}", parts.join(", "))))
    }

    /// The numbers of short and full runs. `None` if all are full.
    pub(crate) fn lengths(&self) -> Option<Note> {
        let short =
            self.lengths.iter().filter_map(|(length, count)| Some(format!("{count} of {:?}", (*length)?)));
        let short = short.collect::<Vec<_>>().join(" and ");
        let full = counted(self.lengths.get(&None).copied().unwrap_or(0), "full run", "full runs");
        (!short.is_empty()).then(|| Detail.note(format!("lengths: {full}, and short runs: {short}")))
    }

    /// Says why the runs did too little work, if they did. The full runs can be few, so the short ones must agree.
    pub(crate) fn starvation(&self) -> Option<String> {
        if self.runs == 0
            || self.short.as_ref().is_some_and(|short| short.runs > 0 && short.starvation().is_none())
        {
            return None;
        }
        let is_low =
            |measure: &Measure| self.median(measure).saturating_mul(STARVED_ONE_IN) < self.possible(measure);
        let percent_up = self.median(&Measure::PercentUp);
        let has_marks = self.shown().iter().any(|measure| matches!(measure, Measure::Marks(_)));
        let symptom = if let Some(measure) = self.shown().into_iter().find(is_low) {
            format!("the median run had only {}", self.compared(&measure))
        } else if has_marks {
            return None;
        } else if percent_up * 4 < self.possible(&Measure::PercentUp) {
            format!("in the median run, servers were up for only {percent_up} % of the time")
        } else if self.servers_max > 0
            && self.median(&Measure::Connects) > 0
            && self.median(&Measure::Answers) == 0
            && self.median(&Measure::OneWay) == 0
        {
            let next_step = match &self.unknown_name {
                Some(name) => format!("No {} is called {name:?}", Wording::of(self.kind).member),
                None => Wording::of(self.kind).check_ports.to_owned(),
            };
            return Some(format!(
                "the search is starved: clients tried to connect, but in the median run no server answered. {next_step}"
            ));
        } else if self.kind == TestKind::Rust
            && self.has_fault
            && self.servers_max > 0
            && self.is_over_at_once()
        {
            return Some(
                "the search is starved: the clients of the median run ended at once, without any request"
                    .to_owned(),
            );
        } else {
            return None;
        };
        let next_step = Wording::of(self.kind).let_system_work;
        Some(format!("the search is starved: {symptom}. To let the system work, {next_step}"))
    }

    /// Some faults act from the first instant, so they hit even such a run. The supervisor of a Compose file has its own rule.
    fn is_over_at_once(&self) -> bool {
        let has_time = self.chaos.is_some_and(|(_, duration)| !duration.is_zero());
        has_time
            && [Measure::Millis, Measure::Connects].iter().all(|it| self.median(it) == 0)
            && self.shown().is_empty()
    }

    /// Whether the test asks for faults, and none has acted.
    pub(crate) fn lacks_faults(&self) -> bool {
        let is_asked = self.servers_max > 0 || !TestPolicy::of(self.kind).has_default_faults;
        self.wants_faults && is_asked && !self.has_fault
    }

    /// The faults that the servers did not meet.
    pub(crate) fn untried(&self) -> Vec<Note> {
        let mut notes = Vec::from_iter(self.code_sites.clone());
        let setting = Wording::of(self.kind).set_duration;
        if let Some((_, duration)) = self.chaos.filter(|_| self.wants_faults && !self.has_fault) {
            notes.push(Warning.note(format!(
                "no fault took effect in any run. Faults and plans of faults end with the clients, or after \
                 {duration:?}, which {setting} sets"
            )));
        }
        if self.chaos.is_none() && self.servers_max > 0 && !self.wants_faults && !self.has_fault {
            notes.push(NotTried.note("crashes and other faults; `Test::chaos` adds them"));
        }
        let Some((kind @ (ChaosKind::Swarm | ChaosKind::Datacenter), duration)) = self.chaos else {
            return notes;
        };
        if kind == ChaosKind::Swarm && self.servers_max > 1 {
            notes.push(NotTried.note(format!(
                "power cuts of a majority or of all servers, rolling restarts, and long partitions, pauses \
                 and outages; {} adds them",
                Wording::of(self.kind).use_datacenter
            )));
        }
        let time = Duration::from_millis(self.median(&Measure::Millis));
        if self.servers_max > 0 && time < duration / 2 {
            notes.push(Detail.note(format!(
                "the clients of the median run ended after {time:?}, before most faults were due: let them work for all \
                 {duration:?} of chaos, or shorten that with {setting}"
            )));
        }
        notes
    }

    /// The marks of the test. If it has none, the answers and syncs. Leaves out measures that are 0 both in the
    /// median run and without faults.
    fn shown(&self) -> Vec<Measure> {
        let of_baseline = self.baseline.iter().flat_map(measures).filter(|(_, value)| *value > 0);
        let mut all: Vec<Measure> = of_baseline.map(|(measure, _)| measure).collect();
        all.extend(self.histograms.keys().filter(|measure| self.median(measure) > 0).cloned());
        all.sort();
        all.dedup();
        let has_marks = matches!(all.first(), Some(Measure::Marks(_)));
        all.retain(|measure| match measure {
            Measure::Marks(_) => true,
            Measure::Answers | Measure::Syncs => !has_marks,
            Measure::Connects | Measure::OneWay | Measure::PercentUp | Measure::Millis => false,
        });
        all
    }

    fn compared(&self, measure: &Measure) -> String {
        let median = self.median(measure);
        let plural = if median == 1 { "" } else { "s" };
        let name = match measure {
            Measure::Marks(name) => escaped(name),
            Measure::Answers => format!("answered request{plural}"),
            _ => format!("sync{plural}"),
        };
        match self.baseline {
            Some(_) => format!("{median} {name} ({} without faults)", self.possible(measure)),
            None => format!("{median} {name}"),
        }
    }

    fn marks(&self) -> impl Iterator<Item = &Measure> {
        self.histograms.keys().filter(|measure| matches!(measure, Measure::Marks(_)))
    }

    /// Of two values in the middle, returns the higher.
    fn median(&self, measure: &Measure) -> u64 {
        let mut runs = 0;
        for (value, count) in self.histograms.get(measure).into_iter().flatten().rev() {
            runs += count;
            if 2 * runs >= self.runs {
                return *value;
            }
        }
        0
    }

    /// The value in the run without faults, or 0 if there is no such run.
    fn possible(&self, measure: &Measure) -> u64 {
        let found = self.baseline.iter().flat_map(measures).find(|(other, _)| other == measure);
        found.map_or(0, |(_, value)| value)
    }
}

fn measures(work: &Work) -> impl Iterator<Item = (Measure, u64)> {
    let possible = work.time.as_nanos() * u128::from(work.servers);
    let percent_up = (100 * work.up.as_nanos()).checked_div(possible).unwrap_or(100);
    let seen = [
        (Measure::Answers, work.answers),
        (Measure::Syncs, work.syncs),
        (Measure::Connects, work.connects),
        (Measure::OneWay, u64::from(work.has_connected && !work.has_awaited_answer)),
        (Measure::PercentUp, u64::try_from(percent_up).unwrap_or(100)),
        (Measure::Millis, u64::try_from(work.time.as_millis()).unwrap_or(u64::MAX)),
    ];
    work.marks.iter().map(|(name, count)| (Measure::Marks(name.clone()), *count)).chain(seen)
}

/// Keeps the first three digits, so that a histogram does not grow with the length of the search.
fn rounded(value: u64) -> u64 {
    let unit = 10_u64.pow(value.ilog10().saturating_sub(2));
    value / unit * unit
}

/// A search is starved if its median run does less than one in this many parts of the possible work.
const STARVED_ONE_IN: u64 = 10;
