//! `samestep flaky`: searches the thread orders and the delays of one test command.
//!
//! The command is the only client of a project. It gets its files and variables as in `samestep crash`, and has the search of
//! `samestep test`.

#![expect(clippy::disallowed_methods, reason = "the test gets the variables of its user")]

mod build;
mod cargo;
mod extent;
mod go;
mod regressions;
mod replay;
mod setup;

use std::cell::{Cell, RefCell};
use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use samestep_compose::Counts;
use samestep_guest::service::UNSUPPORTED_SANITIZER;
use samestep_sim::command::{Note, NoteKind, Pace};

use crate::args::{FlakyArgs, RESULTS, SearchArgs};
use crate::files::create_for_failures;
use crate::report::Report;
use crate::search::{Target, search};
use crate::terminal::{counted, note};
use crate::{Result, merge, signals};
pub(crate) use build::record_test;
use build::{Build, Program};
use extent::{Extent, warning_of_skips};
pub(crate) use replay::{is_failure, replay};
use setup::Setup;

/// The first run has run no test.
#[derive(Clone, Debug, Default)]
struct NoTest {
    /// The message of that run, if its runner has failed.
    failure: Option<String>,
}

/// Returns the exit code.
pub(crate) fn run(args: &FlakyArgs) -> Result<u8> {
    let empty = args.search.empty_report();
    let output = args.search.output.clone().unwrap_or_else(|| RESULTS.into());
    // A report can be in that directory. The search reports an error later.
    let _created = create_for_failures(&output);
    args.search.ending().conduct(empty.clone(), || search_all(args, output, &empty))
}

/// Searches each program in turn, until one does not pass.
fn search_all(args: &FlakyArgs, output: PathBuf, empty: &Report) -> Result<Report> {
    samestep_guest::check_support()?;
    let setup = Setup::new(args, &output)?;
    let build = Build::of(&setup.subject, setup.timeout)?;
    signals::defer();
    let directory = args.search.directory_in(output);
    let mut reports = Vec::new();
    let mut time_left = args.search.time;
    let mut tests = None;
    let mut notes = Vec::new();
    let mut no_test = NoTest::default();
    for (index, program) in build.programs.iter().enumerate() {
        let time = time_left.map(|time| time / u32::try_from(build.programs.len() - index).unwrap_or(1));
        let options = SearchArgs { fail_fast: true, time, ..args.search.clone() };
        let extent = Extent::of(program);
        let result = search_one(&setup, program, &extent, &options, &directory, empty);
        tests = tests.into_iter().chain(extent.counts()).reduce(Counts::plus);
        match result {
            Err(error) if error.is::<NoTest>() => {
                note(&format!("{}: no test ran", program.name));
                no_test.failure = no_test.failure.or(error.downcast::<NoTest>()?.failure);
                let text = format!("the test binary {} exited before its first test", program.name);
                notes.extend(extent.has_ended_early().then(|| NoteKind::Warning.note(text)));
            }
            Ok(report) if !report.has_failed() && report.reason.is_none() => {
                time_left = time_left.zip(time).map(|(left, used)| left.saturating_sub(used));
                reports.push((Path::new(""), report));
            }
            result => {
                let mut report = result?;
                let passed = reports
                    .iter()
                    .map(|(_, it)| format!("{} passed {}", it.project, counted(it.runs, "run")));
                report.notes.extend(passed.map(|text| NoteKind::Detail.note(text)));
                report.notes.extend(unsearched(&build.programs[index + 1..]));
                return Ok(report);
            }
        }
    }
    let Some((_, first)) = reports.first() else {
        return Ok(Report { reason: Some(no_test.to_string()), tests, notes, ..empty.clone() });
    };
    let Report { master_seed, shard, is_strict, replayer, .. } = first.clone();
    let mut sum =
        Report { master_seed, shard, is_strict, replayer, shards: Vec::new(), ..merge::sum::of(&reports) };
    sum.project = reports.iter().map(|(_, it)| it.project.as_str()).collect::<Vec<_>>().join(", ");
    sum.tests = tests;
    sum.notes.extend(notes.into_iter().chain(tests.and_then(warning_of_skips)));
    let longest = Duration::from_micros(sum.evidence.delay_micros.unwrap_or(0));
    let gaps = build.untried.into_iter().chain((longest < args.delay / 2).then_some(match sum.runs {
        RUNS_TO_FIRST_DELAY.. if longest.is_zero() => {
            "delays, because no run could have one, as with a single thread that uses no clock"
        }
        _ => "delays up to the limit of --delay, which need more runs",
    }));
    let gaps = gaps.chain(
        args.delay
            .is_zero()
            .then_some("races between two instructions, which need a --delay of at least 1ms"),
    );
    sum.notes.extend(gaps.map(|text| NoteKind::NotTried.note(text)));
    Ok(sum)
}

/// The replay of a fix runs only the binary that has failed, so the user must know of the others.
fn unsearched(programs: &[Program]) -> Option<Note> {
    let names = programs.iter().map(|it| it.name.as_str()).collect::<Vec<_>>().join(", ");
    let text = format!("the search ended before these test binaries: {names}");
    (!programs.is_empty()).then(|| NoteKind::Warning.note(text))
}

fn search_one(
    setup: &Setup,
    program: &Program,
    extent: &Extent,
    args: &SearchArgs,
    directory: &Path,
    empty: &Report,
) -> Result<Report> {
    let project = &setup.project(program)?;
    args.announce(project.name(), empty);
    let least = Cell::new(None);
    let duration = Cell::new(None);
    let advice = RefCell::new(None);
    let begin = &|pace: Pace<'_>| {
        program.refuse_builders(pace.files)?;
        if let Some(refusal) = pace.failure.filter(|it| it.contains(UNSUPPORTED_SANITIZER)) {
            return Err(refusal.into());
        }
        duration.set(pace.client_time);
        let (counts, has_failed) = (extent.counts(), pace.failure.is_some());
        // A failed test can end its runner before the summary. A retried test is among the passed ones.
        least.set(counts.map(|it| it.passed.saturating_add((has_failed && it.retried == 0).into())));
        let is_empty =
            counts.is_some_and(|it| it.passed == 0 && it.failed == 0 && (it.selects_none || !has_failed));
        if pace.failure.is_some() || is_empty || counts.is_some_and(|it| it.skipped > 0) {
            advice.replace(setup.advice_on_ports(pace.unserved_ports));
        }
        if is_empty {
            advice.borrow().iter().for_each(|advice| note(&advice.to_string()));
        }
        let failure =
            pace.failure.filter(|_| is_empty).map(|it| it.lines().next().unwrap_or_default().to_owned());
        if failure.is_some() {
            note(&format!("the output of the test runner ends with:\n{}", extent.last_output()));
        }
        if is_empty || program.only_lists() { Err(NoTest { failure }.into()) } else { Ok(()) }
    };
    let output = setup.output(program, directory.to_owned())?;
    let (regressions, other_regressions) = regressions::select(&setup.subject, program);
    let target = Target {
        project,
        output,
        regressions,
        other_regressions,
        listener: extent.listener(),
        begin,
        notes: Vec::new(),
    };
    let mut report = search(args, target, empty)?;
    for failure in report.causes.iter().flat_map(|it| &it.directory) {
        setup::add_first_run(failure.as_ref(), least.get(), duration.get());
    }
    report.notes.extend(extent.doubt());
    report.notes.extend(advice.take().filter(|_| !report.has_failed()));
    Ok(report)
}

impl fmt::Display for NoTest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.failure {
            Some(failure) => write!(
                f,
                "no test ran, and {failure}. Correct the error in the runner's output, or the name of the test"
            ),
            None => f.write_str(
                "no test ran. Check the name of the test, and that it is not skipped on the simulated machine",
            ),
        }
    }
}

impl std::error::Error for NoTest {}

/// A search has its first delay within this many runs.
const RUNS_TO_FIRST_DELAY: usize = 8;
