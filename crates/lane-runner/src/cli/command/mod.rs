//! `samestep-check`: makes a lane of a command or a test, and checks it like any other.
#![expect(clippy::disallowed_methods, reason = "a command: it reads its environment")]

mod args;
mod coverage;
mod input;
mod inspect;
mod name;
mod stage;

use std::collections::BTreeSet;
use std::env;
use std::error::Error;
use std::ffi::OsStr;
use std::path::Path;
use std::process::ExitCode;

use clap::Parser as _;
use samestep_replay_traits::Lane as _;

use crate::build::project::shell_word;
use crate::cli::args::RunArgs;
use crate::cli::check::{self, CheckOutcome, Setup, TIMEOUT};
use crate::cli::command::args::{Cli, Runs, Subject, Task};
use crate::cli::command::coverage::{Scope, list};
use crate::cli::command::input::Input;
use crate::cli::command::name::name_of;
use crate::cli::command::stage::{StageInspector, StagedLane};
use crate::command::cargo_test::{self, HARNESS_MASKS};
use crate::command::guard::{self, Guard};
use crate::command::job::{Compare, Job, STAGE_KEY, Step};
use crate::command::project::Project;
use crate::command::scan::Listing;
use crate::command::transcribe::Masks;
use crate::report::ReportFile;
use crate::run::process::{Print, Spawner};
use crate::run::simulator::Simulator;
use crate::run::{interrupt, reaper, worker};
use crate::stdout::{escape_controls, try_print};
use crate::suite::Suite;
use crate::verdict::Locked;

/// Runs the program.
pub(crate) fn main() -> Result<ExitCode, Box<dyn Error>> {
    let cli = Cli::parse_from(env::args_os().skip(is_subcommand().into()));
    match cli.task {
        None => return check_subject(cli.subject, cli.runs).map(ExitCode::from),
        Some(Task::Merge(args)) => return check::merge(&args).map(ExitCode::from),
        Some(Task::Worker(args)) => {
            let lane = StagedLane::read(env::var_os(STAGE_KEY).unwrap_or_default().as_ref())?;
            let lane = Suite::new(&[&lane])?.find(&args.lane)?;
            worker::run(lane, args.seed, args.variation, &args.overrides, &args.dir)?;
        }
        Some(Task::ProbeMounts) => guard::probe_mounts()?,
        Some(Task::Reaper) => reaper::reap(std::io::stdin().lock()),
        Some(Task::DescribeTests { program, .. }) => try_print(&cargo_test::describe(&program)?)?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Whether the arguments of the program `samestep` are for this one.
#[cfg(feature = "__program")]
pub(crate) fn is_addressed() -> bool {
    let command = <Cli as clap::CommandFactory>::command();
    let first = env::args_os().nth(1).unwrap_or_default();
    is_subcommand() || command.find_subcommand(first).is_some_and(clap::Command::is_hide_set)
}

/// Whether the user has typed `samestep check`.
fn is_subcommand() -> bool {
    env::args_os().nth(1).is_some_and(|first| first == "check")
}

fn check_subject(mut subject: Subject, mut runs: Runs) -> Result<CheckOutcome, Box<dyn Error>> {
    let given_name = runs.name.take();
    let is_native = runs.native;
    let simulator =
        if is_native { Simulator::Missing("`--native` turns them off") } else { Simulator::Commands };
    let args = RunArgs::from(runs);
    if args.bless && subject.compare == Compare::Files && subject.outputs.is_empty() {
        return Err("the lock file would cover only the exit code: name the files with `--output`".into());
    }
    let project = Project::find(&check::here()?, subject.project.as_deref())?;
    let lock_file = check::open_lock(&args)?;
    let mut job = job_of(&subject)?;
    let results = args.reports.iter().map(ReportFile::path).chain(args.keep.as_deref());
    job.results.extend(results.chain([lock_file.path()]).map(Into::into));
    let listing = job.scan(&project)?;
    let input = Input::read(subject.stdin.as_deref())?;
    let bytes = match &input {
        Input::Bytes { bytes, source } => {
            subject.stdin = Some(source.clone());
            Some(&bytes[..])
        }
        Input::Empty | Input::IdlePipe(_) => None,
    };

    interrupt::catch()?;
    let spawner = Spawner::new(args.timeout.unwrap_or(TIMEOUT), Print::Kept)?.with_simulator(simulator);
    let directory = spawner.create_directory(None)?;
    let (command, typed) = (command_of(&args, given_name.as_deref()), subject.render());
    let name = given_name.unwrap_or_else(|| name_of(subject, &project, bytes));
    let mut lane =
        StagedLane::new(name, format!("samestep-check {typed}"), job, &project, &listing, directory.path());
    Suite::new(&[&lane])?;
    if args.show.is_none() {
        print_notes(&project, &listing, &input, lane.guard());
    }
    let spawner = spawner.with_variable(STAGE_KEY, lane.write(&listing.root, bytes)?);
    lane.try_overlays(&listing.root, &spawner)?;
    let products = lane.omit_products(&listing.products, &spawner)?;
    if !products.is_empty() {
        note(&format!(
            "the command creates these untracked files, so each run starts without them: {}",
            list(&products)
        ));
    }
    let missing_entry = if args.lock.is_some() { Locked::Absent } else { Locked::Optional };
    if missing_entry == Locked::Optional
        && !args.bless
        && args.show.is_none()
        && lock_file.lock().is_some_and(|lock| lock.entry(lane.name()).is_none())
    {
        note(&format!(
            "{} has no entry for {}, so the runs are compared only with each other",
            lock_file.path().display(),
            lane.name()
        ));
    }
    let products: BTreeSet<_> = products.iter().collect();
    let scope = Scope {
        job: lane.job(),
        guard: lane.guard(),
        is_native,
        ignored: listing.products.iter().filter(|name| !products.contains(name)).cloned().collect(),
        is_locked: args.bless || lock_file.lock().is_some_and(|lock| lock.entry(lane.name()).is_some()),
    };
    let inspector = StageInspector { lane: &lane, scope };
    let setup = Setup {
        spawner,
        lock_file,
        missing_entry,
        missing_lanes: Vec::new(),
        keep: args.keep.clone(),
        command,
        subject: Some(typed),
        inspector: Some(&inspector),
        code: None,
    };
    let outcome = check::compare(vec![&lane], &args, setup)?;

    if outcome == CheckOutcome::Failed && is_read_only(lane.guard()) {
        note(READ_ONLY_REMEDY);
    }
    // A failed check has named its own changes.
    if outcome == CheckOutcome::Passed
        && let Some(path) =
            lane.job().scan(&project).ok().and_then(|now| now.root.first_change(&listing.root))
    {
        note(&format!(
            "{} changed during the check; if you did not change it, the command reaches it through another mount or a hard link",
            project.root.join(path).display()
        ));
    }
    input.check_unused()?;
    Ok(outcome)
}

/// Checks the options, and builds the tests if there are any.
fn job_of(subject: &Subject) -> Result<Job, Box<dyn Error>> {
    Masks::new(&subject.masks)?;
    if subject.compare == Compare::ExitCode && !subject.outputs.is_empty() {
        return Err("`--compare exit-code` compares no `--output`: use `--compare files`".into());
    }
    let (steps, harness_masks) = if let Some(name) = &subject.test {
        eprintln!("building the tests");
        (cargo_test::find(name, &subject.words)?, &HARNESS_MASKS[..])
    } else {
        check_program(subject.words.first().map_or(OsStr::new(""), |program| program))?;
        (vec![Step { words: subject.words.clone(), ..Step::default() }], &[][..])
    };
    Ok(Job {
        steps,
        outputs: subject.outputs.clone(),
        compare: subject.compare,
        masks: harness_masks.iter().map(ToString::to_string).chain(subject.masks.clone()).collect(),
        masks_paths: subject.mask_paths,
        excluded: subject.excluded.clone(),
        included: subject.included.clone(),
        results: Vec::new(),
        is_test: subject.test.is_some(),
    })
}

/// Fails unless `program` is an executable file, by its path or in `PATH`.
fn check_program(program: &OsStr) -> Result<(), String> {
    let is_executable =
        |path: &Path| path.is_file() && rustix::fs::access(path, rustix::fs::Access::EXEC_OK).is_ok();
    let is_found = match env::var_os("PATH") {
        _ if program.as_encoded_bytes().contains(&b'/') => is_executable(program.as_ref()),
        Some(paths) => env::split_paths(&paths).any(|directory| is_executable(&directory.join(program))),
        None => true,
    };
    if is_found {
        return Ok(());
    }
    Err(format!(
        "{} is not an executable program: for pipes, variables or shell commands, use `-- sh -c '..'`",
        shell_word(program)
    ))
}

/// The start of the commands that reports print.
fn command_of(args: &RunArgs, name: Option<&str>) -> String {
    let mut words = vec![shell_word(&env::args_os().next().unwrap_or_else(|| "samestep-check".into()))];
    words.extend(is_subcommand().then(|| "check".to_owned()));
    words.extend(args.timeout.map(|timeout| format!("--timeout {}", timeout.as_secs_f64())));
    words.extend(args.lock.as_ref().map(|lock| format!("--lock {}", shell_word(lock.as_ref()))));
    words.extend(name.map(|name| format!("--name {name}")));
    words.join(" ")
}

fn print_notes(project: &Project, listing: &Listing, input: &Input, guard: Guard) {
    let omitted = if listing.omitted.is_empty() {
        String::new()
    } else {
        format!(", without {}", list(&listing.omitted))
    };
    note(&format!("each run works in a copy of {}{omitted}", project.root.display()));
    if guard == Guard::Watch {
        note(
            "this machine has no mount namespaces and no Landlock: a run that changes the original fails afterwards",
        );
    } else if is_read_only(guard) {
        note(
            "this machine allows no mount namespace, so the original and its parent directories are read-only in a run",
        );
    }
    if !listing.exits.is_empty() {
        note(&format!("the command can change files outside the project through {}", list(&listing.exits)));
    }
    if matches!(input, Input::IdlePipe(_)) {
        note("standard input is a pipe without data, so the runs get none: `--stdin -` waits for it");
    }
}

fn is_read_only(guard: Guard) -> bool {
    guard != Guard::Watch && !guard.shows_copy()
}

fn note(text: &str) {
    eprintln!("note: {}", escape_controls(text));
}

const READ_ONLY_REMEDY: &str = "if the command failed with \"Permission denied\", it may have written to the original or to one of \
    its parent directories. To give it a copy there, allow user namespaces: on Ubuntu, run \
    `sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0`, and start a container with `--privileged`";
