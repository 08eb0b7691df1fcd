//! Fills a report with the findings of a search.

use samestep_guest::service::REFUSED_CALL;
use samestep_sim::command::{self, Doubt, Findings, NoteKind, Tally};

use super::refusals::note_of_refused_changes;
use super::{Cause, Combinations, Report, Strategy, Verdict};

impl Report {
    /// Leaves the verdict to [`Self::judge`].
    pub(crate) fn with_findings(self, mut findings: Findings) -> Self {
        // A user can do nothing about a refused call. It matters only if it may be the reason why the system does not work.
        if !findings.fails_without_faults
            && !matches!(findings.doubt, Some(Doubt::NeverReady | Doubt::AlwaysFails))
        {
            let refusals = findings.notes.iter_mut().filter(|note| note.key.starts_with(REFUSED_CALL));
            refusals.for_each(|note| note.kind = NoteKind::Detail);
            let changes = note_of_refused_changes(findings.notes.iter().map(|note| &note.key));
            findings.notes.extend(changes);
        }

        let Findings {
            kind,
            doubt,
            runs,
            saved_runs,
            failed_runs,
            fails_without_faults,
            abandoned,
            tally,
            ..
        } = findings;
        let faults = tally.faults.iter().map(|(service, counts)| {
            (service.clone(), counts.iter().map(|(kind, runs)| (kind.name().to_owned(), *runs)).collect())
        });
        Self {
            kind,
            verdict: Verdict::provisional(findings.has_failed),
            reason: doubt.map(|it| it.to_string()),
            reason_kind: doubt,
            runs,
            saved_runs,
            saved_results: findings.saved_results,
            failed_runs,
            fails_without_faults,
            causes: findings.causes.into_iter().map(|cause| self.cause(cause)).collect(),
            abandoned,
            known: findings.known,
            properties: findings.properties,
            signalled: findings.evidence.signalled.clone(),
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
            coverage: findings.code_coverage,
            lcov: findings.lcov,
            notes: findings.notes,
            ..self
        }
    }

    fn cause(
        &self,
        command::Cause { run, count, known_entry, id, first_run, faults, regression, ranking }: command::Cause,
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
            regression,
            correlated: ranking,
            ..Cause::default()
        };
        Cause { command: self.command_of(&cause), ..cause }
    }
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
