//! The measured logs and the baselines, with the traits that the rows use.

use std::fmt;
use std::path::Path;
use std::time::Duration;

use clap::ValueEnum;

use crate::Result;
use crate::payload::{Checker, Payloads};
use crate::rows::{Durability, Row, Work};

mod baseline;
mod baseline_threads;
mod okaywal;
mod ours;
mod ours_tasks;
pub(crate) mod raft_engine;
pub(crate) mod walrus;

use self::ours::Grouping;

/// A log, or a baseline that logs are compared with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[expect(clippy::enum_variant_names, reason = "raft-engine is the name of a crate")]
pub(crate) enum Engine {
    /// Bare system calls. The row says which.
    #[value(name = "limit")]
    Baseline,
    /// The same system calls, in a file that grows as it is written.
    #[value(name = "limit-growing")]
    BaselineGrowing,
    /// The baseline with one thread per writer. The last thread to arrive writes and syncs for all, and wakes them by
    /// one futex.
    #[value(name = "limit-threads")]
    BaselineThreads,
    /// The baseline of our format: a header of 40 bytes per record, with a second checksum over it.
    #[value(name = "limit-frames")]
    BaselineFrames,
    /// samestep-wal, with one handle per writer.
    Ours,
    /// samestep-wal under `CommitPolicy::Group`, with segments prepared in advance.
    OursGroup,
    /// samestep-wal, replayed with `replay_parallel` by two threads. Appends as `Ours`.
    OursParallel,
    /// samestep-wal's `LocalWal` on uring-rt, with one task for each append in flight.
    OursTasks,
    /// raft-engine 0.4.2: no compression, prefilled files, one region per writer.
    RaftEngine,
    /// okaywal 0.3.1: a preallocated segment, and no checkpoint during the measurement.
    Okaywal,
    /// walrus-rust 0.2.0: SyncEach or NoFsync, one topic per writer.
    Walrus,
}

impl Engine {
    /// The name in tables.
    pub(crate) fn title(self) -> &'static str {
        match self {
            Self::Baseline => "baseline",
            Self::BaselineGrowing => "baseline, growing file",
            Self::BaselineThreads => "baseline, a thread per writer",
            Self::BaselineFrames => "baseline, our 40 B headers",
            Self::Ours => "ours",
            Self::OursGroup => "ours, Group",
            Self::OursParallel => "ours, 2 threads",
            Self::OursTasks => "ours, tasks on uring-rt",
            Self::RaftEngine => "raft-engine 0.4.2",
            Self::Okaywal => "okaywal 0.3.1",
            Self::Walrus => "walrus-rust 0.2.0",
        }
    }
}

impl fmt::Display for Engine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().expect("no value is skipped").get_name())
    }
}

/// How a log is opened.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Setup {
    pub(crate) durability: Durability,
    pub(crate) segment_bytes: u64,
    /// Fill segments with zeros before their use, if the engine can.
    pub(crate) prefill: bool,
    /// The log fits one segment.
    pub(crate) one_segment: bool,
    /// The log is pruned while it grows.
    pub(crate) prunes: bool,
    pub(crate) writers: usize,
    /// Maximum number of appends that one writer keeps in flight: append `n` is durable before append `n + in_flight`
    /// starts.
    pub(crate) in_flight: usize,
    pub(crate) payload_bytes: usize,
}

impl Setup {
    pub(crate) fn of(row: &Row) -> Self {
        let durability = match row.work {
            Work::Append(durability) => durability,
            Work::Prune => Durability::Synced,
            Work::Replay | Work::Open(_) => Durability::Unsynced,
        };
        Self {
            durability,
            segment_bytes: row.segment_bytes,
            prefill: matches!(row.work, Work::Append(_)),
            one_segment: !row.rolls(),
            prunes: row.work == Work::Prune,
            writers: row.writers,
            in_flight: row.in_flight,
            payload_bytes: row.payload_bytes,
        }
    }
}

/// An open log.
pub(crate) trait Subject {
    /// Returns at most `count` writers, each for its own thread.
    fn writers(&mut self, count: usize) -> Vec<Box<dyn Writer + Send + '_>>;

    /// Returns a pruner for another thread, if the benchmark can prune this log.
    fn pruner(&self) -> Option<Pruner> {
        None
    }

    /// Closes the log in the way that its documentation recommends.
    fn close(self: Box<Self>) -> Result<()>;
}

/// Removes the first writer's records up to a number, and frees their files.
pub(crate) type Pruner = Box<dyn FnMut(u64) -> Result<()> + Send>;

/// One writer of a log.
pub(crate) trait Writer {
    /// Appends a record. It is durable on return if the log was opened as synced with one append in flight.
    fn append(&mut self, payload: &[u8]) -> Result<()>;

    /// Appends the next `records` payloads.
    fn append_many(&mut self, payloads: &mut Payloads, records: u64) -> Result<()> {
        (0..records).try_for_each(|_| self.append(payloads.next()))
    }

    /// Writes all buffered records to the operating system, and waits for the appends in flight.
    fn flush(&mut self) -> Result<()> {
        Ok(())
    }

    /// Makes all records durable, if the engine has a way to do so.
    fn sync(&mut self) -> Result<()> {
        self.flush()
    }
}

/// An open log, and the number of records that it recovered, if the engine reports it.
pub(crate) struct Opened {
    pub(crate) subject: Box<dyn Subject>,
    pub(crate) records: Option<u64>,
}

/// Opens the log in `dir`, or creates it.
pub(crate) fn open(engine: Engine, dir: &Path, setup: &Setup) -> Result<Opened> {
    match engine {
        Engine::Baseline | Engine::BaselineGrowing | Engine::BaselineFrames => {
            baseline::open(engine, dir, setup)
        }
        Engine::BaselineThreads => baseline_threads::open(dir, setup),
        Engine::Ours | Engine::OursParallel => ours::open(dir, setup, Grouping::Greedy),
        Engine::OursGroup => ours::open(dir, setup, Grouping::Gathering),
        Engine::OursTasks => ours_tasks::open(dir, setup),
        Engine::RaftEngine => raft_engine::open(dir, setup),
        Engine::Okaywal => okaywal::open(dir, setup),
        Engine::Walrus => walrus::open(dir, setup),
    }
}

/// Opens the log in `dir` and passes every record to `checker`. Also returns how long opening took.
pub(crate) fn replay(
    engine: Engine,
    dir: &Path,
    setup: &Setup,
    checker: Checker,
) -> Result<(Checker, Duration)> {
    match engine {
        Engine::Baseline | Engine::BaselineGrowing | Engine::BaselineThreads | Engine::BaselineFrames => {
            baseline::replay(engine, dir, setup, checker)
        }
        Engine::Ours | Engine::OursGroup => ours::replay(dir, setup, checker),
        Engine::OursTasks => ours::replay(&dir.join(ours_tasks::LOG), setup, checker),
        Engine::OursParallel => ours::replay_parallel(dir, setup, checker),
        Engine::RaftEngine => raft_engine::replay(dir, setup, checker),
        Engine::Okaywal => okaywal::replay(dir, setup, checker),
        Engine::Walrus => walrus::replay(dir, setup, checker),
    }
}
