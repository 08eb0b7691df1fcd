//! The logs of the steady state, and their baselines.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::rc::Rc;
use std::time::{Duration, Instant};

use protobuf::well_known_types::BytesValue;
use raft_engine::{Command, Config, Engine, LogBatch, ReadableSize};
use samestep_provider_traits::{Providers, TaskProvider};
use samestep_uring_rt::{Runtime, UringProviders, UringStorage};
use samestep_wal::{Index, LocalWal, LogId, NewRecord, Options, Wal};

use super::{Row, Variant};
use crate::Result;
use crate::engines::raft_engine::Payload;

#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    RaftEngine,
    Baseline,
    Wal,
    LocalWal,
}

impl Kind {
    pub(super) const ALL: [Self; 4] = [Self::RaftEngine, Self::Baseline, Self::Wal, Self::LocalWal];

    pub(super) fn runs(self, row: &Row) -> bool {
        row.variant != Variant::Threads || matches!(self, Self::RaftEngine | Self::Wal)
    }
}

pub(super) trait Log {
    /// Makes each of the row's appends in flight `turns` times. Returns the latencies, which include the prunes.
    fn append(&mut self, row: &Row, turns: usize) -> Result<Vec<Duration>>;
}

/// Creates a log in `dir`. If it `grows`, it is never pruned.
pub(super) fn open(kind: Kind, dir: &Path, grows: bool) -> Result<Box<dyn Log>> {
    fs::create_dir(dir)?;
    let retention = Retention { grows, ..Retention::default() };
    let options = Options::create(LogId::new(*b"the steady state"));
    Ok(match kind {
        Kind::Baseline => Box::new(Bare::create(&dir.join("file"), grows)?),
        Kind::Wal => Box::new(Threads { wal: Wal::open(dir, options)?.0, retention }),
        Kind::LocalWal => {
            let runtime = Runtime::builder().build()?;
            let world = runtime.providers(dir, 0)?;
            let (wal, _) =
                runtime.block_on(LocalWal::open(world.storage().clone(), world.task(), "log", options))?;
            Box::new(Tasks { wal, world, runtime, retention: Rc::new(RefCell::new(retention)) })
        }
        Kind::RaftEngine => {
            let config = Config {
                dir: dir.to_string_lossy().into_owned(),
                batch_compression_threshold: ReadableSize(0),
                target_file_size: ReadableSize::mb(64),
                purge_threshold: ReadableSize::mb(256),
                enable_log_recycle: true,
                ..Config::default()
            };
            Box::new(Peer { engine: Engine::open(config)?, next: 1, retention })
        }
    })
}

/// Decides when to prune, and through which index.
#[derive(Default)]
struct Retention {
    grows: bool,
    bytes: usize,
    marks: VecDeque<u64>,
}

impl Retention {
    fn after(&mut self, index: u64, bytes: usize) -> Option<u64> {
        self.bytes += bytes;
        if self.grows || self.bytes < 32 << 20 {
            return None;
        }
        self.bytes = 0;
        self.marks.push_back(index);
        if self.marks.len() > 4 { self.marks.pop_front() } else { None }
    }
}

fn timed(turns: usize, mut turn: impl FnMut() -> Result<()>) -> Result<Vec<Duration>> {
    let timed_turn = |_| {
        let start = Instant::now();
        turn().map(|()| start.elapsed())
    };
    (0..turns).map(timed_turn).collect()
}

/// Runs `work` on a thread for each append in flight.
fn on_threads(row: &Row, work: impl Fn(u64) -> Result<Vec<Duration>> + Sync) -> Result<Vec<Duration>> {
    std::thread::scope(|scope| {
        let work = &work;
        let threads: Vec<_> =
            (0..row.in_flight as u64).map(|number| scope.spawn(move || work(number))).collect();
        let latencies = threads.into_iter().map(|thread| thread.join().map_err(|_| "a writer panicked")?);
        Ok(latencies.collect::<Result<Vec<_>>>()?.concat())
    })
}

fn check(is_right: bool) -> Result<()> {
    if is_right { Ok(()) } else { Err("the follower has not read what was appended".into()) }
}

/// One direct write with `O_DSYNC` per group, into blocks that were written before. If the log grows, a plain append and
/// `fdatasync`. There is no copy and no checksum.
struct Bare {
    file: File,
    grows: bool,
    offset: usize,
}

impl Bare {
    const FILE_BYTES: usize = 128 << 20;

    fn create(path: &Path, grows: bool) -> Result<Self> {
        let mut options = File::options();
        #[cfg(target_os = "linux")]
        if !grows {
            // rustix gives `OFlags::DSYNC` the bits of `O_SYNC`.
            let flags = rustix::fs::OFlags::DIRECT.bits() | 0o10000;
            std::os::unix::fs::OpenOptionsExt::custom_flags(&mut options, flags.cast_signed());
        }
        Ok(Self { file: options.write(true).create_new(true).open(path)?, grows, offset: 0 })
    }
}

impl Log for Bare {
    fn append(&mut self, row: &Row, turns: usize) -> Result<Vec<Duration>> {
        let bytes = row.bytes * row.in_flight;
        let len = if self.grows { bytes } else { bytes.next_multiple_of(4096) };
        let memory = row.payload().repeat((len + 4096).div_ceil(row.bytes));
        let group = &memory[memory.as_ptr().align_offset(4096)..][..len];
        timed(turns, || {
            if !self.grows && self.offset + len > Self::FILE_BYTES {
                self.offset = 0;
            }
            self.file.write_all_at(group, self.offset as u64)?;
            self.offset += len;
            if self.grows || cfg!(not(target_os = "linux")) {
                self.file.sync_data()?;
            }
            Ok(())
        })
    }
}

struct Threads {
    wal: Wal,
    retention: Retention,
}

impl Log for Threads {
    fn append(&mut self, row: &Row, turns: usize) -> Result<Vec<Duration>> {
        let (wal, payload) = (&self.wal, row.payload());
        let mut prune = |bytes| match self.retention.after(wal.next_index().get() - 1, bytes) {
            Some(old) => wal.prune_through(Index::new(old)),
            None => Ok(()),
        };
        if row.variant == Variant::Threads {
            let latencies = on_threads(row, |_| timed(turns, || Ok(wal.append(&payload).map(drop)?)))?;
            prune(latencies.len() * row.bytes)?;
            return Ok(latencies);
        }
        let mut follower = wal.follow(wal.next_index());
        let batch: Vec<_> = (0..row.in_flight).map(|_| NewRecord::new(&payload)).collect();
        timed(turns, || {
            wal.append_batch(&batch)?;
            for _ in batch.iter().filter(|_| row.variant == Variant::Follower) {
                check(follower.next_entry(wal)?.is_some_and(|entry| entry.payload == payload))?;
            }
            Ok(prune(row.bytes * row.in_flight)?)
        })
    }
}

struct Tasks {
    wal: LocalWal<UringStorage>,
    world: UringProviders,
    runtime: Runtime,
    retention: Rc<RefCell<Retention>>,
}

impl Log for Tasks {
    fn append(&mut self, row: &Row, turns: usize) -> Result<Vec<Duration>> {
        let spawn = |_| {
            let (wal, retention, payload) = (self.wal.clone(), Rc::clone(&self.retention), row.payload());
            self.world.task().spawn("writer", async move {
                let mut latencies = Vec::with_capacity(turns);
                let mut start = Instant::now();
                for _ in 0..turns {
                    let index = wal.append(&payload).await?;
                    let old = retention.borrow_mut().after(index.get(), payload.len());
                    if let Some(old) = old {
                        wal.prune_through(Index::new(old)).await?;
                    }
                    let end = Instant::now();
                    latencies.push(end - std::mem::replace(&mut start, end));
                }
                Result::<_>::Ok(latencies)
            })
        };
        self.runtime.block_on(async {
            let (mut follower, payload) = (self.wal.follow(self.wal.indices().end), row.payload());
            let writers: Vec<_> = (0..row.in_flight).map(spawn).collect();
            for _ in 0..if row.variant == Variant::Follower { turns * row.in_flight } else { 0 } {
                check(follower.next_entry().await?.payload == payload)?;
            }
            let mut latencies = Vec::new();
            for writer in writers {
                latencies.extend(writer.await.map_err(|error| error.to_string())??);
            }
            Ok(latencies)
        })
    }
}

struct Peer {
    engine: Engine,
    /// The next index of region 0.
    next: u64,
    retention: Retention,
}

impl Log for Peer {
    fn append(&mut self, row: &Row, turns: usize) -> Result<Vec<Duration>> {
        let engine = &self.engine;
        let entries = |count| vec![BytesValue { value: row.payload(), ..BytesValue::new() }; count];
        let write =
            |batch: &mut LogBatch, region, entries: &mut [BytesValue], next: &mut u64| -> Result<()> {
                for entry in &mut *entries {
                    entry.value[..8].copy_from_slice(&next.to_le_bytes());
                    *next += 1;
                }
                batch.add_entries::<Payload>(region, entries)?;
                Ok(engine.write(batch, true).map(drop)?)
            };
        if row.variant == Variant::Threads {
            return on_threads(row, |number| {
                let (mut batch, mut entries, mut next) = (LogBatch::with_capacity(1), entries(1), 1);
                let latencies = timed(turns, || write(&mut batch, number + 1, &mut entries, &mut next))?;
                batch.add_command(number + 1, Command::Clean);
                engine.write(&mut batch, false)?;
                Ok(latencies)
            });
        }
        let (mut batch, mut entries, mut read) =
            (LogBatch::with_capacity(1), entries(row.in_flight), Vec::new());
        timed(turns, || {
            let first = self.next;
            write(&mut batch, 0, &mut entries, &mut self.next)?;
            if row.variant == Variant::Follower {
                read.clear();
                engine.fetch_entries_to::<Payload>(0, first, self.next, None, &mut read)?;
                check(read == entries)?;
            }
            if let Some(old) = self.retention.after(self.next - 1, row.bytes * row.in_flight) {
                engine.compact_to(0, old + 1);
                engine.purge_expired_files()?;
            }
            Ok(())
        })
    }
}
