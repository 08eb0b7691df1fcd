//! `verify`: prints every problem with its location, loss and remedy.

use std::io::{self, Write};

use samestep_lmdb_log::OpenError;
use serde_json::{Value, json};

use super::play::{chain, of_play};
use super::{Failed, Outcome, Output, PierArgs, counted, of_pier, print_json, progress_bar, text_of};
use crate::machine::{Budget, NockMachine};
use crate::play::{MugCheck, PlayError, PlayOptions, Start, play};
use crate::vere::maintain::{MaintainError, refuse_unknown};
use crate::vere::{Access, Depth, Finding, Pier, PierError, Problem, Severity, Verified, verify};

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(flatten)]
    pier: PierArgs,
    /// Check pages and the bounds of epochs only. Reads no event.
    #[arg(long)]
    quick: bool,
    /// Also replay the log, and check the mug of every event. Takes as long as `play --full`.
    #[arg(long, conflicts_with = "quick")]
    replay: bool,
}

pub(super) fn run(args: &Args) -> Result<Outcome, Failed> {
    let pier = match args.pier.open(Access::Read) {
        Ok(pier) => pier,
        Err(Failed::Pier(error)) if of_pier(&error) == Outcome::Findings => return corrupt(args, &error),
        Err(failed) => return Err(failed),
    };
    let depth = if args.quick { Depth::Pages } else { Depth::Events };
    let bar = progress_bar(0);
    let mut verified = verify(&pier, depth, |number, last| {
        if number.is_multiple_of(1024) {
            bar.set_length(last);
            bar.set_position(number);
        }
    })?;
    bar.finish_and_clear();
    let unchecked = if args.replay { replay(&pier, &mut verified) } else { Some(NO_REPLAY.to_owned()) };
    let unchecked: Vec<String> = args
        .quick
        .then(|| "events: run without --quick to check them".to_owned())
        .into_iter()
        .chain(match refuse_unknown(&pier.log_dir()) {
            Err(MaintainError::Refused(newer)) => Some(format!("files of a newer version: {newer}")),
            _ => None,
        })
        .chain(unchecked)
        .collect();
    pier.check_still_alone()?;
    let is_unreadable = |finding: &Finding| matches!(finding.problem, Problem::Unreadable { .. });
    let outcome = if verified.findings.iter().any(is_unreadable) {
        Outcome::Disk
    } else if verified.is_sound() {
        Outcome::Sound
    } else {
        Outcome::Findings
    };
    if args.pier.json {
        print_json(&json!({
            "is_sound": verified.is_sound(),
            "events": verified.events,
            "epochs": verified.survey.epochs.len(),
            "findings": verified.findings.iter().map(finding_json).collect::<Vec<_>>(),
            "not_checked": unchecked,
        }))?;
        return Ok(outcome);
    }
    let mut out = Output;
    for finding in &verified.findings {
        writeln!(out, "{:7} {finding}", finding.severity())?;
        writeln!(out, "        lost: {}", finding.problem.loss())?;
        writeln!(out, "        do:   {}", finding.problem.advice())?;
    }
    let count = |severity| verified.findings.iter().filter(|finding| finding.severity() == severity).count();
    let verdict = if verified.is_sound() {
        "sound".to_owned()
    } else {
        let cases = counted(count(Severity::Damage) as u64, "case");
        format!("{cases} of corruption, {}", counted(count(Severity::Warning) as u64, "warning"))
    };
    let epochs = counted(verified.survey.epochs.len() as u64, "epoch");
    writeln!(out, "{verdict}: {epochs}, {} read", counted(verified.events, "event"))?;
    for what in unchecked {
        writeln!(out, "not checked: {what}")?;
    }
    Ok(outcome)
}

/// Replays the log from the earliest state, and adds a finding if the mugs differ from the recorded ones.
///
/// Returns a description of the part that could not be checked.
fn replay(pier: &Pier, verified: &mut Verified) -> Option<String> {
    let first = verified.survey.first().unwrap_or(1);
    let start = if first <= 1 { Start::First } else { Start::Nearest };
    let options = PlayOptions::default().start(start).mugs(MugCheck::Soft);
    let played = play(pier, NockMachine::new(Budget::default()), None, &options, &mut ());
    let why = match played {
        Ok((_, report)) => {
            let found = report.replay;
            let unchecked = (found.start >= first).then(|| {
                format!("mugs of events up to {}: there is no earlier state to replay from", found.start)
            });
            let Some(first) = found.first_divergence else { return unchecked };
            match found.diverged {
                1 => {
                    format!("{first}; the mugs of all other events match, so only this recorded one is wrong")
                }
                count => format!("{first}; in total, {count} recorded mugs differ"),
            }
        }
        Err(PlayError::Empty) => return None,
        Err(error @ PlayError::Refused(_)) => return Some(format!("mugs of all events: {error}")),
        Err(error @ PlayError::NoStart { .. }) => {
            return Some(format!(
                "mugs of events: {}; a replay cannot start from Vere's own snapshots",
                chain(&error)
            ));
        }
        // Corruption of the log is already among the findings.
        Err(error) if of_play(&error) == Outcome::Findings && !verified.is_sound() => {
            return Some(format!("mugs of all events: {}", chain(&error)));
        }
        Err(error) => chain(&error),
    };
    verified.findings.push(Finding { path: pier.log_dir(), problem: Problem::Replay { why } });
    None
}

const NO_REPLAY: &str = "mugs of events: pass --replay to check them";

const ADVICE: &str = "restore the file from a copy, or `salvage` what is readable into a new pier";

/// Reports a pier whose disk version cannot be read.
fn corrupt(args: &Args, error: &PierError) -> Result<Outcome, Failed> {
    let mut why = error.to_string();
    if let Some(source) = std::error::Error::source(error) {
        why = format!("{why}: {source}");
    }
    let problem = match error {
        PierError::Open { source: OpenError::NewerVersion { found }, .. } => {
            Some(Problem::NewerLmdbVersion { found: *found })
        }
        PierError::Open { source: OpenError::Io(source), .. } if source.kind() == io::ErrorKind::NotFound => {
            Some(Problem::NoDataFile { first: 1, last: None })
        }
        _ => None,
    };
    let severity = problem.as_ref().map_or(Severity::Damage, Problem::severity);
    let advice = problem.as_ref().map_or(ADVICE, Problem::advice);
    if args.pier.json {
        let lost = if severity == Severity::Damage { "the content of the file" } else { "nothing" };
        let finding = json!({ "severity": severity.to_string(), "invariant": 1, "what": why, "lost": lost,
            "advice": advice });
        print_json(&json!({ "is_sound": false, "events": 0, "epochs": 0, "findings": [finding],
            "not_checked": ["all else"] }))?;
    } else {
        writeln!(Output, "{severity:7} {why}\n        do:   {advice}")?;
    }
    Ok(Outcome::Findings)
}

fn finding_json(finding: &Finding) -> Value {
    json!({
        "severity": finding.severity().to_string(),
        "invariant": finding.problem.invariant(),
        "path": text_of(&finding.path),
        "what": finding.problem.to_string(),
        "lost": finding.problem.loss(),
        "advice": finding.problem.advice(),
    })
}
