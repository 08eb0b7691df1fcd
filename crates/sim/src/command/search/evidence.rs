//! Repeats the run of a replay line for a user who looks inside it.

use std::collections::BTreeMap;
use std::error::Error;
use std::time::Duration;

use super::replay::changes;
use crate::campaign::replay_line::saved::Saved;
use crate::campaign::run_report::request_with_events;
use crate::failure::note::Note;
use crate::failure::stuck::with_watch;
use crate::kernel::fault_log::FaultFamily;
use crate::kernel::fault_log::incident::Happened;
use crate::report::{ExportedDisk, exported_disks};
use crate::run::inference::Runner;
use crate::run::listener::Listener;
use crate::run::request::{Outcome, Request};
use crate::scenario::Test;
use crate::scenario::supervisor::members::Members;

/// The unobserved run of a replay line. Each repetition must equal it.
#[derive(Debug)]
pub struct Original {
    /// Has the run without faults, if that is needed. So each repetition is a single run.
    runner: Runner,
    request: Request,
    members: Members,
    /// The time of each kept event, with the number of events up to its instant's end.
    instants: Vec<(Duration, u64)>,
    /// Its result.
    pub end: RunEnd,
    /// The power cuts and kills before the failure, each with the name of its node.
    pub crashes: Vec<(Duration, String)>,
    /// A warning for each change of the test since the replay line was saved.
    pub warnings: Vec<Note>,
}

/// The result of a run.
#[derive(Clone, Debug)]
pub struct RunEnd {
    /// The simulated time.
    pub time: Duration,
    /// The hash of all events.
    pub hash: u64,
    /// The message of the first failure.
    pub failure: Option<String>,
    /// Whether that only says why the run has no verdict.
    pub is_abandoned: bool,
}

impl Original {
    /// Makes the run.
    pub fn run(line: &str, define: &(dyn Fn(&mut Test) + Sync)) -> Result<Self, Box<dyn Error>> {
        let mut saved = Saved::parse(line)?;
        let members = Members::defined_by(define);
        saved.adapt(|| members.clone());
        let (runner, request) = (Runner::default(), request_with_events(&saved.replay));
        let outcome = with_watch(|| run(&runner, &request, define));
        let (report, log) = (&outcome.report, &outcome.report.faults);
        let crashes = log.incidents_until_failure().iter().filter_map(|incident| {
            let Happened::Fault(index) = incident.what else { return None };
            let fault = &log.events()[index];
            let is_crash = matches!(fault.family, FaultFamily::Crash | FaultFamily::CrashAndWipe);
            let node = fault.node.filter(|_| is_crash)?;
            Some((fault.time.since_start(), outcome.nodes[node.0 as usize].clone()))
        });
        let instants = report.trace.chunk_by(|one, next| one.time == next.time).filter_map(<[_]>::last);
        Ok(Self {
            instants: instants.map(|event| (event.time.since_start(), event.number + 1)).collect(),
            end: RunEnd::of(&outcome),
            crashes: crashes.collect(),
            warnings: changes(&saved, &outcome),
            runner,
            members,
            request,
        })
    }

    /// Makes the whole run again. It can wait for its user, so no task is reported as stuck.
    pub fn repeat(&self, listener: Option<Listener>, define: &(dyn Fn(&mut Test) + Sync)) -> RunEnd {
        RunEnd::of(&run(&self.runner, &Request { listener, ..self.request.clone() }, define))
    }

    /// The disks of all nodes after the last event up to `time`. The volumes follow the members.
    pub fn disks_at(
        &self,
        time: Duration,
        define: &(dyn Fn(&mut Test) + Sync),
    ) -> Result<Vec<ExportedDisk>, Box<dyn Error>> {
        let past = &self.instants[..self.instants.partition_point(|(instant, _)| *instant <= time)];
        let &(instant, count) = past.last().ok_or_else(|| {
            let first = self.instants.first().map_or_default(|(first, _)| *first);
            format!("this run is too long to find a time before {first:?}: choose a later one")
        })?;
        if instant.is_zero() && time < self.end.time {
            return Err(format!("no service has written a file at {time:?}: choose a later time").into());
        }
        let until_event = (time < self.end.time).then_some(count);
        let request = Request { until_event, keeps_disks: true, ..self.request.clone() };
        let outcome = with_watch(|| run(&self.runner, &request, define));
        let end = RunEnd::of(&outcome);
        if until_event.map_or(end.hash != self.end.hash, |_| end.time != instant) {
            return Err(
                "the run differed when it was repeated, so its files would be no evidence: see \"A run does \
                        not repeat\" in the guide"
                    .into(),
            );
        }
        Ok(disks_in_order(&outcome, &self.members.services))
    }
}

impl RunEnd {
    fn of(outcome: &Outcome) -> Self {
        let failure = outcome.failure().map(ToString::to_string);
        Self {
            time: outcome.simulated_time(),
            hash: outcome.report.hash,
            failure,
            is_abandoned: outcome.abandoned().is_some(),
        }
    }
}

/// The nodes of a saved line can have another order than the `members` of its test.
fn disks_in_order(outcome: &Outcome, members: &[String]) -> Vec<ExportedDisk> {
    let count = outcome.summary.as_ref().map_or(members.len(), |summary| summary.members.services.len());
    let position = |node: usize| {
        if node < count {
            members.iter().position(|name| *name == outcome.nodes[node])
        } else {
            Some(node - count + members.len())
        }
    };
    let mut disks: BTreeMap<_, _> = exported_disks(outcome)
        .into_iter()
        .enumerate()
        .filter_map(|(node, disk)| Some((position(node)?, disk)))
        .collect();
    for loss in disks.values_mut().flat_map(|disk| &mut disk.losses) {
        loss.node = position(loss.node).unwrap_or(usize::MAX);
    }
    disks.into_values().collect()
}

fn run(runner: &Runner, request: &Request, define: &(dyn Fn(&mut Test) + Sync)) -> Outcome {
    let define = |test: &mut Test| {
        define(test);
        None
    };
    runner.run(&define, request)
}
