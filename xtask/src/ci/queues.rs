//! Runs the rows and reports on them.
//!
//! Cargo locks a target directory, so the rows of one workspace run in order. The workspaces run side by side. The
//! output of a row goes to a file, and is printed when the row ends.
#![expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "a command: it times real processes"
)]

use std::collections::BTreeSet;
use std::error::Error;
use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;
use std::{env, io, thread};

use crate::ci::cpu_time;
use crate::ci::execute::{SKIPPED, log_dir};
use crate::ci::packages::Workspace;
use crate::ci::row::Job;
use crate::workspace::print_line;

/// A row that has ended.
#[derive(Debug)]
struct Ended {
    name: &'static str,
    verdict: Verdict,
    output: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Passed,
    Skipped,
    Failed,
}

/// Runs `jobs` until one fails. The summary repeats `notes`.
pub(super) fn run(jobs: &[Job], notes: &[String]) -> Result<ExitCode, Box<dyn Error>> {
    let started = Instant::now();
    fs::create_dir_all(log_dir())?;
    let program = env::current_exe()?;
    let has_failed = AtomicBool::new(false);
    let run_queue = |workspace: Option<Workspace>| -> io::Result<Vec<Ended>> {
        let queue = jobs.iter().filter(|job| job.row.workspace == workspace);
        let run = |job| {
            let ended = run_job(&program, job);
            if !ended.as_ref().is_ok_and(|ended| ended.verdict != Verdict::Failed) {
                has_failed.store(true, Ordering::Relaxed);
            }
            ended
        };
        queue.take_while(|_| !has_failed.load(Ordering::Relaxed)).map(run).collect()
    };
    let queues = thread::scope(|scope| {
        let threads = [None, Some(Workspace::Root), Some(Workspace::Outer)]
            .map(|workspace| scope.spawn(move || run_queue(workspace)));
        threads.map(|thread| thread.join().expect("a queue must not panic"))
    });
    let mut ended = Vec::new();
    for queue in queues {
        ended.extend(queue?);
    }
    print_line("\n== summary")?;
    for line in
        ended.iter().filter_map(|row| row.output.lines().last()).filter(|line| line.starts_with("-- "))
    {
        print_line(line)?;
    }
    let skips: BTreeSet<&str> = ended.iter().flat_map(|row| row.output.lines().filter_map(skip)).collect();
    skips.iter().try_for_each(|skip| print_line(format_args!("skipped: {skip}")))?;
    notes.iter().try_for_each(print_line)?;
    let with = |verdict| -> Vec<&str> {
        ended.iter().filter(|row| row.verdict == verdict).map(|row| row.name).collect()
    };
    let time = format!("{} s and {} CPU s", started.elapsed().as_secs(), cpu_time::seconds());
    let failed = with(Verdict::Failed);
    if failed.is_empty() {
        assert_eq!(ended.len(), jobs.len(), "each row must run unless one fails");
        print_line(format_args!(
            "CI: {} rows passed, {} checks skipped, in {time}",
            with(Verdict::Passed).len(),
            skips.len()
        ))?;
        return Ok(ExitCode::SUCCESS);
    }
    let not_started = jobs.len() - ended.len();
    print_line(format_args!(
        "CI: FAILED at {}, after {time}; {not_started} rows did not start",
        failed.join(" and ")
    ))?;
    print_line(format_args!(
        "The output is in {}. Repeat a row with `.ci/run --only {}`.",
        log_dir().display(),
        failed[0]
    ))?;
    let disk = rustix::fs::statvfs(log_dir())?;
    let free = disk.f_bavail.saturating_mul(disk.f_frsize) / 1_000_000;
    if free < FREE_MEGABYTES_MIN {
        print_line(format_args!(
            "The disk has only {free} MB free, which may be the cause. A run of all rows needs about 15 GB."
        ))?;
    }
    Ok(ExitCode::FAILURE)
}

fn run_job(program: &Path, job: &Job) -> io::Result<Ended> {
    let name = job.row.name;
    let path = log_dir().join(format!("{name}.log"));
    print_line(format_args!("started {name}, which writes to {}", path.display()))?;
    let log = File::create(&path)?;
    let mut command = Command::new(program);
    command
        .args(["ci-row", name])
        .args(job.tested.as_ref().map(|names| format!("--tested={}", names.join(","))));
    let status = command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).status()?;
    let verdict = match status.code() {
        Some(0) => Verdict::Passed,
        Some(code) if code == i32::from(SKIPPED) => Verdict::Skipped,
        _ => Verdict::Failed,
    };
    let output = String::from_utf8_lossy(&fs::read(path)?).into_owned();
    let end = match verdict {
        Verdict::Failed => {
            format!("FAILED: {name}. No further row starts; Ctrl-C ends those that still run.\n")
        }
        _ => String::new(),
    };
    // In one write, so that no other row comes between.
    print_line(format_args!("\n{job}\n{output}{end}"))?;
    Ok(Ended { name, verdict, output })
}

/// The check and the reason, if `line` reports that a row, a test or a lane was skipped.
pub(super) fn skip(line: &str) -> Option<&str> {
    let of_test = line
        .split_once("SKIPPED ")
        .map(|(_, rest)| rest)
        .filter(|rest| rest.split(' ').nth(1) == Some("needs"));
    let of_lane = line
        .strip_prefix("skipped ")
        .map(str::trim_start)
        .filter(|rest| rest.split(' ').next().is_some_and(|lane| lane.contains('/')));
    of_test.or(of_lane)
}

/// Below this, a link or a test can fail for lack of space, and its error may not say so.
const FREE_MEGABYTES_MIN: u64 = 2_000;
