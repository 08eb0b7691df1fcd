//! The contenders, all with their default options. One log is a `Wal` or a `LocalWal`, and several are a multilog.

use std::fs;
use std::path::Path;

use protobuf::well_known_types::BytesValue;
use raft_engine::{Command, Config, Engine, LogBatch};
use samestep_multilog::{Batch, LocalMultiLog, MultiLog};
use samestep_provider_traits::Providers;
use samestep_uring_rt::{Runtime, UringStorage};
use samestep_wal::{Index, LocalWal, LogId, NewRecord, Options, Wal};

use crate::Result;
use crate::engines::raft_engine::Payload;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    RaftEngine,
    Threads,
    Tasks,
}

impl Kind {
    pub(super) const ALL: [Self; 3] = [Self::RaftEngine, Self::Threads, Self::Tasks];
}

/// One write.
pub(super) struct Step<'a> {
    /// The log, the index and the payload of each entry.
    pub(super) appends: Vec<(u64, u64, &'a [u8])>,
    /// A log, and the last entry to prune.
    pub(super) prunes: Vec<(u64, u64)>,
    /// If this is false, the step only fills a store before a measurement.
    pub(super) is_durable: bool,
}

pub(super) trait Store {
    fn write(&mut self, step: &Step<'_>) -> Result<()>;
    /// Returns the verdict of `is_right` on the entry's payload.
    fn read(&mut self, log: u64, index: u64, is_right: &dyn Fn(&[u8]) -> bool) -> Result<bool>;
}

/// Opens `dir`, and creates `logs` logs if it is new.
pub(super) fn open(kind: Kind, dir: &Path, logs: u64) -> Result<Box<dyn Store>> {
    let mut creation = Batch::new();
    for log in (0..logs).filter(|_| !dir.exists()) {
        creation.create(log, Index::new(1));
    }
    fs::create_dir_all(dir)?;
    let options = Options::create(LogId::new(*b"beside defaults "));
    Ok(match (kind, logs) {
        (Kind::RaftEngine, _) => {
            let engine =
                Engine::open(Config { dir: dir.to_string_lossy().into_owned(), ..Config::default() })?;
            Box::new(Peer { engine, batch: LogBatch::default(), entries: Vec::new(), unpurged: 0 })
        }
        (Kind::Threads, 1) => Box::new(Wal::open(dir, options)?.0),
        (Kind::Threads, _) => {
            let (logs, _) = MultiLog::open(dir, options)?;
            logs.write(creation)?;
            Box::new(logs)
        }
        (Kind::Tasks, _) => {
            let runtime = Runtime::builder().build()?;
            let world = runtime.providers(dir, 0)?;
            let (storage, tasks) = (world.storage().clone(), world.task());
            if logs == 1 {
                let (wal, _) = runtime.block_on(LocalWal::open(storage, tasks, "log", options))?;
                return Ok(Box::new(OnShard { log: wal, runtime }));
            }
            let (logs, _) = runtime.block_on(LocalMultiLog::open(storage, tasks, "log", options))?;
            runtime.block_on(logs.write(creation))?;
            Box::new(OnShard { log: logs, runtime })
        }
    })
}

impl Step<'_> {
    fn records(&self) -> Vec<NewRecord<'_>> {
        self.appends.iter().map(|(_, _, payload)| NewRecord::new(payload)).collect()
    }

    fn batch(&self) -> Batch {
        let bytes = self.appends.iter().map(|(_, _, payload)| payload.len()).sum();
        let mut batch = Batch::with_capacity(self.appends.len(), bytes);
        for &(log, index, payload) in &self.appends {
            batch.append(log, NewRecord::new(payload).with_index(Index::new(index)));
        }
        for &(log, through) in &self.prunes {
            batch.prune_through(log, Index::new(through));
        }
        batch
    }
}

impl Store for Wal {
    fn write(&mut self, step: &Step<'_>) -> Result<()> {
        self.append_batch(&step.records())?;
        Ok(step.prunes.iter().try_for_each(|&(_, through)| self.prune_through(Index::new(through)))?)
    }

    fn read(&mut self, _: u64, index: u64, is_right: &dyn Fn(&[u8]) -> bool) -> Result<bool> {
        Ok(is_right(&Wal::read(self, Index::new(index))?.payload))
    }
}

impl Store for MultiLog {
    fn write(&mut self, step: &Step<'_>) -> Result<()> {
        Ok(MultiLog::write(self, step.batch())?)
    }

    fn read(&mut self, log: u64, index: u64, is_right: &dyn Fn(&[u8]) -> bool) -> Result<bool> {
        Ok(is_right(&MultiLog::read(self, log, Index::new(index))?.payload))
    }
}

struct OnShard<L> {
    log: L,
    runtime: Runtime,
}

impl Store for OnShard<LocalWal<UringStorage>> {
    fn write(&mut self, step: &Step<'_>) -> Result<()> {
        self.runtime.block_on(async {
            self.log.append_batch(&step.records()).await?;
            for &(_, through) in &step.prunes {
                self.log.prune_through(Index::new(through)).await?;
            }
            Ok(())
        })
    }

    fn read(&mut self, _: u64, index: u64, is_right: &dyn Fn(&[u8]) -> bool) -> Result<bool> {
        Ok(is_right(&self.runtime.block_on(self.log.read(Index::new(index)))?.payload))
    }
}

impl Store for OnShard<LocalMultiLog<UringStorage>> {
    fn write(&mut self, step: &Step<'_>) -> Result<()> {
        Ok(self.runtime.block_on(self.log.write(step.batch()))?)
    }

    fn read(&mut self, log: u64, index: u64, is_right: &dyn Fn(&[u8]) -> bool) -> Result<bool> {
        Ok(is_right(&self.runtime.block_on(self.log.read(log, Index::new(index)))?.payload))
    }
}

struct Peer {
    engine: Engine,
    batch: LogBatch,
    entries: Vec<BytesValue>,
    /// The bytes since the last purge.
    unpurged: usize,
}

impl Store for Peer {
    fn write(&mut self, step: &Step<'_>) -> Result<()> {
        for run in step.appends.chunk_by(|one, next| one.0 == next.0) {
            self.entries.resize_with(self.entries.len().max(run.len()), BytesValue::new);
            for (entry, (_, index, payload)) in self.entries.iter_mut().zip(run) {
                payload[..].clone_into(&mut entry.value);
                entry.value[..8].copy_from_slice(&index.to_le_bytes());
                self.unpurged += payload.len();
            }
            self.batch.add_entries::<Payload>(run[0].0, &self.entries[..run.len()])?;
        }
        for &(log, through) in &step.prunes {
            self.batch.add_command(log, Command::Compact { index: through + 1 });
        }
        self.engine.write(&mut self.batch, step.is_durable)?;
        if !step.prunes.is_empty() && self.unpurged >= 32 << 20 {
            self.unpurged = 0;
            self.engine.purge_expired_files()?;
        }
        Ok(())
    }

    fn read(&mut self, log: u64, index: u64, is_right: &dyn Fn(&[u8]) -> bool) -> Result<bool> {
        Ok(self.engine.get_entry::<Payload>(log, index)?.is_some_and(|entry| is_right(&entry.value)))
    }
}
