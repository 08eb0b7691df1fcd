//! Runs rounds of measurements, each in its own process, in alternating order.

use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use clap::Args;
use samestep_bench_harness::{Machine, Sample, counters, rounds};

use crate::report::{self, SubjectResult};
use crate::rows::{ALL, ROWS, Row, Subject, Work};
use crate::{Result, files, one, system};

/// The measurements to run.
#[derive(Args, Debug)]
pub(crate) struct Options {
    /// Run only this row. Can be repeated. Default: all rows.
    #[arg(long = "row", value_parser = crate::row_named)]
    rows: Vec<&'static Row>,
    /// Run only this peer, besides the baseline. Can be repeated. Default: all peers.
    #[arg(long = "peer", value_parser = crate::subject_named)]
    peers: Vec<Subject>,
    /// Number of rounds. Figures are medians over them.
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Use tiny sizes and one round, to check that everything runs. The figures mean nothing.
    #[arg(long)]
    quick: bool,
    /// Do not count instructions and system calls. Counting needs valgrind and strace.
    #[arg(long)]
    no_counts: bool,
    /// Directory for the files, on the disk to measure.
    #[arg(long = "folder", default_value = "target/files")]
    dir: PathBuf,
}

/// Runs the measurements and prints a table per row. Unavailable peers are skipped, and the output says why.
pub(crate) fn run(options: &Options) -> Result<()> {
    let started = Instant::now();
    std::fs::create_dir_all(&options.dir)?;
    let dir = options.dir.canonicalize()?;
    let rows: Vec<&Row> = if options.rows.is_empty() { ROWS.iter().collect() } else { options.rows.clone() };
    let mut skipped = Vec::new();
    let available = present(options, &mut skipped);
    let may_count = |tool: &str| !options.quick && !options.no_counts && counters::is_installed(tool);
    let (has_valgrind, has_strace) = (may_count("valgrind"), may_count("strace"));
    let blocks = if options.quick { BLOCKS_QUICK } else { BLOCKS };
    files::prepare(&dir.join(one::DATA), blocks)?;
    println!("{}", Machine::detect(&dir));
    let rounds = if options.quick { 1 } else { options.rounds.max(1) };
    let mut results = Vec::new();
    for (number, row) in rows.iter().enumerate() {
        let progress = |step: &str| {
            if std::io::stderr().is_terminal() {
                let seconds = started.elapsed().as_secs();
                eprint!("\r\x1b[2K[{}/{}] {}: {step}, {seconds} s", number + 1, rows.len(), row.name);
            }
        };
        let row_started = Instant::now();
        let subjects: Vec<Subject> =
            available.iter().copied().filter(|subject| row.work.is_supported_by(*subject)).collect();
        let command = |subject: Subject, size: u64| one_command(row, subject, size, &dir, blocks);
        let size = if options.quick { row.size.1 } else { row.size.0 };
        let samples = rounds::run(rounds, &subjects, |round, &subject| {
            progress(&format!("round {} of {rounds}, {subject}", round + 1));
            rounds::last_line(&format!("{} of {subject}", row.name), &mut command(subject, size))?
                .parse::<Sample>()
        })?;
        let mut measured: Vec<_> = subjects
            .into_iter()
            .zip(samples)
            .map(|(subject, rounds)| SubjectResult::new(subject, rounds))
            .collect();
        if let Some((fewer, more)) = row.counted {
            for measured in measured.iter_mut().filter(|measured| measured.subject != Subject::Fio) {
                let subject = measured.subject;
                let operations = (more - fewer) as f64 * row.work.operations();
                let count = |counted: fn(&Command) -> Result<f64>| -> Result<f64> {
                    progress(&format!("counting, {subject}"));
                    Ok((counted(&command(subject, more))? - counted(&command(subject, fewer))?) / operations)
                };
                if has_valgrind {
                    measured.instructions =
                        Some(count(|command| Ok(counters::callgrind(command, COUNT_TIMEOUT)?.instructions)));
                }
                if has_strace && !row.work.has_client() {
                    measured.calls =
                        Some(count(|command| Ok(counters::system_calls(command, COUNT_TIMEOUT)?)));
                }
            }
        }
        if std::io::stderr().is_terminal() {
            eprint!("\r\x1b[2K");
        }
        report::print_row(row, &measured, row_started.elapsed());
        results.push((*row, measured));
    }
    report::print_summary(&results);
    for reason in skipped {
        println!("\nSkipped: {reason}");
    }
    if options.quick {
        println!("\nQuick: all of this runs and is checked, at sizes too small to mean anything.");
    }
    Ok(())
}

/// Returns the requested peers that are available here. The others are added to `skipped`.
fn present(options: &Options, skipped: &mut Vec<String>) -> Vec<Subject> {
    let is_asked = |subject: Subject| {
        options.peers.is_empty() || options.peers.contains(&subject) || subject == Subject::Baseline
    };
    let ring = system::ring();
    let has_fio = counters::is_installed("fio");
    ALL.iter()
        .copied()
        .filter(|subject| is_asked(*subject))
        .filter(|subject| match &ring {
            Err(reason) if subject.needs_ring() => {
                skipped.push(format!("{subject}, as {reason}"));
                false
            }
            _ if *subject == Subject::Fio && !has_fio => {
                skipped.push("fio, which is not installed".to_owned());
                false
            }
            _ => true,
        })
        .collect()
}

fn one_command(row: &Row, subject: Subject, size: u64, dir: &Path, blocks: u64) -> Command {
    let mut command = Command::new(std::env::current_exe().unwrap_or_default());
    command.args(["one", row.name]).arg(subject.to_string()).arg(size.to_string());
    command.arg("--folder").arg(dir).arg("--blocks").arg(blocks.to_string());
    if matches!(row.work, Work::Reads { .. } | Work::Append { .. } | Work::Stream { .. }) {
        command.env("GLIBC_TUNABLES", HUGE_PAGES);
    }
    command
}

/// Our buffers for direct I/O are on transparent huge pages by default. With this, those of all others are too: glibc
/// 2.35 or newer then serves each allocation from a heap of huge pages.
const HUGE_PAGES: &str = "glibc.malloc.hugetlb=1:glibc.malloc.mmap_max=0:glibc.malloc.top_pad=33554432";
/// Length of the data file in blocks: 256 MiB.
pub(crate) const BLOCKS: u64 = 1 << 16;
const BLOCKS_QUICK: u64 = 1 << 11;
/// valgrind runs one thread at a time, and does not know that a thread waiting for a ring lets others run. Two threads
/// that wait for each other therefore hang. All other counted runs are faster than this.
const COUNT_TIMEOUT: Option<Duration> = Some(Duration::from_secs(60));
