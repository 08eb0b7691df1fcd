//! Turns the results into a report, in which a state counts as a run, and writes the directories of the failures.

use std::io;
use std::path::{Path, PathBuf};

use samestep_guest::service::{REFUSED_CALL, UNRECORDED};
use samestep_secrets::Masked;
use samestep_sim::command::NoteKind::{Detail, NotChecked, Warning};
use samestep_sim::command::write_failure;
use samestep_sim::crash::Failures;
use serde_json::{Value, json};

use super::causes::Cause;
use super::gaps;
use super::results::Results;
use crate::Result;
use crate::crash::baseline::Baseline;
use crate::crash::finding::list;
use crate::crash::mistake::Mistake;
use crate::crash::node::LINES_MAX;
use crate::crash::points::Crash;
use crate::crash::saved::fingerprint;
use crate::files::{RECORD, create_for_failures, record_text};
use crate::report::refusals::note_of_refused_changes;
use crate::report::{self, CrashCause, CrashSummary, Report, Verdict};
use crate::terminal::printable;

pub(super) struct Reporter<'a> {
    failures: Failures,
    /// The path of `failures`.
    output: &'a Path,
    /// The part of `project.json` that all failures share.
    record: Value,
    /// For each cause, the example that was written last, and its directory.
    saved: Vec<(Crash, io::Result<PathBuf>)>,
}

impl<'a> Reporter<'a> {
    pub(super) fn new(baseline: &Baseline, failures: Failures, output: &'a Path) -> Result<Self> {
        let mut record = baseline.subject().record(output)?;
        record["crash"]["calls"] = fingerprint(baseline).into();
        Ok(Self { failures, output, record, saved: Vec::new() })
    }

    /// Writes the directory of each cause that is new or has another example, and returns the report so far.
    pub(super) fn report(&mut self, results: &Results<'_>) -> Report {
        let (baseline, has_failed) = (results.baseline, !results.causes.list.is_empty());
        let subject = baseline.subject();
        let mut report = Report {
            project: subject.directory.file_name().unwrap_or_default().to_string_lossy().into_owned(),
            verdict: Verdict::provisional(has_failed),
            reason: results.doubt.clone(),
            runs: results.state_count(),
            failed_runs: results.tallies.values().map(|it| it.bad_states).sum(),
            ..Report::new()
        };
        let output = self.output.display();
        for (index, cause) in results.causes.list.iter().enumerate() {
            self.save(index, cause);
            let directory = self.saved[index].1.as_ref().map(|it| it.display().to_string());
            let cause = report::Cause { directory: directory.ok(), ..describe(cause) };
            report.causes.push(report::Cause { command: report.command_of(&cause), ..cause });
        }
        if let Some(error) = self.saved.iter().find_map(|(_, directory)| directory.as_ref().err()) {
            report
                .notes
                .push(Warning.note(format!("cannot write to {output}: {error}. Choose another --output")));
        }
        if has_failed && subject.input.as_ref().is_some_and(|it| !it.is_empty()) {
            report.notes.push(Warning.note(format!(
                "each {RECORD} in {output} has the command's standard input as plain text, apart from the \
                 values of variables. Do not upload it if that input has another secret"
            )));
        }
        if results.judge.coverage.has_stdout && baseline.prints_only_at_the_end() {
            report.notes.push(NotChecked.note(BUFFERED.to_owned()));
        }
        let unrecorded = baseline.end.run.warnings.iter().filter(|(key, _)| key.starts_with(UNRECORDED));
        report.notes.extend(unrecorded.map(|(_, text)| NotChecked.note(text.clone())));
        let warnings = [&*baseline.end.run].into_iter().chain(&baseline.check).flat_map(|run| &run.warnings);
        let refusals = warnings.filter(|(key, _)| key.starts_with(REFUSED_CALL));
        report.notes.extend(refusals.map(|(_, text)| Detail.note(text.clone())));
        report.notes.extend(note_of_refused_changes(baseline.end.run.warnings.keys()));
        report.notes.extend(gaps::notes(results));
        report.crash = Some(CrashSummary {
            command: subject.shown_command(),
            check: subject.check.clone(),
            disk: results.disk,
            points: results.points_tried,
            points_left: results.points_left,
            crashes: results.tallies.clone(),
            rule: gaps::rule(results),
        });
        report
    }

    fn save(&mut self, index: usize, cause: &Cause) {
        let crash = cause.story.crash;
        match self.saved.get(index) {
            None => {
                let files = files_of(cause, &self.record);
                self.saved.push((
                    crash,
                    create_for_failures(self.output).and_then(|()| self.failures.write(&files)),
                ));
            }
            Some((example, Ok(directory))) if *example != crash => {
                let written = write_failure(directory, &files_of(cause, &self.record));
                self.saved[index] = (crash, written.map(|()| directory.clone()));
            }
            Some(_) => {}
        }
    }
}

fn describe(cause: &Cause) -> report::Cause {
    let Cause { story, state_counts, .. } = cause;
    let files: Vec<String> =
        cause.files.iter().filter(|it| Some(*it) != story.file.as_ref()).cloned().collect();
    let mut messages = cause.messages.clone();
    messages.retain(|key, _| story.symptom.as_ref().is_none_or(|own| own.key != *key));
    let messages: Vec<String> = messages.into_values().collect();
    let faults: Vec<String> =
        state_counts.keys().filter(|it| **it != story.crash.fault()).map(|it| it.words()).collect();
    let mut parts = vec![format!("{}\n{}", story.headline, story.brief)];
    parts.extend(
        (!faults.is_empty()).then(|| format!("  other faults with this cause: {}\n", faults.join(", "))),
    );
    parts.push(list("other files with this cause", files.clone(), LINES_MAX));
    parts.push(list("in other states with this cause, the check", messages.clone(), LINES_MAX));
    report::Cause {
        message: story.headline.clone(),
        runs: state_counts.values().sum(),
        faults: 1,
        story: parts.concat(),
        replay: story.crash.to_string(),
        crash: Some(CrashCause {
            fault: story.crash.fault(),
            states: state_counts.clone(),
            files: story.file.iter().cloned().chain(files).collect(),
            check_messages: story.symptom.iter().map(|it| it.message.clone()).chain(messages).collect(),
            calls: story.calls.clone(),
            remedy: story.mistake.map(Mistake::remedy),
        }),
        ..report::Cause::default()
    }
}

/// The files of a failure's directory, by name and contents.
fn files_of(Cause { story, .. }: &Cause, record: &Value) -> Vec<(String, Masked)> {
    let mut record = record.clone();
    record["crash"]["replay"] = story.crash.to_string().into();
    record["crash"]["file"] = story.file.as_deref().map(samestep_secrets::mask).into();
    let failure = json!({ "kind": story.crash.fault().name(), "message": story.headline });
    let saved = json!({ "version": 1, "replay": story.crash.to_string(), "failure": failure });
    vec![
        ("report.txt".to_owned(), Masked::text(&printable(&format!("{}\n{}", story.headline, story.full)))),
        ("report.json".to_owned(), Masked::json(&saved, &["replay", "kind"])),
        (RECORD.to_owned(), record_text(&record)),
    ]
}

const BUFFERED: &str = "earlier confirmations, because the command printed nothing before its last change. \
                        If it confirms single changes, let it flush its output after each";
