//! Runs a mixed load for hours, and checks that it leaks nothing.

use std::cell::Cell;
use std::io::{IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use samestep_provider_traits::{Providers, TaskProvider, TimeProvider};

use super::load::{Counts, work};
use super::{CommandError, print};
use crate::base::clock::monotonic;
use crate::{DriverChoice, Runtime, Shard, ShardStats, Sharded, run_shards};

/// The arguments of the command.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) duration: Duration,
    pub(super) shards: usize,
    pub(super) driver: DriverChoice,
    pub(super) seed: u64,
    pub(super) dir: PathBuf,
}

/// Runs the load twice: a short warm-up, and then the rest of the time. Compares the resources of the process after
/// each.
pub(super) fn run(plan: &Plan) -> Result<(), CommandError> {
    let builder = Runtime::builder().driver(plan.driver);
    let dir = tempfile_in(&plan.dir)?;
    let shared = (plan.clone(), dir.clone());
    let outcomes = run_shards(plan.shards, &builder, move |shard| {
        let (plan, dir) = shared.clone();
        async move {
            match shard.number() {
                0 => coordinate(shard, plan, &dir).await.map_err(|error| error.to_string()),
                _ => Ok(()),
            }
        }
    });
    let removed = std::fs::remove_dir_all(&dir);
    for outcome in outcomes? {
        outcome.map_err(CommandError::new)?;
    }
    Ok(removed?)
}

/// The shared state of each shard.
type ShardState = (Shard, Counts);

async fn coordinate(shard: Shard, plan: Plan, dir: &Path) -> Result<(), CommandError> {
    let sharded = Sharded::start(&shard.caller(), |shard| async move { (shard, Counts::default()) }).await?;
    let warm_up = (plan.duration / 10).min(WARM_UP_MAX);
    run_phase(&shard, &sharded, &plan, dir, warm_up).await?;
    let before = ResourceUsage::measure(&shard, &sharded, dir).await?;
    print(format_args!("after a warm-up of {warm_up:?}: {before}\n"))?;
    run_phase(&shard, &sharded, &plan, dir, plan.duration - warm_up).await?;
    let mut after = ResourceUsage::measure(&shard, &sharded, dir).await?;
    // On a busy machine, the last connections may take longer than one pause to close. A leak stays.
    for _ in 0..PAUSES_MAX {
        if after.is_flat(&before) {
            break;
        }
        after = ResourceUsage::measure(&shard, &sharded, dir).await?;
    }
    print(format_args!("after {:?}: {after}\n", plan.duration))?;
    let counts = sharded.map_reduce(|local| async move { local.1.read() }, [0; 5], add).await?;
    let [files, sockets, timers, calls, cancels] = counts;
    print(format_args!(
        "{files} file operations, {sockets} messages over sockets, {timers} timers, {calls} calls, \
         {cancels} cancelled\n"
    ))?;
    sharded.stop(|_| async {}).await?;
    after.expect_flat(&before)
}

fn add(sum: [u64; 5], one: [u64; 5]) -> [u64; 5] {
    std::array::from_fn(|at| sum[at] + one[at])
}

/// Runs the load on all shards, and prints a status line meanwhile.
async fn run_phase(
    shard: &Shard,
    sharded: &Sharded<ShardState>,
    plan: &Plan,
    dir: &Path,
    duration: Duration,
) -> Result<(), CommandError> {
    let world = shard.providers(dir, plan.seed)?;
    let is_over = Rc::new(Cell::new(false));
    let reporter = {
        let (world, shard, sharded, is_over) =
            (world.clone(), shard.clone(), sharded.clone(), Rc::clone(&is_over));
        let dir = dir.to_owned();
        world.clone().task().spawn("status", async move {
            let (start, is_live) = (monotonic(), std::io::stderr().is_terminal());
            let step = if is_live { Duration::from_secs(1) } else { Duration::from_secs(30) };
            while !is_over.get() {
                world.time().sleep(Duration::from_millis(100)).await;
                let elapsed = monotonic() - start;
                if elapsed.as_millis() % step.as_millis() >= 100 {
                    continue;
                }
                if let Ok(usage) = ResourceUsage::measure_now(&shard, &sharded).await {
                    let left = duration.saturating_sub(elapsed).as_secs();
                    let end = if is_live { "\r" } else { "\n" };
                    eprint!("{left:>5} s to go: {usage}    {end}");
                    let _ = std::io::stderr().flush();
                }
            }
            drop(dir);
        })
    };
    let (dir, seed) = (dir.to_owned(), plan.seed);
    let until = monotonic() + duration;
    let worked = sharded.invoke_on_all(move |local| {
        let dir = dir.clone();
        async move { work(&local.0, &local.1, &dir, seed, until).await.map_err(|error| error.to_string()) }
    });
    let worked = worked.await;
    is_over.set(true);
    reporter.await.map_err(std::io::Error::other)?;
    for outcome in worked? {
        outcome.map_err(CommandError::new)?;
    }
    Ok(())
}

/// The resources of the process.
#[derive(Debug)]
struct ResourceUsage {
    resident_kib: u64,
    descriptors: usize,
    in_flight: usize,
    tasks: usize,
    timers: usize,
    receive_buffers_out: u64,
    completions_unknown: u64,
}

impl ResourceUsage {
    /// Measures after a pause in which the load settles.
    async fn measure(shard: &Shard, sharded: &Sharded<ShardState>, dir: &Path) -> Result<Self, CommandError> {
        let world = shard.providers(dir, 1)?;
        // A connection that the client dropped is closed when its peer closes it.
        world.time().sleep(QUIET).await;
        Self::measure_now(shard, sharded).await
    }

    async fn measure_now(_: &Shard, sharded: &Sharded<ShardState>) -> Result<Self, CommandError> {
        let stats: Vec<ShardStats> = sharded.invoke_on_all(|local| async move { local.0.stats() }).await?;
        let text = std::fs::read_to_string("/proc/self/status")?;
        let resident = text.lines().find_map(|line| line.strip_prefix("VmRSS:"));
        let resident = resident.and_then(|line| line.split_whitespace().next()?.parse().ok());
        Ok(Self {
            resident_kib: resident.ok_or_else(|| {
                CommandError::new(
                    "cannot read the memory use of this process: /proc/self/status has no VmRSS line",
                )
            })?,
            descriptors: std::fs::read_dir("/proc/self/fd")?.count(),
            in_flight: stats.iter().map(|stats| stats.operations_in_flight).sum(),
            tasks: stats.iter().map(|stats| stats.tasks).sum(),
            timers: stats.iter().map(|stats| stats.timers).sum(),
            receive_buffers_out: stats.iter().map(|stats| stats.receive_buffers_out).sum(),
            completions_unknown: stats.iter().map(|stats| stats.completions_unknown).sum(),
        })
    }

    /// Whether nothing grew. Memory may grow by a constant, because the allocator keeps a varying amount. It may
    /// not grow with the duration of the load.
    fn is_flat(&self, before: &Self) -> bool {
        self.descriptors <= before.descriptors
            && self.in_flight <= before.in_flight
            && self.tasks <= before.tasks
            && self.timers <= before.timers
            && self.receive_buffers_out == 0
            && self.completions_unknown == 0
            && self.resident_kib <= before.resident_kib + RESIDENT_SLACK_KIB
    }

    fn expect_flat(&self, before: &Self) -> Result<(), CommandError> {
        if self.is_flat(before) {
            return print("flat\n");
        }
        Err(CommandError::new(format!("the load leaked resources: {before} before, {self} after")))
    }
}

impl std::fmt::Display for ResourceUsage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { resident_kib, descriptors, in_flight, tasks, timers, receive_buffers_out, .. } = self;
        write!(
            f,
            "{resident_kib} KiB, {descriptors} descriptors, {in_flight} operations, {tasks} tasks, {timers} timers, \
             {receive_buffers_out} buffers out"
        )
    }
}

/// Creates a directory for this run.
fn tempfile_in(dir: &Path) -> std::io::Result<PathBuf> {
    let own = dir.join(format!("samestep-soak.{}", monotonic().as_nanos()));
    std::fs::create_dir(&own)?;
    Ok(own)
}

const WARM_UP_MAX: Duration = Duration::from_secs(60);
const QUIET: Duration = Duration::from_millis(500);
const PAUSES_MAX: u32 = 120;
const RESIDENT_SLACK_KIB: u64 = 16 * 1024;
