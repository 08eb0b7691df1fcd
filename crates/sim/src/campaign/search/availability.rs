//! Confirms the outages that runs suspect, and sums up the progress under lasting faults.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::campaign::replay_line::Replay;
use crate::failure::note::{Note, NoteKind};
use crate::random::setup_sites::{VARIANT, key};
use crate::report::{Wording, counted};
use crate::run::outline::Outline;
use crate::run::request::{Outcome, Request, Scenario};
use crate::scenario::faults::strategies::lasting::CHECK;
use crate::scenario::faults::strategies::lasting::condition::Condition;
use crate::scenario::faults::strategy::Strategy;

#[derive(Debug, Default)]
pub(crate) struct Availability {
    /// Number of the runs that judged any kind of call.
    runs: usize,
    gaps: BTreeMap<String, Duration>,
    outages: BTreeSet<String>,
    /// The number of runs with each suspicion.
    suspicions: BTreeMap<String, usize>,
    /// The suspicions that a longer run could neither confirm nor refute, each with the reason.
    undecided: BTreeMap<String, String>,
    /// The reason why the last run with servers could not be judged.
    obstacle: Option<&'static str>,
}

/// The longer run that follows a suspicion.
pub(super) enum Confirmation {
    Failed(Box<(Replay, Outcome)>),
    /// With the longest gap of each kind of call.
    Passed(BTreeMap<String, Duration>),
    Undecided(String),
}

/// Repeats a run for longer. Returns `None` if it has no suspicion, or has failed already.
pub(super) fn confirm(scenario: &dyn Scenario, replay: &Replay, outcome: &Outcome) -> Option<Confirmation> {
    suspicion(outcome)?;
    let mut replay = replay.clone();
    let variant = replay.tape.as_mut()?.get_mut(&key(VARIANT))?;
    *variant = Condition { is_long: true, ..Condition::of_variant(*variant)? }.variant();
    let run = |replay: &Replay| scenario.run(&Request { until_refuted: true, ..replay.request() });
    let mut long = run(&replay);
    let (outline, tape) = Outline::split(replay.tape.clone());
    if outline.start.is_some() && long.failure().is_none() && !is_refutation(&long) {
        // A client that begins in a shared start cannot know that its run is long.
        replay.tape = Outline { start: None, ..outline }.join(tape);
        long = run(&replay);
    }
    let is_known = long.report.diagnostics.known.failures().any(|it| it.kind() == CHECK);
    Some(match long.failure() {
        Some(failure) if failure.kind() == CHECK => Confirmation::Failed(Box::new((replay, long))),
        None if is_known => Confirmation::Failed(Box::new((replay, long))),
        // A client may give up in an outage that is longer than the test has asked for.
        Some(failure) => Confirmation::Undecided(format!(
            "that run ended with another failure: {}",
            failure.to_string().lines().next().unwrap_or_default()
        )),
        None if is_refutation(&long) => Confirmation::Passed(long.report.judgement.gaps),
        None => Confirmation::Undecided(format!(
            "its calls never resumed. Let the clients work for {}, which is longer in such a run",
            Wording::of(long.parts.kind).work_time
        )),
    })
}

/// Whether the calls of a long run resumed without a control.
fn is_refutation(long: &Outcome) -> bool {
    long.report.judgement.is_complete && long.report.judgement.outages.is_empty()
}

pub(super) fn suspicion(outcome: &Outcome) -> Option<&String> {
    outcome.report.judgement.suspicion.as_ref().filter(|_| outcome.failure().is_none())
}

impl Availability {
    /// Adds a run. Returns the longer run that replaces it, if that confirms its suspicion. Such runs are expensive, so a
    /// suspicion that comes again gets them ever more rarely.
    pub(super) fn add(
        &mut self,
        scenario: &dyn Scenario,
        replay: &Replay,
        outcome: &Outcome,
    ) -> Option<(Replay, Outcome)> {
        self.obstacle = obstacle(outcome).or(self.obstacle);
        let judgement = &outcome.report.judgement;
        self.runs += usize::from(!judgement.gaps.is_empty() || !judgement.outages.is_empty());
        self.add_gaps(&judgement.gaps);
        // A longer run decides whether a suspected outage is one.
        self.outages.extend(judgement.outages.iter().filter(|_| judgement.suspicion.is_none()).cloned());
        let suspicion = suspicion(outcome)?;
        let count = self.suspicions.entry(suspicion.clone()).or_default();
        *count += 1;
        count.is_power_of_two().then_some(())?;
        match confirm(scenario, replay, outcome)? {
            Confirmation::Failed(run) => return Some(*run),
            Confirmation::Passed(gaps) => self.add_gaps(&gaps),
            Confirmation::Undecided(reason) => drop(self.undecided.insert(suspicion.clone(), reason)),
        }
        None
    }

    fn add_gaps(&mut self, gaps: &BTreeMap<String, Duration>) {
        for (kind, gap) in gaps {
            let longest = self.gaps.entry(kind.clone()).or_default();
            *longest = (*gap).max(*longest);
        }
    }

    /// The longest gaps, or the reason why there are none.
    pub(crate) fn note(&self) -> Option<Note> {
        let mut parts = Vec::new();
        if self.runs == 0 {
            parts.push(format!("not judged under lasting faults, because {}", self.obstacle?));
        } else {
            let gap = |(kind, gap): (&String, &Duration)| format!("{kind:?} {:.1}s", gap.as_secs_f64());
            let gaps: Vec<String> = self.gaps.iter().map(gap).collect();
            let gaps = if gaps.is_empty() {
                "no call went on".to_owned()
            } else {
                format!("the longest gaps are {}", gaps.join(", "))
            };
            parts.push(format!("in {} with a lasting fault, {gaps}", counted(self.runs, "run", "runs")));
        }
        parts.extend(self.outages.iter().take(OUTAGES_SHOWN_MAX).cloned());
        let more = self.outages.len().saturating_sub(OUTAGES_SHOWN_MAX);
        parts.extend((more > 0).then(|| counted(more, "more outage", "more outages")));
        Some(NoteKind::Progress.keyed(if self.runs == 0 { "not judged" } else { "gaps" }, parts.join("; ")))
    }

    pub(crate) fn warnings(&self) -> impl Iterator<Item = Note> {
        self.undecided.iter().map(|(suspicion, reason)| {
            let text =
                format!("it seems that {suspicion}. A longer run could not confirm this, because {reason}");
            NoteKind::Warning.keyed(suspicion, text)
        })
    }
}

/// `None` for a test without servers or faults, of which nobody expects this judgement.
fn obstacle(outcome: &Outcome) -> Option<&'static str> {
    let parts = &outcome.parts;
    (parts.has_servers && outcome.chaos.is_some()).then(|| {
        if parts.servers().count() < 2 {
            "faults may hit fewer than two servers"
        } else if !outcome.admitted.contains(&Strategy::Lasting) {
            "the test's settings or plans of faults rule them out"
        } else if outcome.report.seen.has_calls {
            "no run had such a fault and steady calls. More runs may help, or clients that work for longer"
        } else {
            Wording::of(parts.kind).no_calls
        }
    })
}

const OUTAGES_SHOWN_MAX: usize = 3;
