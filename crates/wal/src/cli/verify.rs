//! `verify`: reports each problem with its location, the loss and the remedy.

use std::io::Write;
use std::path::PathBuf;

use serde_json::json;

use super::{Failed, Outcome, Output, finding_json, open_for_reading, survey};
use crate::verify::{Depth, Severity};

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The directory of the log.
    dir: PathBuf,
    /// Print one JSON object instead of text.
    #[arg(long)]
    json: bool,
}

pub(super) fn run(args: &Args) -> Result<Outcome, Failed> {
    let survey = survey(&mut open_for_reading(&args.dir)?, Depth::Frames, |_, _| Ok(()))?;
    let outcome = survey.outcome();
    let (segments, frames) = (survey.summary.segments.len(), survey.summary.frames);
    let bytes = survey.summary.bytes;
    let mut out = Output;
    if args.json {
        let value = json!({
            "is_sound": outcome == Outcome::Sound,
            "is_in_use": survey.is_in_use,
            "segments": segments,
            "frames": frames,
            "bytes": bytes,
            "findings": survey.findings.iter().map(finding_json).collect::<Vec<_>>(),
        });
        writeln!(out, "{value:#}")?;
        return Ok(outcome);
    }
    if survey.is_in_use {
        writeln!(out, "in use: another process has the log open; its newest records may be incomplete")?;
    }
    for finding in &survey.findings {
        writeln!(out, "{:7} {finding}", finding.severity())?;
        writeln!(out, "        lost: {}", finding.loss())?;
        writeln!(out, "        do:   {}", finding.advice())?;
    }
    let verdict = if outcome == Outcome::Sound {
        "sound".to_owned()
    } else {
        let (corruption, warnings) = (survey.count(Severity::Damage), survey.count(Severity::Warning));
        let [cases, plural] = [corruption, warnings].map(|count| if count == 1 { "" } else { "s" });
        format!("{corruption} case{cases} of corruption, {warnings} warning{plural}")
    };
    writeln!(out, "{verdict}: {segments} segments, {frames} frames, {bytes} bytes")?;
    Ok(outcome)
}
