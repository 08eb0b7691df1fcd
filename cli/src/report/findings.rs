//! Fills a report with the findings of a search.

use samestep_guest::service::REFUSED_CALL;
use samestep_sim::command::{self, Doubt, Findings, NoteKind, PropertyStatus, Tally};

use super::{Cause, Combinations, Known, Property, Report, Status, Strategy, Verdict};

impl Report {
    /// Leaves the verdict to [`Self::judge`].
    pub(crate) fn with_findings(self, mut findings: Findings) -> Self {
        // A user can do nothing about a refused call. It matters only if it may be the reason why the system does not work.
        if !findings.fails_without_faults
            && !matches!(
                findings.verdict,
                command::Verdict::Inconclusive(Doubt::NeverReady | Doubt::AlwaysFails)
            )
        {
            let refusals = findings.notes.iter_mut().filter(|note| note.key.starts_with(REFUSED_CALL));
            refusals.for_each(|note| note.kind = NoteKind::Detail);
        }

        let Findings {
            runs, saved_runs, failed_runs, fails_without_faults, abandoned, signalled, tally, ..
        } = findings;
        let faults = tally.faults.iter().map(|(service, counts)| {
            (service.clone(), counts.iter().map(|(kind, runs)| (kind.name().to_owned(), *runs)).collect())
        });
        Self {
            verdict: Verdict::provisional(findings.verdict == command::Verdict::Failed),
            reason: if let command::Verdict::Inconclusive(doubt) = findings.verdict {
                Some(doubt.to_string())
            } else {
                None
            },
            runs,
            saved_runs,
            saved_results: findings.saved_results,
            failed_runs,
            fails_without_faults,
            causes: findings.causes.into_iter().map(|cause| self.cause(cause)).collect(),
            abandoned,
            known: findings
                .known
                .into_iter()
                .map(|(text, it)| Known { text, runs: it.runs, message: it.example })
                .collect(),
            properties: findings.properties.into_iter().map(property).collect(),
            signalled,
            combinations: Some(Combinations {
                tried: findings.evidence.combinations.len(),
                total: tally.combinations_max,
            })
            .filter(|it| it.total > 1),
            evidence: findings.evidence,
            faults: faults.collect(),
            strategies: strategies(&tally),
            behaviours: tally
                .behaviours
                .chunks(tally.behaviours.len() / POINTS_MAX + 1)
                .filter_map(<[_]>::last)
                .copied()
                .collect(),
            notes: findings.notes,
            ..self
        }
    }

    fn cause(
        &self,
        command::Cause { run, count, known_entry, id, first_run, faults, is_added }: command::Cause,
    ) -> Cause {
        let cause = Cause {
            id: Some(format!("{id:016x}")),
            message: run.failure.unwrap_or_default(),
            runs: count,
            first_run,
            faults,
            story: run.text,
            replay: run.line,
            directory: run.directory.map(|path| path.display().to_string()),
            known_entry,
            regression: run.saved.filter(|_| is_added),
            ..Cause::default()
        };
        Cause { command: self.command_of(&cause), ..cause }
    }
}

fn property(command::Property { kind, name, status }: command::Property) -> Property {
    let status = match status {
        PropertyStatus::Passed => Status::Passed,
        PropertyStatus::Failed => Status::Failed,
        PropertyStatus::Known => Status::Known,
        PropertyStatus::Reached => Status::Reached,
        PropertyStatus::Unreached => Status::Unreached,
    };
    Property { kind, name, status }
}

fn strategies(tally: &Tally) -> Vec<Strategy> {
    let all = tally.strategies.iter().map(|(name, it)| Strategy {
        name: (*name).to_owned(),
        runs: it.runs,
        failed_runs: it.failed_runs,
        events: it.events,
        simulated_seconds: it.time.as_secs(),
    });
    all.collect()
}

/// Enough for a plot.
const POINTS_MAX: usize = 100;
