//! The messages between a search and its workers. Both sides are forks of one process, so the encoding has no version.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Write};
use std::sync::Arc;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::assertions::PortableChecks;
use crate::campaign::shrink::DEFAULTED;
use crate::failure::Failure;
use crate::failure::diagnostics::Diagnostics;
use crate::failure::known::Known;
use crate::failure::rank::Rank;
use crate::kernel::coverage::Coverage;
use crate::kernel::fault_log::{FaultFamily, FaultLog};
use crate::kernel::progress::Work;
use crate::kernel::time::SimTime;
use crate::kernel::trace::{Keep, Payloads};
use crate::random::choice::{ChoiceKey, FAMILIES, Tape};
use crate::run::RunReport;
use crate::run::outline::Outline;
use crate::run::request::{Outcome, Request, Source};
use crate::scenario::faults::chaos::ChaosKind;
use crate::scenario::supervisor::evidence::Evidence;
use crate::scenario::supervisor::summary::Summary;
use crate::world::nodes::code_sites::{SiteFault, SitesSeen};

/// A [`Request`] that a snapshot can serve.
#[derive(Serialize, Deserialize)]
pub(super) struct Job {
    seed: u64,
    config: Option<u64>,
    outline: Outline,
    tape: Option<Entries>,
    setup: Option<Entries>,
    has_default_timing: bool,
    disk_salt: u64,
    is_survey: bool,
    keeps_tape: bool,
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

/// The parts of an [`Outcome`] that a run without kept events has.
#[derive(Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent of each other")]
pub(super) struct Results {
    seed: u64,
    hash: u64,
    events: u64,
    polls: u64,
    ended_at: SimTime,
    failures: Vec<PlainFailure>,
    cause: Option<String>,
    warnings: BTreeMap<String, String>,
    known: BTreeMap<String, Option<PlainFailure>>,
    inputs: BTreeMap<String, BTreeSet<u64>>,
    uncontrolled: BTreeSet<String>,
    coverage: Coverage,
    site_counts: SitesSeen,
    site_faults: Vec<(Key, u64, bool)>,
    decisions: u64,
    has_ext4: bool,
    has_torn_page: bool,
    has_programs: bool,
    work: Option<Work>,
    rank: Rank,
    is_in_setup: bool,
    has_signals: bool,
    tape: Entries,
    faults: Vec<u64>,
    checks: PortableChecks,
    config: u64,
    caveat: Option<String>,
    families_on: Vec<FaultFamily>,
    chaos: Option<(ChaosKind, Duration)>,
    length: Option<Duration>,
    states: BTreeMap<String, Value>,
    evidence: Evidence,
}

/// The message of an error, or the name and the message of a check.
type PlainFailure = (Option<String>, String);
type Key = (usize, u32, u32);
type Entries = Vec<(Key, u64)>;

impl Job {
    /// `None` if the run has no shared start, or needs more than a snapshot has.
    pub(super) fn of(request: &Request) -> Option<Self> {
        let Request {
            seed,
            config,
            outline: outline @ Outline { start: Some(_), .. },
            ref tape,
            ref setup,
            defaulted: defaulted @ ([] | DEFAULTED),
            disk_model: None,
            disk_salt,
            is_baseline: false,
            is_survey,
            keeps_tape,
            keeps_disks: false,
            keep: Keep::Hash,
            until_event: None,
            listener: None,
            forbids_snapshot: false,
            snapshotter: None,
        } = *request
        else {
            return None;
        };
        let [tape, setup] = [tape, setup].map(|tape| tape.as_ref().map(entries));
        let has_default_timing = !defaulted.is_empty();
        Some(Self {
            seed,
            config,
            outline,
            tape,
            setup,
            has_default_timing,
            disk_salt,
            is_survey,
            keeps_tape,
        })
    }

    pub(super) fn into_request(self) -> Request {
        Request {
            config: self.config,
            outline: self.outline,
            tape: self.tape.map(tape),
            setup: self.setup.map(tape),
            defaulted: if self.has_default_timing { DEFAULTED } else { &[] },
            disk_salt: self.disk_salt,
            is_survey: self.is_survey,
            keeps_tape: self.keeps_tape,
            ..Request::of_seed(self.seed)
        }
    }
}

impl Results {
    pub(super) fn of(outcome: Outcome) -> Option<Self> {
        let RunReport { diagnostics, mut code_sites, .. } = outcome.report;
        let known = diagnostics.known.hits.into_iter().map(|(text, failure)| match failure {
            Some(failure) => Some((text, Some(plain(failure)?))),
            None => Some((text, None)),
        });
        Some(Self {
            seed: outcome.report.seed,
            hash: outcome.report.hash,
            events: outcome.report.events,
            polls: outcome.report.polls,
            ended_at: outcome.report.ended_at,
            failures: outcome.report.failures.into_iter().map(plain).collect::<Option<_>>()?,
            cause: outcome.report.cause,
            warnings: diagnostics.warnings,
            known: known.collect::<Option<_>>()?,
            inputs: diagnostics.inputs,
            uncontrolled: diagnostics.uncontrolled,
            coverage: outcome.report.coverage,
            site_faults: code_sites
                .faults
                .drain(..)
                .map(|it| (key(it.key), it.outcome, it.is_race))
                .collect(),
            site_counts: code_sites,
            decisions: outcome.report.decisions,
            has_ext4: outcome.report.has_ext4,
            has_torn_page: outcome.report.has_torn_page,
            has_programs: outcome.report.has_programs,
            work: outcome.report.work,
            rank: outcome.report.rank,
            is_in_setup: outcome.report.is_in_setup,
            has_signals: outcome.report.has_signals,
            tape: entries(&outcome.report.tape),
            faults: FaultFamily::ALL.iter().map(|family| outcome.report.faults.count(*family)).collect(),
            checks: PortableChecks::of(&outcome.checks),
            config: outcome.config,
            caveat: outcome.caveat,
            families_on: outcome.families_on,
            chaos: outcome.chaos,
            length: outcome.length,
            states: outcome.states,
            evidence: outcome.summary?.evidence,
        })
    }

    pub(super) fn into_outcome(self) -> Outcome {
        let known =
            Known { hits: self.known.into_iter().map(|(text, it)| (text, it.map(failure))).collect() };
        let fault = |(key, outcome, is_race)| SiteFault { key: choice_key(key), outcome, is_race };
        let report = RunReport {
            seed: self.seed,
            hash: self.hash,
            events: self.events,
            polls: self.polls,
            ended_at: self.ended_at,
            failures: self.failures.into_iter().map(failure).collect(),
            cause: self.cause,
            diagnostics: Diagnostics {
                warnings: self.warnings,
                known,
                inputs: self.inputs,
                uncontrolled: self.uncontrolled,
                ..Diagnostics::default()
            },
            coverage: self.coverage,
            code_sites: SitesSeen {
                faults: self.site_faults.into_iter().map(fault).collect(),
                ..self.site_counts
            },
            decisions: self.decisions,
            disk_calls: 0,
            has_ext4: self.has_ext4,
            has_torn_page: self.has_torn_page,
            has_programs: self.has_programs,
            disks: Vec::new(),
            work: self.work,
            rank: self.rank,
            is_in_setup: self.is_in_setup,
            has_signals: self.has_signals,
            tape: tape(self.tape),
            faults: FaultLog::with_counts(&self.faults),
            trace: Vec::new(),
            payloads: Payloads::default(),
            waits: Vec::new(),
            checkpoints: None,
        };
        let summary = Summary {
            evidence: self.evidence,
            uptimes: Arc::default(),
            clients_end: None,
            needs_reference: false,
            has_settings: false,
        };
        Outcome {
            caveat: self.caveat,
            families_on: self.families_on,
            chaos: self.chaos,
            length: self.length,
            states: self.states,
            summary: Some(summary),
            source: Source::Snapshot,
            ..Outcome::new(report, self.checks.into_checks(), self.config)
        }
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
