//! `samestep flaky`: searches the thread orders and the delays of one test command.
//!
//! The command is the only client of a project. It gets its files and variables as in `samestep crash`, and has the search of
//! `samestep test`.

#![expect(clippy::disallowed_methods, reason = "the test gets the variables of its user")]

mod build;
mod setup;
mod tally;

use std::cell::Cell;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use samestep_compose::LoneCommand;
use samestep_sim::command::{Listener, Note, NoteKind, Pace};

use crate::args::{FlakyArgs, RESULTS, ReplayArgs, SearchArgs};
use crate::files::{RECORD, create_for_failures, read_json};
use crate::report::{INCONCLUSIVE, Report};
use crate::search::{Target, search};
use crate::terminal::{counted, note, print, word};
use crate::{Result, merge, signals};
pub(crate) use build::record_test;
use build::{Build, Program};
use setup::Setup;
use tally::Tally;

/// The first run has passed without running a test.
#[derive(Debug)]
struct NoTest;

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
    for (index, program) in build.programs.iter().enumerate() {
        let time = time_left.map(|time| time / u32::try_from(build.programs.len() - index).unwrap_or(1));
        let options = SearchArgs { fail_fast: true, time, ..args.search.clone() };
        match search_one(&setup, program, &options, &directory, empty) {
            Err(error) if error.is::<NoTest>() => note(&format!("{}: no test ran", program.name)),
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
        return Ok(Report { reason: Some(NoTest.to_string()), ..empty.clone() });
    };
    let Report { master_seed, shard, is_strict, replayer, .. } = first.clone();
    let mut sum =
        Report { master_seed, shard, is_strict, replayer, shards: Vec::new(), ..merge::sum::of(&reports) };
    sum.project = reports.iter().map(|(_, it)| it.project.as_str()).collect::<Vec<_>>().join(", ");
    let longest = Duration::from_micros(sum.evidence.delay_micros.unwrap_or(0));
    let gaps = build.untried.into_iter().chain((longest < args.delay / 2).then_some(match sum.runs {
        RUNS_TO_FIRST_DELAY.. if longest.is_zero() => {
            "delays, because no run could have one, as with a single thread that waits for no timer"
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
    args: &SearchArgs,
    directory: &Path,
    empty: &Report,
) -> Result<Report> {
    let project = &setup.project(program)?;
    args.announce(project.name(), empty);
    let (tally, listener) = tallied();
    let passed = Cell::new(None);
    let begin = &|pace: Pace<'_>| {
        program.refuse_builders(pace.files)?;
        let tally = tally();
        passed.set(tally.passed().map(|count| count.saturating_add(pace.has_failed.into())));
        let is_empty = tally.passed() == Some(0) && (tally.selects_none || !pace.has_failed);
        if is_empty || program.only_lists() { Err(NoTest.into()) } else { Ok(()) }
    };
    let output = setup.output(program, directory.to_owned())?;
    let target = Target {
        project,
        output,
        regressions: setup.regressions(program),
        listener,
        begin,
        notes: Vec::new(),
    };
    let mut report = search(args, target, empty)?;
    match passed.get() {
        Some(count) => report
            .causes
            .iter()
            .flat_map(|it| &it.directory)
            .for_each(|it| setup::add_test_count(it.as_ref(), count)),
        None => report.notes.push(
            NoteKind::NotChecked
                .note("whether a test ran, because the output has no summary of a known test runner"),
        ),
    }
    Ok(report)
}

/// A function that returns the tally so far, and the listener that fills it.
fn tallied() -> (impl Fn() -> Tally, Listener) {
    let tally = Arc::new(Mutex::new(Tally::default()));
    let filled = Arc::clone(&tally);
    (
        move || tally.lock().map(|it| it.clone()).unwrap_or_default(),
        Listener::new(move |line| filled.lock().iter_mut().for_each(|it| it.read_line(line.text))),
    )
}

pub(crate) fn is_failure(directory: &Path) -> bool {
    read_json(&directory.join(RECORD)).is_ok_and(|record| record["flaky"].is_object())
}

/// `samestep replay` of a failure that this command has saved. It builds the test again. Returns the exit code.
pub(crate) fn replay(mut args: ReplayArgs) -> Result<u8> {
    if args.export.is_some() {
        return Err("a failure of `samestep flaky` has no crash to export: look at its files with `--exec -- COMMAND`".into());
    }
    samestep_guest::check_support()?;
    let failure = PathBuf::from(&args.failure);
    let (line, directory) = crate::replay::saved_in(&failure)?;
    let (mut setup, id) = Setup::of_failure(&failure, !args.serve_gdb)?;
    setup.delay = *args.delay.get_or_insert(setup.delay);
    let build = Build::of(&setup.subject, setup.timeout)?;
    let program = build.programs.iter().find(|it| it.id == id).cloned();
    let program =
        program.ok_or_else(|| format!("the command no longer builds {id}: run `samestep flaky` again"))?;
    let project = setup.project(&program)?;
    let mut is_plain = true;
    for node in [&mut args.gdb, &mut args.strace, &mut args.exec].into_iter().flatten() {
        LoneCommand::NODE.clone_into(node);
        is_plain = false;
    }
    // A test that is now skipped, or has another name, would pass each run.
    let (tally, listener) = tallied();
    if is_plain
        && samestep_sim::command::passes_without_faults(listener, &|test| project.define(test))
        && let Some(passed) = tally().passed().filter(|passed| *passed < setup.tests.max(1))
    {
        print(&match passed {
            0 => format!("INCONCLUSIVE: {NoTest}"),
            _ => format!(
                "INCONCLUSIVE: only {passed} of the search's {} tests ran, {FEWER_TESTS}",
                setup.tests
            ),
        });
        return Ok(INCONCLUSIVE);
    }
    // gdb replaces this process, and its remote target builds its own copies.
    let _kept = (args.gdb.is_none() || args.serve_gdb).then_some(build);
    let replayer = format!("samestep replay {} --delay {:?}", word(&failure), setup.delay);
    crate::replay::repeat(
        args,
        project,
        &line,
        |_| setup.output(&program, directory),
        [&replayer, &setup.longer_search()],
    )
}

impl fmt::Display for NoTest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(
            "no test ran. Check the name of the test, and that it is not skipped on the simulated machine",
        )
    }
}

impl std::error::Error for NoTest {}

const FEWER_TESTS: &str =
    "so the failed test may be skipped. If you have removed a test, run `samestep flaky` again";
/// A search has its first delay within this many runs.
const RUNS_TO_FIRST_DELAY: usize = 8;
