//! Measures the latency of short reads while a disk is busy with long ones.

use std::path::PathBuf;
use std::time::Duration;

use clap::ValueEnum;
use samestep_provider_traits::{Providers, TaskProvider, TimeProvider};

use super::disk::{Bytes, LoadResult, MIB, Progress, Scratch, Work};
use super::preempt::StealTime;
use super::{CommandError, print};
use crate::io_scheduler::Direction;
use crate::{IoProperties, Latency, Runtime, Shares, TaskGroup, UringProviders};

/// The arguments of the command.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) duration: Duration,
    pub(super) dir: PathBuf,
    pub(super) size_mib: u64,
    pub(super) properties: PathBuf,
    pub(super) rounds: u32,
    pub(super) bulk: Bulk,
}

/// The operations of the bulk load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Bulk {
    Reads,
    Writes,
    Both,
}

/// The other load on the disk during a measurement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Background {
    Nothing,
    Bulk,
    ScheduledBulk,
}

/// The results of one phase: the short reads and the bulk load.
#[derive(Debug)]
struct Outcome {
    short: LoadResult,
    bulk: LoadResult,
}

/// Prints the latencies of short reads alone, beside an unscheduled bulk load, and beside a scheduled one. The three
/// alternate in rounds, so that other load on the machine affects them alike.
pub(super) fn run(plan: &Plan) -> Result<(), CommandError> {
    let properties = IoProperties::read(&plan.properties)?;
    let dir = std::path::absolute(&plan.dir)?;
    let bytes = plan.size_mib.max(4).saturating_mul(MIB);
    eprintln!(
        "this command writes a file of {} in {}, and removes it afterwards",
        Bytes(bytes),
        dir.display()
    );
    let scratch = Scratch::new(&dir, "latency", bytes)?;
    let (before, progress) = (StealTime::read(), Progress::new(plan.duration));
    let phases = [Background::Nothing, Background::Bulk, Background::ScheduledBulk];
    let each = plan.duration / (plan.rounds.max(1) * 3);
    let mut outcomes: [Vec<Outcome>; 3] = phases.map(|_| Vec::new());
    for round in 1..=plan.rounds.max(1) {
        for (background, outcomes) in phases.into_iter().zip(&mut outcomes) {
            progress.report(format_args!("round {round}, {}", background.name()));
            let known = match background {
                Background::ScheduledBulk => properties.clone(),
                Background::Nothing | Background::Bulk => IoProperties::new(),
            };
            let runtime = Runtime::builder().io_properties(known).build()?;
            let world = runtime.providers(scratch.dir(), u64::from(round))?;
            let outcome = runtime.block_on(measure(&world, &scratch, (background, plan.bulk), each))?;
            if background == Background::ScheduledBulk && runtime.stats().io_devices.is_empty() {
                let file = plan.properties.display();
                return Err(CommandError::new(format!(
                    "{file} has no properties for the device of {}: measure that device with `samestep-uring tune`",
                    dir.display()
                )));
            }
            runtime.shutdown()?;
            outcomes.push(outcome);
        }
    }
    drop(progress);
    print(format_args!("medians of {} rounds, with ratios to the first line:\n", plan.rounds.max(1)))?;
    let baseline = Summary::of(&outcomes[0]);
    for (background, outcomes) in phases.into_iter().zip(&outcomes) {
        print(format_args!("{:<22} {}\n", background.name(), Summary::of(outcomes).relative_to(&baseline)))?;
    }
    let load = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    print(format_args!("meanwhile {}; load average {}\n", StealTime::read().since(&before), load.trim()))
}

async fn measure(
    world: &UringProviders,
    scratch: &Scratch,
    (background, bulk): (Background, Bulk),
    duration: Duration,
) -> Result<Outcome, CommandError> {
    let tasks = world.task();
    let file = scratch.open(world).await?;
    let matters = Latency::Matters(Duration::from_micros(500));
    let short_queue = tasks.create_queue("short", TaskGroup::ROOT, Shares::new(1000), matters);
    let bulk_queue = tasks.create_queue("bulk", TaskGroup::ROOT, Shares::new(100), Latency::NotImportant);
    let bulks = match (background, bulk) {
        (Background::Nothing, _) => &[],
        (_, Bulk::Reads) => &BULKS[..1],
        (_, Bulk::Writes) => &BULKS[1..],
        (_, Bulk::Both) => &BULKS[..],
    };
    let loads: Vec<_> =
        bulks.iter().copied().map(|work| (work, scratch.start(world, &file, bulk_queue, work))).collect();
    // The disk is busy before the first short read is measured.
    tasks.yield_now().await;
    let short = scratch.start(world, &file, short_queue, SHORT);
    world.time().sleep(duration).await;
    let mut outcome = Outcome { short: short.stop(SHORT).await?, bulk: LoadResult::default() };
    for (work, load) in loads {
        let LoadResult { operations, bytes, elapsed, .. } = load.stop(work).await?;
        outcome.bulk.operations += operations;
        outcome.bulk.bytes += bytes;
        outcome.bulk.elapsed = elapsed;
    }
    Ok(outcome)
}

/// The printed results of a phase: the medians of its rounds.
struct Summary {
    /// Latencies at p50, p99 and p99.9, in nanoseconds.
    ranks_ns: [u64; 3],
    per_s: u64,
    bulk_per_s: u64,
}

impl Summary {
    fn of(rounds: &[Outcome]) -> Self {
        let median = |of: &dyn Fn(&Outcome) -> u64| {
            let mut all: Vec<u64> = rounds.iter().map(of).collect();
            all.sort_unstable();
            all.get(all.len() / 2).copied().unwrap_or_default()
        };
        let rank = |per_mille| {
            median(&|outcome| u64::try_from(outcome.short.rank(per_mille).as_nanos()).unwrap_or(u64::MAX))
        };
        Self {
            ranks_ns: [500, 990, 999].map(rank),
            per_s: median(&|outcome| outcome.short.per_s()),
            bulk_per_s: median(&|outcome| outcome.bulk.bytes_per_s()),
        }
    }

    fn relative_to(&self, baseline: &Self) -> String {
        let [p50, p99, p999] = [0, 1, 2].map(|at| {
            let (ns, of_ns) = (self.ranks_ns[at], baseline.ranks_ns[at].max(1));
            let hundredths = ns.saturating_mul(100) / of_ns;
            format!("{:?} ({}.{:02} x)", Duration::from_nanos(ns), hundredths / 100, hundredths % 100)
        });
        let Self { per_s, bulk_per_s, .. } = self;
        format!("p50 {p50}, p99 {p99}, p99.9 {p999}, {per_s} reads/s, bulk {}/s", Bytes(*bulk_per_s))
    }
}

impl Background {
    fn name(self) -> &'static str {
        match self {
            Self::Nothing => "alone",
            Self::Bulk => "with a bulk load",
            Self::ScheduledBulk => "with a scheduled load",
        }
    }
}

const SHORT: Work = Work { direction: Direction::Read, bytes: 4096, depth: 1 };
const BULKS: [Work; 2] = [
    Work { direction: Direction::Read, bytes: 256 << 10, depth: 16 },
    Work { direction: Direction::Write, bytes: 256 << 10, depth: 16 },
];
