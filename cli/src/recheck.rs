//! States the evidence about saved failures whose own runs pass. No number of runs proves a fix, so no text claims one.

use samestep_sim::command::{ExplainedRun, FixCheck, Note, NoteKind, OtherCause, Recheck, SavedResult};

use crate::terminal::{counted, printable};

/// The last sentence of a replay whose later `run` did not pass. A line without its comment has no saved cause.
pub(crate) fn failure_text(check: &FixCheck, run: &ExplainedRun, has_saved_cause: bool) -> String {
    let event = match check.recheck.is_back {
        _ if run.is_abandoned => "a run was abandoned",
        _ if !has_saved_cause => "a failure appeared",
        true => "the saved cause came back",
        false => "a failure with a different cause appeared",
    };
    let when = match check.recheck.runs {
        0 => "in a new search".to_owned(),
        runs => format!("after {}", counted(runs, "similar run")),
    };
    format!("The saved run passes, but {event} {when}. The report above shows that run.\n")
}

/// The evidence of a replay in which no run fails. `replayer` is the command that repeats it, and `searcher` the one for a search.
pub(crate) fn pass_text(check: &FixCheck, replayer: &str, searcher: &str) -> String {
    let recheck = &check.recheck;
    if recheck.is_back {
        return BACK_AS_KNOWN.to_owned();
    }
    let mut lines = vec![format!("The failure {}", evidence(recheck))];
    if check.searched > 0 {
        lines.push(extent_text(check));
        lines.extend(outage_text(check.outage_millis));
    }
    lines.extend(check.others.values().take(OTHERS_SHOWN_MAX).map(other_text));
    let longer = match recheck.runs_needed() {
        // Not each of the further runs will count.
        Some(runs) => format!("{replayer} --runs {}", (runs + runs / 4).next_multiple_of(16)),
        None if check.searched > 0 => format!("{searcher} --time 30m"),
        None => searcher.to_owned(),
    };
    lines.extend(match doubt(recheck) {
        Some(doubt) => Some(format!("{doubt} For a longer search, run:\n  {longer}")),
        None => (check.searched > 0).then(|| format!("For a longer search, run: {searcher} --time 30m")),
    });
    lines.join("\n") + "\n"
}

/// No search outlasts every timeout, so a pass names its limit. `None` without an outage.
pub(crate) fn outage_text(millis: u64) -> Option<String> {
    let time = match millis {
        0 => return None,
        1..1000 => format!("{millis} ms"),
        _ => format!("{}.{} s", millis / 1000, millis % 1000 / 100),
    };
    Some(format!("The longest outage lasted {time}. To test a longer timeout, raise `x-samestep.duration`."))
}

fn other_text(OtherCause { is_known, message }: &OtherCause) -> String {
    let reason = if *is_known { "`x-samestep.known` accepts" } else { "the same search found" };
    format!(
        "Runs with another cause, which {reason}, are no evidence: {}",
        printable(message.lines().next().unwrap_or_default())
    )
}

fn extent_text(check: &FixCheck) -> String {
    let runs = format!("Nor did it come back in a search of {}", counted(check.searched, "run"));
    let faults: Vec<&str> = check.faults.iter().map(|it| it.name()).collect();
    match faults[..] {
        [] => format!("{runs}. No fault acted in any run."),
        _ => format!("{runs}. These kinds of faults acted: {}.", faults.join(", ")),
    }
}

/// One summary of the saved failures of a search, and a detail for each if there are several.
pub(crate) fn notes(results: &[SavedResult], replays_lines: bool) -> Vec<Note> {
    let absent: Vec<&SavedResult> = results.iter().filter(|it| !it.recheck.is_back).collect();
    let unconfirmed = absent.iter().filter(|it| !it.recheck.is_enough()).count();
    let mut sentences = Vec::new();
    let mut notes = Vec::new();
    if absent.len() < results.len() {
        let failures = counted(results.len() - absent.len(), "saved failure");
        sentences.push(format!("{failures} passed in the saved run, but came back in another run."));
    }
    if let [only] = absent[..] {
        sentences.push(result_text(only));
    } else if let Some(fewest) = absent.iter().map(|it| it.recheck.runs).min() {
        let runs = counted(fewest, "similar run");
        sentences
            .push(format!("{} saved failures did not come back, each in at least {runs}.", absent.len()));
        sentences.push(match unconfirmed {
            0 => "An unchanged bug would have appeared with a probability of 95 %.".to_owned(),
            count => format!("For {count} of them, this does not confirm the fix: --verbose says why."),
        });
        notes.extend(absent.iter().map(|it| NoteKind::Detail.note(result_text(it))));
    }
    sentences.extend((unconfirmed > 0 && replays_lines).then(|| LONGER_SEARCH.to_owned()));
    let text = sentences.join(" ");
    // The search can still pass, because an old line must not fail CI forever.
    if unconfirmed > 0 {
        let failures = counted(unconfirmed, "saved failure");
        notes.push(NoteKind::NotChecked.note(format!("the fix of {failures}. {text}")));
    } else if !text.is_empty() {
        notes.push(NoteKind::SavedFailure.note(text));
    }
    notes
}

fn result_text(SavedResult { message, recheck, .. }: &SavedResult) -> String {
    let name: String = message.chars().take(MESSAGE_LETTERS_MAX).collect();
    let doubt = doubt(recheck).map_or_default(|doubt| format!(" {doubt}"));
    format!("The saved failure ({name}) {}{doubt}", evidence(recheck))
}

/// Continues a sentence whose subject is the failure.
fn evidence(recheck: &Recheck) -> String {
    let part = (recheck.counted < recheck.runs)
        .then(|| format!(", of which {} counted as evidence", recheck.counted));
    let before = recheck.before.map(|rate| {
        format!(" Before your change, {} of {} failed.", rate.failed, counted(rate.runs.into(), "such run"))
    });
    let runs = counted(recheck.runs, "similar run");
    format!("did not come back in {runs}{}.{}", part.unwrap_or_default(), before.unwrap_or_default())
}

/// `None` if an unchanged bug would have appeared.
fn doubt(recheck: &Recheck) -> Option<String> {
    let reason = match recheck.before {
        _ if recheck.is_enough() => return None,
        _ if recheck.is_idle => "the clients now end at once, or get no answers",
        _ if recheck.failed > recheck.runs / 2 => "other failures, known or not, have ended most runs",
        None => "the failure was saved without its rate",
        Some(rate) if rate.failed == 0 => "such runs did not show the failure before either",
        Some(_) if recheck.counted == 0 && recheck.runs >= TRIALS_MIN => "its faults no longer act",
        Some(_) => "the runs are too few",
    };
    Some(format!("This does not confirm the fix, because {reason}."))
}

const BACK_AS_KNOWN: &str =
    "The bug is still there: another run had the saved failure, which `x-samestep.known` accepts.\n";
const LONGER_SEARCH: &str =
    "For a longer search, pass the whole line from sim-regressions/ to `samestep replay`.";
/// Fewer runs can all lack a fault by chance.
const TRIALS_MIN: usize = 8;
const OTHERS_SHOWN_MAX: usize = 8;
const MESSAGE_LETTERS_MAX: usize = 100;
