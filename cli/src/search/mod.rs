//! `samestep test`.

mod progress;

use std::cell::RefCell;
use std::num::{NonZeroU64, NonZeroUsize};

use samestep_compose::Project;
use samestep_sim::IterationControl;
use samestep_sim::command::{Doubt, Findings, Search, Verdict, new_seed};

use crate::args::TestArgs;
use crate::ending::Ending;
use crate::files::{Files, create_for_failures};
use crate::report::{Report, Shard};
use crate::terminal::{counted, note};
use crate::{Result, merge, signals};
use progress::{Narration, print_estimate};

/// Returns the exit code.
pub(crate) fn run(args: &TestArgs) -> Result<u8> {
    let master_seed = args.seed.or_else(|| args.time.map(|_| new_seed())).unwrap_or(0);
    let (number, count) = args.shard.unwrap_or((1, 1));
    let shard = Shard { number, count, strict: args.strict, ..Shard::default() };
    let empty = Report {
        master_seed: master_seed.to_string(),
        shard: Some(shard),
        is_strict: args.strict,
        ..Report::new()
    };
    let mut files = Files::find(args.project.selection(&args.files));
    if let Ok(files) = &mut files {
        args.report.iter().chain(&args.output).try_for_each(|path| files.hide(path))?;
        // A report can be in that directory. The search reports an error later.
        let _created = create_for_failures(&args.output.clone().unwrap_or_else(|| files.default_output()));
    }
    let ending = Ending { reports: &args.report, is_verbose: args.verbose };
    ending.conduct(empty.clone(), || search(args, &files?, master_seed, &empty, &ending))
}

fn search(
    args: &TestArgs,
    files: &Files,
    master_seed: u64,
    empty: &Report,
    ending: &Ending,
) -> Result<Report> {
    let (number, count) = args.shard.unwrap_or((1, 1));
    let mut directory = args.output.clone().unwrap_or_else(|| files.default_output());
    let project = files.load()?;
    signals::defer();
    directory.extend(args.shard.map(|(number, _)| format!("shard-{number}")));
    let output = files.output(&project, directory)?;

    let runs = args.runs.get().div_ceil(count);
    let length =
        args.time.map_or_else(|| counted(runs, "run"), |time| humantime::format_duration(time).to_string());
    note(&format!("{}: searching for {length}, with --seed {master_seed}", project.name()));
    let narration = Narration::new(args.verbose);
    files.overview(&project).into_iter().for_each(|line| narration.add(line));
    Files::print_images(&project);
    if !samestep_guest::tracks_dirty_pages() {
        narration.add(SLOW_MAPPINGS.to_owned());
    }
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
    let named = Report {
        project: project.name().to_owned(),
        replayer: output.replayer.clone(),
        images: project
            .images()
            .into_iter()
            .map(|(name, (id, _))| (project.masked(name), id.to_owned()))
            .collect(),
        ..empty.clone()
    };
    let digests = RefCell::default();
    let report_of = |findings: Findings| {
        let mut report = named.clone();
        let shard = report.shard.get_or_insert_default();
        shard.regressions = files.regressions().display().to_string();
        merge::digests::add(&mut digests.borrow_mut(), &project, &findings);
        shard.files.clone_from(&digests.borrow());
        shard.search = (findings.runs > 0 && findings.configuration != 0)
            .then(|| search_id(&project, &findings, args.seed.or(args.time.is_none().then_some(0))));
        let mut report = report.with_findings(findings);
        report.notes.extend(files.orphaned_regressions());
        // These come from the Compose file and the regression file, and not from a run.
        let notes = report.notes.iter_mut().flat_map(|note| [&mut note.key, &mut note.text]);
        for text in notes.chain(report.known.iter_mut().map(|known| &mut known.text)) {
            *text = project.masked(text);
        }
        report
    };
    let save = &|findings| ending.save(report_of(findings));
    let begin = &|pace: samestep_sim::command::Pace| Ok(print_estimate(project.name(), runs, args.time, pace));
    let findings = search
        .run(&output, narration.listener(project.clone()), begin, save, &|test| project.define(test))?;
    if findings.verdict == Verdict::Inconclusive(Doubt::NeverReady) || findings.runs == 0 {
        narration.print_withheld();
    }
    Ok(report_of(findings))
}

/// A hash of all that the shards of one search have in common.
fn search_id(project: &Project, findings: &Findings, seed: Option<u64>) -> String {
    let shared =
        (findings.configuration, findings.known.keys(), project.images(), seed, env!("CARGO_PKG_VERSION"));
    format!("{:08x}", crc32fast::hash(format!("{shared:?}").as_bytes()))
}

const SLOW_MAPPINGS: &str =
    "  note: large mapped files slow this search, because userfaultfd is denied or Linux is older than 6.7";
