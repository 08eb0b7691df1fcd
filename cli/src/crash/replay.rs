//! `samestep replay` of a failure that `samestep crash` has saved.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use samestep_guest::service::Tracer;
use samestep_sim::command::LogLine;
use samestep_sim::crash::Action;

use super::baseline::Baseline;
use super::finding::Finding;
use super::node::{Node, Space, TIME_MAX};
use super::points::Crash;
use super::{export, saved};
use crate::Result;
use crate::args::ReplayArgs;
use crate::files::{RECORD, hide_from_failure, read_json};
use crate::replay::Verdict;
use crate::subject::{FORMAT, Subject};
use crate::terminal::{note, print, print_log_line, print_unmasked};

pub(crate) fn is_failure(directory: &Path) -> bool {
    read_json(&directory.join(RECORD)).is_ok_and(|record| record["crash"].is_object())
}

/// Returns the exit code.
pub(crate) fn replay(args: &ReplayArgs) -> Result<u8> {
    if args.gdb.is_some() || args.exec.is_some() || args.at.is_some() && args.strace.is_none() {
        return Err(
            "a failure of `samestep crash` has one moment and no services: use --export, --strace or --logs"
                .into(),
        );
    }
    let failure = Path::new(&args.failure);
    let record = read_json(&failure.join(RECORD))?;
    let saved = &record["crash"];
    if saved["format"].as_u64().is_some_and(|format| format > FORMAT) {
        return Err(
            format!("a later release of Samestep saved {}: upgrade to replay it", failure.display()).into()
        );
    }
    let (subject, crash) = Subject::of_record(&record, failure)
        .zip(saved["replay"].as_str().and_then(Crash::parse))
        .ok_or_else(|| {
            format!("{} is corrupt: run `samestep crash` again", failure.join(RECORD).display())
        })?;

    subject.warn_of_placeholders();
    let advice = subject.error_of_placeholders();
    let baseline = Baseline::run(subject).map_err(|error| match advice {
        Some(advice) => format!("{error}\n{advice}").into(),
        None => error,
    })?;
    let (crash, change) = saved::locate(&baseline, saved, crash);
    if let Some(change) = change {
        note(&format!(
            "warning: {change}, so this crash may differ from the saved one. To test a fix, run `samestep crash` again"
        ));
    }
    let finding = Finding::new(&baseline, &baseline.node, crash, saved["file"].as_str())?;
    let (verdict, text) = if finding.is_failure() {
        let text = format!("{}\n{}", finding.headline(), finding.details(LINES_MAX));
        (Verdict::Failed("the replayed crash".to_owned()), text)
    } else {
        let verdict = if change.is_some() {
            Verdict::Inconclusive("this other crash passes, but the bug may only have moved".to_owned())
        } else if finding.has_gap() {
            Verdict::Inconclusive("only a check can judge this state".to_owned())
        } else {
            Verdict::Passed(
                "this run passes. To test the other crashes, run `samestep crash` again".to_owned(),
            )
        };
        (verdict, format!("{}\n{}", finding.scene.event(), finding.excuses().concat()))
    };
    if let Some(directory) = &args.export {
        let is_new = |it: &&Path| *it != Path::new("") && it.symlink_metadata().is_err();
        let created = directory.ancestors().take_while(is_new).last();
        export::write(baseline.subject(), &finding, &text, directory)
            .map_err(|error| format!("cannot export to {}: {error}", directory.display()))?;
        for sibling in
            failure.join("..").read_dir()?.flatten().map(|entry| entry.path()).filter(|it| is_failure(it))
        {
            hide_from_failure(&sibling, created.unwrap_or(directory));
        }
        return Ok(0);
    }
    if let Some(program) = &args.strace {
        trace(&baseline, &finding, program == "check", args.at.unwrap_or_default())?;
    }
    if args.logs {
        let of_check =
            finding.check.iter().flat_map(|check| &check.output).map(|bytes| ("check", &bytes[..]));
        for (name, bytes) in
            (0..2).map(|index| ("command", finding.scene.aftermath.output(index))).chain(of_check)
        {
            String::from_utf8_lossy(bytes)
                .lines()
                .for_each(|line| print_unmasked(&format!("{name:<12} {}", line.replace('\t', "    "))));
        }
    }
    print(&text);
    Ok(baseline.subject().qualify(verdict, "crash").conclude())
}

/// Prints the system calls of the command until the crash, or those of the check.
fn trace(baseline: &Baseline, finding: &Finding<'_>, is_check: bool, start: Duration) -> Result<()> {
    let end = match finding.steps().last().filter(|_| !is_check) {
        Some(step) if matches!(step.action, Action::PartOfWrite { .. }) => step.time,
        Some(step) => step.time + RETURN_TIME,
        None => Duration::MAX,
    };
    let tracer = Tracer(Arc::new(move |time, text| {
        if (start..end).contains(&time) {
            print_log_line(LogLine { time, node: if is_check { "check" } else { "command" }, text });
        }
    }));
    let node = Node { tracer: Some(tracer), ..baseline.node.clone() };
    match finding.scene.crash {
        _ if is_check && finding.check.is_none() => {
            return Err("this search had no --check: use --strace alone".into());
        }
        _ if is_check => drop(node.run_check(&finding.scene.aftermath)?),
        Crash::FullDisk(fill) => drop(baseline.run_on_full_disk(&node, Space::Until(fill))?),
        Crash::Kill { .. } | Crash::PowerCut { .. } => drop(node.run_command(Space::Unlimited, TIME_MAX)?),
    }
    Ok(())
}

/// A call returns within this time after its change of the disk. The next change takes longer.
const RETURN_TIME: Duration = Duration::from_micros(20);
const LINES_MAX: usize = 40;
