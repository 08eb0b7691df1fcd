//! `samestep test`, and the search that `samestep flaky` shares with it.

mod progress;

use std::cell::RefCell;
use std::num::{NonZeroU64, NonZeroUsize};
use std::path::PathBuf;

use samestep_compose::Project;
use samestep_sim::IterationControl;
use samestep_sim::command::{Doubt, Findings, Listener, Note, Output, Pace, Search, new_seed};

use crate::args::{SearchArgs, TestArgs};
use crate::ending::Ending;
use crate::files::{Files, create_for_failures};
use crate::report::{Report, Shard};
use crate::terminal::{counted, note};
use crate::{Result, merge, signals};
use progress::{StartupLog, print_estimate};

/// A loaded project, and the destinations of its failures.
pub(crate) struct Target<'a> {
    pub(crate) project: &'a Project,
    pub(crate) output: Output,
    pub(crate) regressions: PathBuf,
    /// See [`Search::other_regressions`].
    pub(crate) other_regressions: Vec<PathBuf>,
    /// Gets the output of the run without faults.
    pub(crate) listener: Listener,
    /// Follows that run. An error ends the search.
    pub(crate) begin: &'a dyn Fn(Pace<'_>) -> Result<()>,
    pub(crate) notes: Vec<Note>,
}

impl SearchArgs {
    /// The report before the first run. It has the master seed.
    pub(crate) fn empty_report(&self) -> Report {
        let master_seed = self.seed.or_else(|| self.time.map(|_| new_seed())).unwrap_or(0);
        let (number, count) = self.shard.unwrap_or((1, 1));
        let shard = Shard { number, count, strict: self.strict, ..Shard::default() };
        Report {
            master_seed: master_seed.to_string(),
            shard: Some(shard),
            is_strict: self.strict,
            ..Report::new()
        }
    }

    pub(crate) fn ending(&self) -> Ending<'_> {
        Ending { reports: &self.report, is_verbose: self.verbose }
    }

    /// The part of `output` that has the failures of this shard.
    pub(crate) fn directory_in(&self, mut output: PathBuf) -> PathBuf {
        output.extend(self.shard.map(|(number, _)| format!("shard-{number}")));
        output
    }

    pub(crate) fn announce(&self, name: &str, empty: &Report) {
        let length = self.time.map_or_else(
            || counted(self.own_runs(), "run"),
            |time| humantime::format_duration(time).to_string(),
        );
        note(&format!("{name}: the search takes up to {length}, with --seed {}", empty.master_seed));
    }

    /// The runs of this shard.
    fn own_runs(&self) -> usize {
        self.runs.get().div_ceil(self.shard.map_or(1, |(_, count)| count))
    }
}

/// Returns the exit code.
pub(crate) fn run(TestArgs { files, project, search: args }: &TestArgs) -> Result<u8> {
    let empty = args.empty_report();
    let mut files = Files::find(project.selection(files));
    if let Ok(files) = &mut files {
        args.report.iter().chain(&args.output).try_for_each(|path| files.hide(path))?;
        // A report can be in that directory. The search reports an error later.
        let _created = create_for_failures(&args.output.clone().unwrap_or_else(|| files.default_output()));
    }
    args.ending().conduct(empty.clone(), || search_files(args, &files?, &empty))
}

fn search_files(args: &SearchArgs, files: &Files, empty: &Report) -> Result<Report> {
    let project = &files.load()?;
    signals::defer();
    let output = files
        .output(project, args.directory_in(args.output.clone().unwrap_or_else(|| files.default_output())))?;
    args.announce(project.name(), empty);
    let startup_log = StartupLog::new(args.verbose);
    files.overview(project).into_iter().for_each(|line| startup_log.add(line));
    Files::print_images(project);
    if !samestep_guest::tracks_dirty_pages() {
        startup_log.add(SLOW_MAPPINGS.to_owned());
    }
    let target = Target {
        project,
        output,
        regressions: files.regressions(),
        other_regressions: Vec::new(),
        listener: startup_log.listener(),
        begin: &|_| Ok(()),
        notes: files.orphaned_regressions(),
    };
    let report = search(args, target, empty)?;
    if report.reason_kind == Some(Doubt::NeverReady) || report.runs == 0 {
        startup_log.print_withheld();
    }
    Ok(report)
}

/// Saves the reports after each find. `empty` is from [`SearchArgs::empty_report`].
pub(crate) fn search(args: &SearchArgs, target: Target<'_>, empty: &Report) -> Result<Report> {
    let Target { project, output, regressions, other_regressions, listener, begin, notes } = target;
    let runs = args.own_runs();
    let search = Search {
        name: project.name().to_owned(),
        control: args.time.map_or(IterationControl::FixedCount(runs), IterationControl::TimeLimit),
        master_seed: empty.master_seed.parse()?,
        shard: args.shard.unwrap_or((1, 1)),
        jobs: args.jobs.map(NonZeroUsize::get),
        regressions: regressions.clone(),
        other_regressions,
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
            .map(|(name, (id, _))| (samestep_secrets::mask(name), id.to_owned()))
            .collect(),
        ..empty.clone()
    };
    let digests = RefCell::default();
    let report_of = |findings: Findings| {
        let mut report = named.clone();
        let shard = report.shard.get_or_insert_default();
        shard.regressions = regressions.display().to_string();
        merge::digests::add(&mut digests.borrow_mut(), project, &findings);
        shard.files.clone_from(&digests.borrow());
        shard.search = (findings.runs > 0 && findings.configuration != 0)
            .then(|| search_id(project, &findings, args.seed.or(args.time.is_none().then_some(0))));
        let mut report = report.with_findings(findings);
        report.notes.extend_from_slice(&notes);
        report
    };
    let save = &|findings| args.ending().save(report_of(findings));
    let begin = &|pace: Pace<'_>| begin(pace).map(|()| print_estimate(project.name(), runs, args.time, pace));
    let findings = search.run(&output, listener, begin, save, &|test| project.define(test))?;
    Ok(report_of(findings))
}

/// A hash of all that the shards of one search have in common.
fn search_id(project: &Project, findings: &Findings, seed: Option<u64>) -> String {
    let shared = (
        findings.configuration,
        findings.known.iter().map(|it| &it.text).collect::<Vec<_>>(),
        project.images(),
        seed,
        env!("CARGO_PKG_VERSION"),
    );
    format!("{:08x}", crc32fast::hash(format!("{shared:?}").as_bytes()))
}

const SLOW_MAPPINGS: &str =
    "  note: large mapped files slow this search, because userfaultfd is denied or Linux is older than 6.7";
