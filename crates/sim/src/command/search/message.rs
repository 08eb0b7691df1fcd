//! The messages between a search and its workers. Both sides are forks of one process, so the encoding has no version.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::assertions::PortableChecks;
use crate::campaign::shrink::DEFAULTED;
use crate::failure::Failure;
use crate::kernel::fault_log::{FaultFamily, FaultLog};
use crate::kernel::trace::Keep;
use crate::random::choice::{ChoiceKey, FAMILIES, Tape};
use crate::run::outline::Outline;
use crate::run::request::{Outcome, Request, Source};
use crate::world::nodes::code_sites::SiteFault;

/// A [`Request`] that a snapshot can serve. The further fields are its parts that have no encoding.
#[derive(Serialize, Deserialize)]
pub(super) struct Job {
    request: Request,
    tape: Option<Entries>,
    setup: Option<Entries>,
    has_default_timing: bool,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Reply {
    /// `None` if the run has a kind of failure that no message can hold.
    Done(Option<Box<Results>>),
    /// The latest snapshot does not suit the job, and is dropped. Send the job again.
    Miss,
    /// The world cannot be copied, for this reason.
    Refusal(String),
}

/// The outcome of a run without kept events. The further fields are its parts whose public types have no encoding.
#[derive(Serialize, Deserialize)]
pub(super) struct Results {
    outcome: Outcome,
    failures: Vec<PlainFailure>,
    known: BTreeMap<String, Option<PlainFailure>>,
    site_faults: Vec<(Key, u64, bool)>,
    tape: Entries,
    faults: Vec<u64>,
    checks: PortableChecks,
}

/// The message of an error, or the name and the message of a check.
type PlainFailure = (Option<String>, String);
type Key = (usize, u32, u32);
type Entries = Vec<(Key, u64)>;

impl Job {
    /// `None` if the run has no shared start, or needs more than a snapshot has.
    pub(super) fn of(request: &Request) -> Option<Self> {
        let Request {
            seed: _,
            config: _,
            outline: Outline { start: Some(_), .. },
            ref tape,
            ref setup,
            defaulted: defaulted @ ([] | DEFAULTED),
            disk_model: None,
            disk_salt: _,
            is_baseline: false,
            finishes_baseline: _,
            is_survey: _,
            keeps_tape: _,
            keeps_disks: false,
            keep: Keep::Hash,
            until_event: None,
            until_refuted: _,
            question: None,
            listener: None,
            forbids_snapshot: false,
            limit: _,
            snapshotter: None,
        } = *request
        else {
            return None;
        };
        let [tape, setup] = [tape, setup].map(|tape| tape.as_ref().map(entries));
        Some(Self { request: request.clone(), tape, setup, has_default_timing: !defaulted.is_empty() })
    }

    pub(super) fn into_request(self) -> Request {
        let defaulted = if self.has_default_timing { DEFAULTED } else { &[] };
        Request { tape: self.tape.map(tape), setup: self.setup.map(tape), defaulted, ..self.request }
    }
}

impl Results {
    pub(super) fn of(outcome: Outcome) -> Option<Self> {
        let report = &outcome.report;
        let known = report.diagnostics.known.hits.clone().into_iter().map(|(text, failure)| match failure {
            Some(failure) => Some((text, Some(plain(failure)?))),
            None => Some((text, None)),
        });
        Some(Self {
            failures: report.failures.iter().cloned().map(plain).collect::<Option<_>>()?,
            known: known.collect::<Option<_>>()?,
            site_faults: report
                .code_sites
                .faults
                .iter()
                .map(|it| (key(it.key), it.outcome, it.is_race))
                .collect(),
            tape: entries(&report.tape),
            faults: FaultFamily::ALL.iter().map(|family| report.faults.count(*family)).collect(),
            checks: PortableChecks::of(&outcome.checks),
            outcome,
        })
    }

    pub(super) fn into_outcome(mut self) -> Outcome {
        let fault = |(key, outcome, is_race)| SiteFault { key: choice_key(key), outcome, is_race };
        let report = &mut self.outcome.report;
        report.failures = self.failures.into_iter().map(failure).collect();
        report.diagnostics.known.hits =
            self.known.into_iter().map(|(text, it)| (text, it.map(failure))).collect();
        report.code_sites.faults = self.site_faults.into_iter().map(fault).collect();
        report.tape = tape(self.tape);
        report.faults = FaultLog::with_counts(&self.faults);
        Outcome { checks: self.checks.into_checks(), source: Source::Snapshot, ..self.outcome }
    }
}

pub(super) fn send(mut pipe: impl Write, message: &impl Serialize) -> io::Result<()> {
    let bytes = serde_json::to_vec(message)?;
    pipe.write_all(&[&bytes.len().to_le_bytes()[..], &bytes].concat())
}

/// Reads nothing beyond the message, because another process may read the next one.
pub(super) fn receive<T: DeserializeOwned>(mut pipe: impl Read) -> io::Result<T> {
    let mut length = [0; size_of::<usize>()];
    pipe.read_exact(&mut length)?;
    let mut bytes = vec![0; usize::from_le_bytes(length)];
    pipe.read_exact(&mut bytes)?;
    Ok(serde_json::from_slice(&bytes)?)
}

fn plain(failure: Failure) -> Option<PlainFailure> {
    match failure {
        Failure::Error { message } => Some((None, message)),
        Failure::Check { name, message } => Some((Some(name), message)),
        _ => None,
    }
}

fn failure((name, message): PlainFailure) -> Failure {
    match name {
        Some(name) => Failure::Check { name, message },
        None => Failure::Error { message },
    }
}

fn entries(tape: &Tape) -> Entries {
    tape.iter().map(|(choice, value)| (key(*choice), *value)).collect()
}

fn tape(entries: Entries) -> Tape {
    entries.into_iter().map(|(key, value)| (choice_key(key), value)).collect()
}

const fn key(ChoiceKey { family, place, number }: ChoiceKey) -> Key {
    (family as usize, place, number)
}

const fn choice_key((family, place, number): Key) -> ChoiceKey {
    ChoiceKey { family: FAMILIES[family], place, number }
}
