//! `samestep test`.

use std::collections::BTreeSet;
use std::num::{NonZeroU64, NonZeroUsize};
use std::sync::Mutex;

use samestep_compose::Project;
use samestep_sim::IterationControl;
use samestep_sim::command::{Doubt, Findings, Listener, NoteKind, Search, Verdict, new_seed};

use crate::args::TestArgs;
use crate::files::Files;
use crate::report::{Report, Shard};
use crate::terminal::{counted, note, print};
use crate::{Result, signals};

/// Returns the exit code.
pub(crate) fn run(args: &TestArgs) -> Result<u8> {
    let master_seed = args.seed.or_else(|| args.time.map(|_| new_seed())).unwrap_or(0);
    let (number, count) = args.shard.unwrap_or((1, 1));
    let shard = Shard { number, count, strict: args.strict, ..Shard::default() };
    let mut report = Report { master_seed: master_seed.to_string(), ..Report::unended(Some(shard.clone())) };
    let mut files = Files::find(args.project.selection(&args.files));
    if let Ok(files) = &mut files {
        args.report.iter().chain(&args.output).try_for_each(|path| files.hide(path))?;
    }
    // A wrong path must not cost a search, and the pass of an earlier search must not outlive an error or a signal.
    report.write(&args.report)?;
    signals::install()?;
    let files = files?;
    let mut directory = args.output.clone().unwrap_or_else(|| files.default_output());
    let project = files.load()?;
    signals::defer();
    directory.extend(args.shard.map(|(number, _)| format!("shard-{number}")));
    let output = files.output(&project, directory)?;

    let runs = args.runs.get().div_ceil(count);
    let length =
        args.time.map_or_else(|| counted(runs, "run"), |time| humantime::format_duration(time).to_string());
    note(&format!("{}: searching for {length}, with --seed {master_seed}", project.name()));
    files.overview(&project).iter().for_each(|line| note(line));
    if !samestep_guest::tracks_dirty_pages() {
        note(
            "  note: large mapped files slow this search, because userfaultfd is denied or Linux is older than 6.7",
        );
    }
    note("  the run without faults comes first:");
    let search = Search {
        name: project.name().to_owned(),
        control: args.time.map_or(IterationControl::FixedCount(runs), IterationControl::TimeLimit),
        master_seed,
        shard: (number, count),
        jobs: args.jobs.map(NonZeroUsize::get),
        regressions: files.regressions(),
        shrink_budget: args.shrink,
        stops_at_first_failure: args.fail_fast,
        has_short_runs: project.has_short_runs(),
        repeat_every: args.repeat_every.map(NonZeroU64::get),
        snapshots: Project::SNAPSHOTS,
    };
    let findings = search.run(&output, phase_printer(), &|test| project.define(test))?;

    let doubt = if let Verdict::Inconclusive(doubt) = findings.verdict {
        Some(doubt)
    } else {
        signals::is_received().then_some(Doubt::Stopped)
    };
    let doubt = doubt.map(|doubt| doubt.to_string());
    let has_failed = findings.verdict == Verdict::Failed;
    let search = (findings.runs > 0 && findings.configuration != 0)
        .then(|| search_id(&project, &findings, args.seed.or(args.time.is_none().then_some(0))));
    report.shard = Some(Shard {
        search,
        doubt: doubt.clone(),
        regressions: files.regressions().display().to_string(),
        ..shard
    });
    let mut report = Report { project: project.name().to_owned(), replayer: output.replayer, ..report }
        .with_findings(findings);
    report.notes.extend(doubt.iter().filter(|_| has_failed).map(|doubt| NoteKind::Warning.note(doubt)));
    report.judge(has_failed, doubt, args.strict);
    print(&report.text());
    report.write(&args.report)?;
    Ok(report.exit_code())
}

/// Prints the course of the run without faults. A line that differs from an earlier one only in numbers is left out.
fn phase_printer() -> Listener {
    let seen = Mutex::new(BTreeSet::new());
    Listener::new(move |line| {
        if line.node != Project::NARRATOR {
            return;
        }
        let (subject, rest) = line.text.split_once(' ').unwrap_or((line.text, ""));
        let shape = (subject.to_owned(), rest.replace(char::is_numeric, ""));
        if seen.lock().is_ok_and(|mut seen| seen.insert(shape)) {
            note(&format!("  {:>8.3}s  {}", line.time.as_secs_f64(), line.text));
        }
    })
}

/// A hash of all that the shards of one search have in common.
fn search_id(project: &Project, findings: &Findings, seed: Option<u64>) -> String {
    let shared =
        (findings.configuration, findings.known.keys(), project.images(), seed, env!("CARGO_PKG_VERSION"));
    format!("{:08x}", crc32fast::hash(format!("{shared:?}").as_bytes()))
}
