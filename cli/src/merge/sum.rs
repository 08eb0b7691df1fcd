//! Adds up the reports of shards. They ran side by side, so run `n` of one counts as `n` runs of each.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use samestep_sim::command::{Note, NoteKind, SavedResult, TestKind, key_of_text};

use super::Input;
use crate::report::{Cause, Report, VERSION, Verdict};

/// The sum without its causes and its verdict.
pub(crate) fn of(inputs: &[Input]) -> Report {
    let all = || inputs.iter().map(|(_, report)| report);
    let named = all().find(|it| !it.replayer.is_empty());
    let mut sum = Report {
        version: VERSION,
        kind: all().map(|it| it.kind).find(|it| *it != TestKind::default()).unwrap_or_default(),
        date: all().map(|it| &it.date).max().cloned().unwrap_or_default(),
        images: all().flat_map(|it| it.images.clone()).collect(),
        shards: all().map(Report::summary).collect(),
        project: named.or(all().next()).map_or_default(|it| it.project.clone()),
        replayer: named.map_or("samestep replay", |it| &it.replayer).to_owned(),
        abandoned: grouped(
            all().flat_map(|it| it.abandoned.clone()),
            |it| key_of_text(&it.message),
            |sum, it| add(&mut sum.runs, it.runs),
        ),
        known: grouped(
            all().flat_map(|it| it.known.clone()),
            |it| it.text.clone(),
            |sum, it| {
                add(&mut sum.runs, it.runs);
                sum.message = sum.message.take().or(it.message);
            },
        ),
        properties: grouped(
            all().flat_map(|it| &it.properties),
            |it| (&it.kind, &it.name),
            |sum, it| {
                if it.status > sum.status {
                    *sum = it;
                }
            },
        )
        .into_iter()
        .cloned()
        .collect(),
        strategies: grouped(
            all().flat_map(|it| it.strategies.clone()),
            |it| it.name.clone(),
            |sum, it| {
                add(&mut sum.runs, it.runs);
                add(&mut sum.failed_runs, it.failed_runs);
                sum.events = sum.events.saturating_add(it.events);
                sum.simulated_seconds = sum.simulated_seconds.saturating_add(it.simulated_seconds);
            },
        ),
        behaviours: behaviours(inputs),
        notes: notes(inputs),
        tests: all().filter_map(|it| it.tests).min_by_key(|it| (it.passed, it.failed, it.skipped)),
        ..Report::default()
    };
    for report in all() {
        add(&mut sum.runs, report.runs);
        add(&mut sum.saved_runs, report.saved_runs);
        add(&mut sum.failed_runs, report.failed_runs);
        sum.fails_without_faults |= report.fails_without_faults;
        sum.signalled.extend(report.signalled.clone());
        sum.evidence.absorb(report.evidence.clone());
        if let Some(coverage) = &report.coverage {
            sum.coverage.get_or_insert_default().absorb(coverage.clone());
        }
        sum.combinations = sum.combinations.max(report.combinations);
        for (service, counts) in &report.faults {
            let totals = sum.faults.entry(service.clone()).or_default();
            for (kind, runs) in counts {
                add(totals.entry(kind.clone()).or_default(), *runs);
            }
        }
    }
    sum.saved_results = saved_results(inputs);
    sum.notes.extend(sum.evidence.notes());
    if let Some(combinations) = &mut sum.combinations {
        // Reports of release 0.1.1 have only the number.
        combinations.tried = combinations.tried.max(sum.evidence.combinations.len());
    }
    sum
}

/// Each cause once, with its shortest story, and the report that has this story.
pub(super) fn causes<'a>(inputs: &[Input<'a>]) -> Vec<(&'a Path, Cause)> {
    let all = inputs.iter().flat_map(|(path, report)| {
        report.causes.iter().map(move |cause| {
            // A report of a release has only the parts of that line.
            let is_old = report.shard.is_none() && report.verdict == Verdict::Failed;
            let regression = cause
                .regression
                .clone()
                .or_else(|| is_old.then(|| format!("{} # {}", cause.replay, cause.message)));
            (
                *path,
                Cause {
                    regression,
                    first_run: cause.first_run.saturating_mul(inputs.len()),
                    ..cause.clone()
                },
            )
        })
    });
    let ids: BTreeMap<_, _> = inputs
        .iter()
        .flat_map(|(_, it)| &it.causes)
        .filter_map(|it| Some((key_of_text(&it.message), it.id.as_ref()?)))
        .collect();
    let key = |cause: &Cause| {
        cause
            .id
            .as_ref()
            .or_else(|| ids.get(&key_of_text(&cause.message)).copied())
            .or(cause.known_entry.as_ref())
            .unwrap_or(&cause.message)
            .clone()
    };
    let length = |it: &Cause| (it.story.is_empty(), it.faults, it.story.lines().count(), it.replay.len());
    // A cause that the regression file had before needs no second line.
    let was_saved = |it: &Cause| it.regression.is_none() && !it.story.is_empty();
    let mut causes = grouped(
        all,
        |(_, cause)| key(cause),
        |best, mut other| {
            if length(&other.1) < length(&best.1) {
                std::mem::swap(best, &mut other);
            }
            add(&mut best.1.runs, other.1.runs);
            best.1.first_run = best.1.first_run.min(other.1.first_run);
            best.1.regression.take_if(|_| was_saved(&other.1));
        },
    );
    causes.sort_by_key(|(_, cause)| cause.first_run);
    causes
}

/// Reports only count their behaviours, so this is the curve of the leading shard.
fn behaviours(inputs: &[Input]) -> Vec<[usize; 2]> {
    let all = inputs.iter().flat_map(|(_, report)| &report.behaviours);
    let mut points: Vec<_> = all.map(|[run, total]| [run.saturating_mul(inputs.len()), *total]).collect();
    points.sort_unstable();
    points.dedup_by(|next, last| next[1] <= last[1]);
    points
}

/// A failure can come back in another shard than the one that has repeated its line.
fn saved_results(inputs: &[Input]) -> Vec<SavedResult> {
    let causes = || inputs.iter().flat_map(|(_, report)| &report.causes);
    let ids: BTreeSet<&String> = causes().filter_map(|cause| cause.id.as_ref()).collect();
    let keys: BTreeSet<String> = causes().map(|cause| key_of_text(&cause.message)).collect();
    let mut results: Vec<_> = inputs.iter().flat_map(|(_, report)| report.saved_results.clone()).collect();
    for SavedResult { message, id, recheck } in &mut results {
        recheck.is_back |=
            id.as_ref().is_some_and(|id| ids.contains(id)) || keys.contains(&key_of_text(message));
    }
    results.sort();
    results
}

/// Each fact once. A fault is untried only if no shard has tried it, and the statistics of one shard do not describe all.
fn notes(inputs: &[Input]) -> Vec<Note> {
    let searched = inputs.iter().filter(|(_, report)| report.runs > 0).count();
    let all = inputs.iter().flat_map(|(_, report)| {
        // The sum of the evidence gives these again.
        let derived = report.evidence.notes();
        report.notes.iter().filter(move |note| !derived.contains(note)).map(|note| (note.clone(), 1))
    });
    let notes = grouped(all, |(note, _)| (note.kind, note.key.clone()), |(_, shards), _| *shards += 1);
    let is_kept = |(note, shards): &(Note, usize)| match note.kind {
        NoteKind::Warning | NoteKind::SavedFailure | NoteKind::NotChecked => true,
        // The gaps are those of one shard, as their number of runs shows.
        NoteKind::Progress if note.key == "gaps" => true,
        NoteKind::NotTried | NoteKind::Detail | NoteKind::Progress => *shards >= searched,
    };
    notes.into_iter().filter(is_kept).map(|(note, _)| note).collect()
}

/// One item for each key, in the order of the keys.
fn grouped<T, K: Ord>(
    items: impl Iterator<Item = T>,
    key: impl Fn(&T) -> K,
    absorb: impl Fn(&mut T, T),
) -> Vec<T> {
    let mut groups = BTreeMap::new();
    for item in items {
        match groups.entry(key(&item)) {
            Entry::Vacant(entry) => _ = entry.insert(item),
            Entry::Occupied(entry) => absorb(entry.into_mut(), item),
        }
    }
    groups.into_values().collect()
}

/// A file can have any number.
const fn add(sum: &mut usize, count: usize) {
    *sum = sum.saturating_add(count);
}
