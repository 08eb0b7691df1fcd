//! `samestep replay` of a failure that `samestep flaky` has saved. It builds the test again.

use std::path::Path;
use std::time::Duration;

use samestep_compose::{Counts, LoneCommand};
use samestep_sim::command::time_without_faults;

use super::NoTest;
use super::build::{Build, Program};
use super::extent::{Extent, warning_of_skips};
use super::setup::Setup;
use crate::Result;
use crate::args::ReplayArgs;
use crate::files::{RECORD, read_json};
use crate::replay::{Verdict, inspect, saved_in};
use crate::terminal::{note, print, word};

pub(crate) fn is_failure(directory: &Path) -> bool {
    read_json(&directory.join(RECORD)).is_ok_and(|record| record["flaky"].is_object())
}

/// Returns the exit code.
pub(crate) fn replay(mut args: ReplayArgs) -> Result<u8> {
    if args.export.is_some() {
        return Err("a failure of `samestep flaky` has no crash to export: look at its files with `--exec -- COMMAND`".into());
    }
    samestep_guest::check_support()?;
    let (mut setup, id) = Setup::of_failure(args.failure.as_ref(), !args.serve_gdb)?;
    setup.subject.warn_of_placeholders();
    setup.delay = args.delay.unwrap_or(setup.delay);
    let build = Build::of(&setup.subject, setup.timeout)?;
    let programs: Vec<Program> = build.fitting(&id).into_iter().cloned().collect();
    let likeliest = programs.iter().find(|it| it.former_id == id).or(programs.first());
    let likeliest =
        likeliest.ok_or_else(|| format!("the command no longer builds {id}: run `samestep flaky` again"))?;
    // gdb replaces this process, and its remote target builds its own copies.
    let _kept = (args.gdb.is_none() || args.serve_gdb).then_some(build);
    let nodes: Vec<_> = [&mut args.gdb, &mut args.strace, &mut args.exec].into_iter().flatten().collect();
    if nodes.is_empty() {
        return Ok(setup.subject.qualify(judge(&setup, &programs, &args)?, "flaky").conclude());
    }
    for node in nodes {
        LoneCommand::NODE.clone_into(node);
    }
    if programs.len() > 1 {
        note(&format!("warning: {SEVERAL_BINARIES}. This replay runs {}", likeliest.id));
    }
    let (line, _) = saved_in(args.failure.as_ref())?;
    inspect(args, setup.project(likeliest)?, &line)
}

/// Replays the failure with each program, until one fails.
fn judge(setup: &Setup, programs: &[Program], args: &ReplayArgs) -> Result<Verdict> {
    let mut verdicts = Vec::new();
    for program in programs {
        if programs.len() > 1 {
            note(&format!("{SEVERAL_BINARIES}, so the replay tries each. This is {}", program.id));
        }
        let (extent, project) = (Extent::of(program), setup.project(program)?);
        let duration = time_without_faults(extent.listener(), &|test| project.define(test));
        if let Some(error) = setup.subject.error_of_placeholders().filter(|_| duration.is_none()) {
            return Err(error.into());
        }
        let counts = duration.and(extent.counts());
        // A test that is now skipped, or has another name, would pass each run.
        let verdict = match counts.map(|it| (setup.comparable(it), it)) {
            Some((ran, Counts { skipped, .. })) if ran < setup.tests.max(1) => {
                if programs.len() > 1 && ran.saturating_add(skipped) < setup.tests.max(1) {
                    note("it has fewer tests than the binary that failed");
                    continue;
                }
                Verdict::Inconclusive(match ran {
                    0 => NoTest::default().to_string(),
                    _ => format!("only {ran} of the search's {} tests ran, {FEWER_TESTS}", setup.tests),
                })
            }
            _ => repeat(setup, program, args, duration)?,
        };
        if matches!(verdict, Verdict::Passed(_) | Verdict::NotConfirmed(_)) {
            counts.inspect(|it| print(&format!("In a run without delays, {it}.")));
            counts
                .and_then(warning_of_skips)
                .iter()
                .chain(&extent.doubt())
                .for_each(|it| print(&it.to_string()));
        } else if matches!(verdict, Verdict::Failed(_)) {
            return Ok(verdict);
        }
        verdicts.push(verdict);
    }
    let without_binary =
        || Verdict::Inconclusive(format!("no binary has all tests of the search, {FEWER_TESTS}"));
    Ok(verdicts.into_iter().max().unwrap_or_else(without_binary))
}

/// `duration` is that of the run without delays, if it passes.
fn repeat(
    setup: &Setup,
    program: &Program,
    args: &ReplayArgs,
    duration: Option<Duration>,
) -> Result<Verdict> {
    let grown = duration.filter(|_| args.delay.is_none()).and_then(|it| setup.grown(it));
    if let Some(grown) = &grown {
        note(&format!(
            "the test now takes longer without delays, as after a longer sleep, so the limit on delays grows from {:?} to {:?}",
            setup.delay, grown.delay
        ));
    }
    let (line, directory) = saved_in(args.failure.as_ref())?;
    let delay = args.delay.map_or_default(|it| format!(" --delay {it:?}"));
    let replayer = format!("samestep replay {}{delay}", word(args.failure.as_ref()));
    let (searcher, setup) = (setup.longer_search(), grown.as_ref().unwrap_or(setup));
    let (project, output) = (setup.project(program)?, setup.output(program, directory)?);
    crate::replay::repeat(args, &project, &line, &output, [&replayer, &searcher], Some(setup.delay))
}

const SEVERAL_BINARIES: &str =
    "an earlier release saved this failure under a name that several test binaries have";
const FEWER_TESTS: &str =
    "so the failed test may be skipped. If you have removed a test, run `samestep flaky` again";
