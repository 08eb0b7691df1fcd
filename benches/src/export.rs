//! Measures `export` of an event log in LMDB while a writer commits, compared with a plain copy of the same files.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use samestep_bench_harness::stats;
use samestep_lmdb_replay::WriteOptions;
use samestep_lmdb_replay::lock::ProcessIds;
use samestep_lmdb_replay::vere::maintain::{
    Appender, EpochFormat, Live, PierSpec, create_pier, export, files_to_copy,
};
use samestep_lmdb_replay::vere::{Access, DiskVersion, Identity, Pier, StoredEvent};

use crate::{Result, disk};

/// Settings of the measurement.
#[derive(Args, Debug)]
pub(crate) struct ExportArgs {
    /// Number of rounds. Each makes a plain copy and an export. Default: 5, with --quick 1.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: Option<u32>,
    /// Use a small log and one round, to check that everything still runs. The figures mean nothing.
    #[arg(long)]
    quick: bool,
    /// Time between two commits, in milliseconds.
    #[arg(long, default_value_t = 500)]
    commit_every: u64,
    /// Directory for the log and its copies. A subdirectory is created and removed afterwards. Needs 7 GiB. Default:
    /// target/ of this workspace.
    #[arg(long)]
    dir: Option<PathBuf>,
}

pub(crate) fn run(args: &ExportArgs) -> Result<()> {
    let scratch = disk::scratch(args.dir.as_deref())?;
    let [root, plain, exported] = ["pier", "plain", "exported"].map(|name| scratch.path().join(name));
    let events = if args.quick { 20_000 } else { 1_000_000 };
    prepare(&root, events)?;
    let bytes: u64 = files_to_copy(&root)?
        .iter()
        .map(|name| Ok(fs::metadata(root.join(name))?.len()))
        .sum::<Result<_>>()?;
    println!("{events} events, {} MB, a commit every {} ms", bytes / 1_000_000, args.commit_every);
    println!("| round | plain copy, s | export, s | ratio | commits meanwhile | pages copied again |");
    println!("|---:|---:|---:|---:|---:|---:|");
    let mut ratios = Vec::new();
    for round in 1..=args.rounds.unwrap_or(if args.quick { 1 } else { 5 }) {
        File::open(scratch.path())?.sync_all()?;
        // The copy and the export each run beside the same kind of writer.
        let (copy_seconds, _) = beside_commits(&root, args.commit_every, || copy(&root, &plain))?;
        let mut again = 0;
        let (export_seconds, commits) = beside_commits(&root, args.commit_every, || {
            again = export(&root, &exported, Live::Allow, ProcessIds::Honour, |_| {})?.retries;
            Ok(())
        })?;
        check(&exported, events)?;
        let ratio = export_seconds / copy_seconds;
        println!("| {round} | {copy_seconds:.2} | {export_seconds:.2} | {ratio:.2} | {commits} | {again} |");
        ratios.push(ratio);
        fs::remove_dir_all(&plain)?;
        fs::remove_dir_all(&exported)?;
    }
    if let (Some(median), Some((_, max))) = (stats::median(ratios.iter().copied()), stats::range(ratios)) {
        println!("\nmedian ratio {median:.2}, maximum {max:.2}");
    }
    Ok(())
}

/// Creates a pier with events of 1,300 bytes each. LMDB stores two of them per page, so a million events take 2 GB.
fn prepare(root: &Path, events: u64) -> Result<()> {
    let identity = Identity { who: 0, is_fake: true, life: 3 };
    let (disk, format) = (DiskVersion::Epochs, EpochFormat::Image);
    let pier =
        create_pier(root, &PierSpec { identity, disk, format, runtime: "benches".to_owned(), write: WRITE })?;
    let mut appender = Appender::open(&pier, WRITE)?;
    while appender.last() < events {
        let jams: Vec<Vec<u8>> = (1..=10_000).map(|next| jam(appender.last() + next)).collect();
        let batch: Vec<StoredEvent<'_>> = jams.iter().map(|jam| StoredEvent { mug: 1, jam }).collect();
        appender.append(&batch)?;
    }
    Ok(())
}

/// Returns bytes that differ from event to event. `export` does not decode them.
fn jam(number: u64) -> Vec<u8> {
    let mut jam = number.to_le_bytes().repeat(162);
    jam.push(1);
    jam
}

/// Runs `work` while another thread commits one event after another. Returns the duration of `work` in seconds, and the
/// number of commits.
fn beside_commits(root: &Path, every_ms: u64, work: impl FnOnce() -> Result<()>) -> Result<(f64, u64)> {
    let pier = Pier::open(root, Access::Write, ProcessIds::Honour)?;
    let mut appender = Appender::open(&pier, WRITE)?;
    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        let writer = scope.spawn(|| -> Result<u64> {
            let mut commits = 0;
            while !is_done.load(Ordering::Relaxed) {
                let jam = jam(appender.last() + 1);
                appender.append(&[StoredEvent { mug: 1, jam: &jam }])?;
                commits += 1;
                thread::sleep(Duration::from_millis(every_ms));
            }
            Ok(commits)
        });
        let started = Instant::now();
        let worked = work();
        let seconds = started.elapsed().as_secs_f64();
        is_done.store(true, Ordering::Relaxed);
        let commits = writer.join().map_err(|_| "the writer panicked")??;
        worked.map(|()| (seconds, commits))
    })
}

/// Copies the files as `cp` does, and syncs each one, because an export is durable too.
fn copy(from: &Path, to: &Path) -> Result<()> {
    for name in files_to_copy(from)? {
        let target = to.join(&name);
        fs::create_dir_all(target.parent().ok_or("a file has a parent directory")?)?;
        fs::copy(from.join(&name), &target)?;
        File::open(&target)?.sync_all()?;
    }
    Ok(())
}

/// Checks that the copy holds every event that was there when it began, with the same bytes.
fn check(exported: &Path, events: u64) -> Result<()> {
    let pier = Pier::open(exported, Access::Read, ProcessIds::Honour)?;
    let mut reader = pier.log()?.reader(1.into())?;
    let mut last = 0;
    while let Some(event) = reader.next_event()? {
        if event.value[4..] != jam(event.number) {
            return Err(format!("event {} differs in the copy", event.number).into());
        }
        last = event.number;
    }
    if last < events { Err(format!("the copy ends with event {last} of {events}").into()) } else { Ok(()) }
}

const WRITE: WriteOptions = WriteOptions { map_bytes: 1 << 34 };
