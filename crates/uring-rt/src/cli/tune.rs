//! Measures a device, and writes its properties for the I/O scheduler.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use samestep_provider_traits::{Providers, TimeProvider};

use super::disk::{Bytes, LoadResult, MIB, Progress, Scratch, Work};
use super::{CommandError, print};
use crate::io_scheduler::Direction;
use crate::{
    DeviceProperties, DriverChoice, IoProperties, Latency, Runtime, Shares, TaskGroup, UringFile,
    UringProviders,
};

/// The arguments of the command.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) duration: Duration,
    pub(super) driver: DriverChoice,
    pub(super) dir: PathBuf,
    pub(super) size_mib: u64,
    pub(super) out: Option<PathBuf>,
}

/// The results of all measurements.
#[derive(Debug)]
struct Measured {
    /// 4 KiB reads, one at a time.
    alone: LoadResult,
    /// 4 KiB and 1 MiB operations several in flight: first reads, then writes.
    short: [LoadResult; 2],
    long: [LoadResult; 2],
    /// Reads of lengths in between, at a low queue depth.
    steps: Vec<(usize, LoadResult)>,
}

/// Measures the device, and prints or writes its properties.
pub(super) fn run(plan: &Plan) -> Result<(), CommandError> {
    let bytes = plan.size_mib.max(SIZE_MIB_MIN).saturating_mul(MIB);
    eprintln!(
        "this command writes a file of {} in {}, reads and writes it for {:?}, and removes it afterwards; other load on \
         the device distorts the result",
        Bytes(bytes),
        plan.dir.display(),
        plan.duration
    );
    let dir = std::path::absolute(&plan.dir)?;
    let scratch = Scratch::new(&dir, "tune", bytes)?;
    let runtime = Runtime::builder().driver(plan.driver).build()?;
    let world = runtime.providers(scratch.dir(), 1)?;
    let measured = runtime.block_on(measure(&world, &scratch, plan.duration))?;
    runtime.shutdown()?;
    drop(scratch);
    let properties = IoProperties::new().folder(&dir, measured.properties())?;
    let text = format!("{}{properties}", measured.comments());
    match &plan.out {
        Some(out) => write_to(out, &text),
        None => print(text),
    }
}

/// Writes the properties to the file `out`. If that fails, prints them, because they took a while to measure.
fn write_to(out: &Path, text: &str) -> Result<(), CommandError> {
    if let Err(error) = std::fs::write(out, text) {
        print(text)?;
        let message = format!("cannot write {}, so the properties are on stdout: {error}", out.display());
        return Err(CommandError::new(message));
    }
    eprintln!("wrote {}: load it with `IoProperties::read`", out.display());
    Ok(())
}

async fn measure(
    world: &UringProviders,
    scratch: &Scratch,
    duration: Duration,
) -> Result<Measured, CommandError> {
    let progress = Progress::new(duration);
    progress.report("writes the file");
    let file = scratch.open(world).await?;
    scratch.unlink()?;
    // Each of the five lengths in between gets half the time of the other measurements.
    let each = duration * 2 / u32::try_from(2 * 5 + STEPS_BYTES.len()).expect("few");
    let one = async |direction, bytes, depth, duration| {
        let verb = if direction == Direction::Read { "reads" } else { "writes" };
        progress.report(format_args!("{verb} of {} KiB, {depth} at a time", bytes / 1024));
        perform(world, scratch, &file, Work { direction, bytes, depth }, duration).await
    };
    let (read, write) = (Direction::Read, Direction::Write);
    let alone = one(read, SHORT_BYTES, 1, each).await?;
    let short = [one(read, SHORT_BYTES, DEPTH, each).await?, one(write, SHORT_BYTES, DEPTH, each).await?];
    let mut steps = Vec::new();
    for bytes in STEPS_BYTES {
        steps.push((bytes, one(read, bytes, DEPTH_LONG, each / 2).await?));
    }
    let long =
        [one(read, LONG_BYTES, DEPTH_LONG, each).await?, one(write, LONG_BYTES, DEPTH_LONG, each).await?];
    Ok(Measured { alone, short, long, steps })
}

/// Runs a load for this time.
async fn perform(
    world: &UringProviders,
    scratch: &Scratch,
    file: &UringFile,
    work: Work,
    duration: Duration,
) -> Result<LoadResult, CommandError> {
    let tasks = world.task();
    let queue = tasks.create_queue("tune", TaskGroup::ROOT, Shares::default(), Latency::NotImportant);
    let working = scratch.start(world, file, queue, work);
    world.time().sleep(duration).await;
    let done = working.stop(work).await?;
    if done.operations == 0 {
        let message = format!("no operation completed within {duration:?}: set a longer time with --for");
        return Err(CommandError::new(message));
    }
    Ok(done)
}

impl Measured {
    /// Fits the cost per operation and the cost per byte to two measured lengths.
    fn properties(&self) -> DeviceProperties {
        let [read, write] = [Direction::Read, Direction::Write].map(|direction| {
            let (short, long) = (&self.short[direction as usize], &self.long[direction as usize]);
            line(short.each_ns(), long.each_ns())
        });
        // The next request should wait no longer than a read takes alone.
        let latency_goal = self.alone.rank(500).max(Duration::from_micros(1));
        DeviceProperties {
            read_bytes_per_s: read.1,
            write_bytes_per_s: write.1,
            reads_per_s: read.0,
            writes_per_s: write.0,
            latency_goal,
            part_bytes_max: part_bytes(read, latency_goal).min(part_bytes(write, latency_goal)),
        }
    }

    /// The results as comments for the reader of the file.
    fn comments(&self) -> String {
        let mut text = String::from("# Measured by samestep-uring tune.\n");
        let [p50, p99] = [500, 990].map(|per_mille| self.alone.rank(per_mille));
        let _ = writeln!(text, "# A read of 4 KiB alone takes {p50:?} at the median, {p99:?} at p99.");
        for (name, at) in [("reads", 0), ("writes", 1)] {
            let (short, long) = (self.short[at].per_s(), Bytes(self.long[at].bytes_per_s()));
            let _ = writeln!(text, "# {short} {name} of 4 KiB per second; with 1 MiB each, {long}/s.");
        }
        for (bytes, done) in &self.steps {
            let rate = Bytes(done.bytes_per_s());
            let _ = writeln!(text, "# Reads of {} KiB, {DEPTH_LONG} at a time: {rate}/s.", bytes / 1024);
        }
        text
    }
}

/// Fits a line through the times of a short and a long operation. Returns operations per second at length zero, and
/// bytes per second without the cost per operation.
fn line(short_ns: u64, long_ns: u64) -> (u64, u64) {
    let bytes = (LONG_BYTES - SHORT_BYTES) as u64;
    let bytes_ns = long_ns.saturating_sub(short_ns).max(1);
    let alone_ns = short_ns.saturating_sub(bytes_ns * SHORT_BYTES as u64 / bytes).max(1);
    (1_000_000_000 / alone_ns, bytes * 1_000_000_000 / bytes_ns)
}

/// The longest part whose time is within the goal, as a power of two. The device does `per_s` operations of length zero
/// and `bytes_per_s` bytes per second. The result is at least [`PART_BYTES_MIN`]: shorter parts are mostly overhead.
fn part_bytes((per_s, bytes_per_s): (u64, u64), goal: Duration) -> u32 {
    let goal_ns = u64::try_from(goal.as_nanos()).unwrap_or(u64::MAX);
    let cost_ns = |bytes: u32| {
        1_000_000_000 / per_s.max(1) + u64::from(bytes).saturating_mul(1_000_000_000) / bytes_per_s.max(1)
    };
    let lengths = (PART_BYTES_MIN.ilog2()..=PART_BYTES_MAX.ilog2()).map(|shift| 1 << shift);
    lengths.take_while(|bytes| cost_ns(*bytes) <= goal_ns).last().unwrap_or(PART_BYTES_MIN)
}

const SHORT_BYTES: usize = 4096;
const LONG_BYTES: usize = 1 << 20;
const STEPS_BYTES: [usize; 5] = [16 << 10, 32 << 10, 64 << 10, 128 << 10, 256 << 10];
const DEPTH: usize = 64;
const DEPTH_LONG: usize = 8;
const SIZE_MIB_MIN: u64 = 4;
const PART_BYTES_MIN: u32 = 32 << 10;
const PART_BYTES_MAX: u32 = 1 << 20;

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::time::Duration;

    use super::{line, part_bytes, write_to};

    /// A device that takes 10 us per operation and 1 ns per byte.
    #[test]
    fn two_request_sizes_give_the_cost_per_byte_and_per_request() {
        let (per_s, bytes_per_s) = line(10_000 + 4096, 10_000 + (1 << 20));
        assert_eq!((per_s, bytes_per_s), (100_000, 1_000_000_000));
        // Measurements that contradict each other still give valid properties.
        let (per_s, bytes_per_s) = line(10, 5);
        assert!(per_s > 0 && bytes_per_s > 0);
    }

    /// The same device.
    #[test]
    fn part_size_meets_the_latency_goal() {
        let bytes = |goal| part_bytes((100_000, 1_000_000_000), Duration::from_micros(goal));
        assert_eq!([1, 50, 75, 76, 1_000_000].map(bytes), [32 << 10, 32 << 10, 32 << 10, 64 << 10, 1 << 20]);
    }

    #[test]
    fn write_error_names_the_output_file() {
        let error = write_to(Path::new("/dev/null/properties"), "").unwrap_err().to_string();
        assert!(error.starts_with("cannot write /dev/null/properties, so the properties are"), "{error}");
    }
}
