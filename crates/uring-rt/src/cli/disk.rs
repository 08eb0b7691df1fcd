//! A scratch file on a disk and loads of reads and writes on it, for commands that measure.

use std::cell::Cell;
use std::fmt;
use std::io::{self, ErrorKind, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use samestep_provider_traits::{AlignedBuf, File, OpenOptions, Providers, RandomProvider, StorageProvider};

use super::CommandError;
use crate::base::clock::monotonic;
use crate::io_scheduler::Direction;
use crate::{TaskQueue, UringFile, UringJoinHandle, UringProviders};

/// A directory with one file, which is removed when this is dropped.
#[derive(Debug)]
pub(super) struct Scratch {
    dir: PathBuf,
    bytes: u64,
    is_gone: Cell<bool>,
}

/// Reads or writes at random offsets, with `depth` operations in flight.
#[derive(Clone, Copy, Debug)]
pub(super) struct Work {
    pub(super) direction: Direction,
    pub(super) bytes: usize,
    pub(super) depth: usize,
}

/// The results of one [`Work`].
#[derive(Debug, Default)]
pub(super) struct LoadResult {
    pub(super) operations: u64,
    pub(super) bytes: u64,
    pub(super) elapsed: Duration,
    /// The latency of each operation, in no order.
    pub(super) latencies: Vec<Duration>,
}

/// A load that is running.
pub(super) struct RunningLoad {
    is_over: Rc<Cell<bool>>,
    began: Duration,
    workers: Vec<UringJoinHandle<io::Result<LoadResult>>>,
}

/// Prints the current step of a command.
pub(super) struct Progress {
    is_live: bool,
    began: Duration,
    duration: Duration,
}

impl Scratch {
    /// Creates a directory for `command` in `dir`, for a file of this size.
    ///
    /// # Errors
    ///
    /// The directory cannot be created, or the file would take more than half of the free space.
    pub(super) fn new(dir: &Path, command: &str, bytes: u64) -> Result<Self, CommandError> {
        let with_context = |error: io::Error| {
            CommandError::new(format!("cannot create a file in {}: {error}", dir.display()))
        };
        let space = rustix::fs::statvfs(dir).map_err(|errno| with_context(errno.into()))?;
        let free = space.f_bavail.saturating_mul(space.f_frsize);
        if bytes > free / 2 {
            let (wanted, free) = (Bytes(bytes), Bytes(free));
            return Err(CommandError::new(format!(
                "a file of {wanted} would take more than half of the {free} that are free in {}: choose a smaller \
                 --size-mib, or another --folder",
                dir.display()
            )));
        }
        let own = dir.join(format!("samestep-{command}.{}", monotonic().as_nanos()));
        std::fs::create_dir(&own).map_err(with_context)?;
        Ok(Self { dir: own, bytes, is_gone: Cell::new(false) })
    }

    /// The directory of the file.
    pub(super) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Opens the file for direct I/O. The first call writes it in full.
    pub(super) async fn open(&self, world: &UringProviders) -> Result<UringFile, CommandError> {
        let options = OpenOptions::read_write().create().direct();
        let file = match world.storage().open(Path::new(FILE_NAME), options).await {
            Err(error) if error.kind() == ErrorKind::Unsupported => {
                let dir = self.dir.parent().unwrap_or(&self.dir).display();
                return Err(CommandError::new(format!(
                    "the file system of {dir} has no direct I/O, which measurements need: choose a --folder on the \
                     disk to measure"
                )));
            }
            file => file?,
        };
        if file.metadata().await?.len < self.bytes {
            file.allocate(self.bytes).await?;
            // Allocating is not enough: a device or file system answers reads of unwritten ranges without any I/O.
            let mut buf = noise(world, FILL_BYTES);
            for at in (0..self.bytes).step_by(FILL_BYTES) {
                let outcome;
                (outcome, buf) = file.write_all_at(buf, at).await;
                outcome?;
            }
            file.sync_all().await?;
        }
        Ok(file)
    }

    /// Unlinks the directory and the file. Open descriptors stay valid, and the space is freed when this process
    /// ends.
    pub(super) fn unlink(&self) -> io::Result<()> {
        self.is_gone.set(true);
        std::fs::remove_dir_all(&self.dir)
    }

    /// Starts a load on the file, as tasks of `queue`.
    pub(super) fn start(
        &self,
        world: &UringProviders,
        file: &UringFile,
        queue: TaskQueue,
        work: Work,
    ) -> RunningLoad {
        let is_over = Rc::new(Cell::new(false));
        let blocks = (self.bytes / work.bytes as u64).max(1);
        let worker = |number: usize| {
            let random = world.random().fork(&format!("{work:?} {number}"));
            let (file, is_over, mut buf) = (file.clone(), Rc::clone(&is_over), noise(world, work.bytes));
            world.task().spawn_into(queue, "worker", async move {
                let mut done = LoadResult::default();
                while !is_over.get() {
                    let at = random.random_range(0..blocks) * work.bytes as u64;
                    let began = monotonic();
                    let outcome;
                    (outcome, buf) = match work.direction {
                        Direction::Read => file.read_exact_at(buf, at).await,
                        Direction::Write => file.write_all_at(buf, at).await,
                    };
                    outcome?;
                    // An operation that completes after the end is not counted.
                    if !is_over.get() {
                        done.latencies.push(monotonic() - began);
                    }
                }
                Ok(done)
            })
        };
        let workers = (0..work.depth).map(worker).collect();
        RunningLoad { is_over, began: monotonic(), workers }
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if !self.is_gone.get()
            && let Err(error) = self.unlink()
        {
            eprintln!("samestep-uring: could not remove the test directory {}: {error}", self.dir.display());
        }
    }
}

impl RunningLoad {
    /// Stops the load and returns its results.
    pub(super) async fn stop(self, work: Work) -> Result<LoadResult, CommandError> {
        self.is_over.set(true);
        let mut all = LoadResult { elapsed: monotonic() - self.began, ..LoadResult::default() };
        for worker in self.workers {
            let done = worker.await.map_err(io::Error::other)??;
            all.latencies.extend(done.latencies);
        }
        all.operations = all.latencies.len() as u64;
        all.bytes = all.operations * work.bytes as u64;
        Ok(all)
    }
}

impl LoadResult {
    /// Nanoseconds of device time per operation, at this queue depth.
    pub(super) fn each_ns(&self) -> u64 {
        u64::try_from(self.elapsed.as_nanos()).unwrap_or(u64::MAX) / self.operations.max(1)
    }

    pub(super) fn per_s(&self) -> u64 {
        SECOND_NS / self.each_ns().max(1)
    }

    pub(super) fn bytes_per_s(&self) -> u64 {
        let ns = self.elapsed.as_nanos().max(1);
        u64::try_from(u128::from(self.bytes) * u128::from(SECOND_NS) / ns).unwrap_or(u64::MAX)
    }

    /// The latency at this rank in thousandths; zero if there are no samples.
    pub(super) fn rank(&self, per_mille: usize) -> Duration {
        let mut sorted = self.latencies.clone();
        sorted.sort_unstable();
        sorted.get((sorted.len().saturating_sub(1)) * per_mille / 1000).copied().unwrap_or_default()
    }
}

impl Progress {
    /// For a command that takes this long.
    pub(super) fn new(duration: Duration) -> Self {
        Self { is_live: io::stderr().is_terminal(), began: monotonic(), duration }
    }

    /// Prints the step that begins now.
    pub(super) fn report(&self, step: impl fmt::Display) {
        let left = self.duration.saturating_sub(monotonic() - self.began).as_secs();
        let (begin, end) = if self.is_live { ("\r\x1b[K", "") } else { ("", "\n") };
        eprint!("{begin}{left:>5} s to go: {step}{end}");
        let _ = io::stderr().flush();
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.is_live {
            eprint!("\r\x1b[K");
        }
    }
}

/// A number of bytes in readable units.
pub(super) struct Bytes(pub(super) u64);

impl fmt::Display for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (unit, name) = match self.0 {
            0..MIB => (KIB, "KiB"),
            MIB..GIB => (MIB, "MiB"),
            _ => (GIB, "GiB"),
        };
        write!(f, "{}.{} {name}", self.0 / unit, self.0 % unit * 10 / unit)
    }
}

/// Random bytes, which no device can compress.
fn noise(world: &UringProviders, len: usize) -> AlignedBuf {
    let mut buf = AlignedBuf::zeroed(len, PAGE_BYTES);
    world.random().fill_bytes(&mut buf);
    buf
}

const FILE_NAME: &str = "data";
const FILL_BYTES: usize = 1 << 20;
const PAGE_BYTES: usize = 4096;
const SECOND_NS: u64 = 1_000_000_000;
const KIB: u64 = 1 << 10;
pub(super) const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
