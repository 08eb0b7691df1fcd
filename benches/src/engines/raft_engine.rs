//! raft-engine, with one region per writer and entries as protobuf values. Entries in flight share a batch and its
//! write.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use protobuf::well_known_types::BytesValue;
use raft_engine::internals::LogQueue;
use raft_engine::{Config, Engine, LogBatch, MessageExt, ReadableSize};

use crate::Result;
use crate::engines::{Opened, Pruner, Setup, Subject, Writer};
use crate::payload::{Checker, number_of};
use crate::rows::Durability;

pub(super) fn open(dir: &Path, setup: &Setup) -> Result<Opened> {
    let engine = open_engine(dir, setup)?;
    if setup.prefill && setup.durability == Durability::Synced {
        enter_prefilled_file(&engine)?;
    }
    let records = (0..setup.writers).filter_map(|writer| engine.last_index(region_of(writer))).sum();
    let sync = setup.durability == Durability::Synced;
    let subject = RaftEngine { engine: Arc::new(engine), sync, in_flight: setup.in_flight };
    Ok(Opened { subject: Box::new(subject), records: Some(records) })
}

pub(super) fn replay(dir: &Path, setup: &Setup, mut checker: Checker) -> Result<(Checker, Duration)> {
    let started = Instant::now();
    let engine = open_engine(dir, setup)?;
    let opened = started.elapsed();
    let mut entries = Vec::new();
    for writer in 0..setup.writers {
        let region = region_of(writer);
        let (Some(first), Some(last)) = (engine.first_index(region), engine.last_index(region)) else {
            continue;
        };
        let mut begin = first;
        while begin <= last {
            let end = (begin + FETCH_ENTRIES).min(last + 1);
            engine.fetch_entries_to::<Payload>(region, begin, end, None, &mut entries)?;
            for entry in entries.drain(..) {
                checker.take(&entry.value)?;
            }
            begin = end;
        }
    }
    Ok((checker, opened))
}

fn open_engine(dir: &Path, setup: &Setup) -> Result<Engine> {
    let segment = ReadableSize(setup.segment_bytes);
    let config = Config {
        dir: dir.to_str().ok_or("the directory's name is not UTF-8")?.to_owned(),
        batch_compression_threshold: ReadableSize(0),
        target_file_size: segment,
        // The engine purges only above this size, and keeps about this many bytes of files for recycling.
        purge_threshold: if setup.prunes {
            segment
        } else {
            ReadableSize(setup.segment_bytes.max(256 << 20))
        },
        enable_log_recycle: true,
        prefill_for_recycle: setup.prefill,
        prefill_limit: setup.prefill.then_some(if setup.one_segment {
            segment
        } else {
            ReadableSize(256 << 20)
        }),
        ..Config::default()
    };
    Ok(Engine::open(config)?)
}

/// Fills the first file of a new engine, which is not prefilled, so that the engine moves on to a prefilled one.
fn enter_prefilled_file(engine: &Engine) -> Result<()> {
    let newest = || engine.file_span(LogQueue::Append).1;
    let first = newest();
    let mut batch = LogBatch::with_capacity(1);
    while newest() == first {
        batch.put(FILLER_REGION, b"filler".to_vec(), vec![1; 1 << 20])?;
        engine.write(&mut batch, false)?;
    }
    batch.put(FILLER_REGION, b"filler".to_vec(), Vec::new())?;
    engine.write(&mut batch, true)?;
    Ok(())
}

/// Returns the writer's region. Regions start at 1, as is usual with raft-engine.
fn region_of(writer: usize) -> u64 {
    writer as u64 + 1
}

#[derive(Clone)]
pub(crate) struct Payload;

impl MessageExt for Payload {
    type Entry = BytesValue;

    fn index(entry: &BytesValue) -> u64 {
        number_of(&entry.value)
    }
}

struct RaftEngine {
    engine: Arc<Engine>,
    sync: bool,
    in_flight: usize,
}

impl Subject for RaftEngine {
    fn writers(&mut self, count: usize) -> Vec<Box<dyn Writer + Send + '_>> {
        let new = |writer| RegionWriter {
            engine: &self.engine,
            sync: self.sync,
            region: region_of(writer),
            batch: LogBatch::with_capacity(self.in_flight),
            in_flight: self.in_flight,
            staged: 0,
            entry: [BytesValue::new()],
        };
        (0..count).map(|writer| Box::new(new(writer)) as Box<dyn Writer + Send>).collect()
    }

    fn pruner(&self) -> Option<Pruner> {
        let engine = Arc::clone(&self.engine);
        Some(Box::new(move |number| {
            engine.compact_to(region_of(0), number + 1);
            engine.purge_expired_files()?;
            Ok(())
        }))
    }

    fn close(self: Box<Self>) -> Result<()> {
        drop(self.engine);
        Ok(())
    }
}

struct RegionWriter<'a> {
    engine: &'a Engine,
    sync: bool,
    region: u64,
    batch: LogBatch,
    /// Number of entries that share one write.
    in_flight: usize,
    staged: usize,
    entry: [BytesValue; 1],
}

impl Writer for RegionWriter<'_> {
    fn append(&mut self, payload: &[u8]) -> Result<()> {
        let value = self.entry[0].mut_value();
        value.clear();
        value.extend_from_slice(payload);
        self.batch.add_entries::<Payload>(self.region, &self.entry)?;
        self.staged += 1;
        if self.staged < self.in_flight { Ok(()) } else { self.flush() }
    }

    fn flush(&mut self) -> Result<()> {
        if self.staged > 0 {
            self.staged = 0;
            self.engine.write(&mut self.batch, self.sync)?;
        }
        Ok(())
    }

    fn sync(&mut self) -> Result<()> {
        // `Engine::sync` does nothing in this version, but a synced write syncs the file.
        self.batch.put(self.region, b"synced".to_vec(), b"yes".to_vec())?;
        self.engine.write(&mut self.batch, true)?;
        Ok(())
    }
}

/// A region that belongs to no writer.
const FILLER_REGION: u64 = u64::MAX;
/// Number of entries per fetch.
const FETCH_ENTRIES: u64 = 1024;
