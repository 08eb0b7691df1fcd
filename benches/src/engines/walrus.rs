//! walrus-rust, with one topic per writer.
//!
//! walrus-rust takes its directory and its verbosity from the environment. `run` sets both for the processes it starts.

use std::path::Path;
use std::time::{Duration, Instant};

use walrus_rust::{FsyncSchedule, ReadConsistency, Walrus};

use crate::Result;
use crate::engines::{Opened, Setup, Subject, Writer};
use crate::payload::Checker;
use crate::rows::Durability;

/// Environment variables that a log in `dir` needs.
pub(crate) fn environment(dir: &Path) -> [(&'static str, String); 2] {
    [("WALRUS_DATA_DIR", dir.display().to_string()), ("WALRUS_QUIET", "1".to_owned())]
}

pub(super) fn open(dir: &Path, setup: &Setup) -> Result<Opened> {
    let log = open_walrus(dir, setup)?;
    Ok(Opened { subject: Box::new(Topics { log, in_flight: setup.in_flight }), records: None })
}

pub(super) fn replay(dir: &Path, setup: &Setup, mut checker: Checker) -> Result<(Checker, Duration)> {
    let started = Instant::now();
    let log = open_walrus(dir, setup)?;
    let opened = started.elapsed();
    for writer in 0..setup.writers {
        let topic = topic_of(writer);
        // The read position is kept only in memory: a second reader starts at the front again.
        loop {
            let entries = log.batch_read_for_topic(&topic, READ_BYTES, true)?;
            if entries.is_empty() {
                break;
            }
            for entry in &entries {
                checker.take(&entry.data)?;
            }
        }
    }
    Ok((checker, opened))
}

fn open_walrus(dir: &Path, setup: &Setup) -> Result<Walrus> {
    let expected = environment(dir);
    if expected.iter().any(|(name, value)| std::env::var(name).ok().as_ref() != Some(value)) {
        let wanted: Vec<String> = expected.iter().map(|(name, value)| format!("{name}={value}")).collect();
        return Err(
            format!("walrus takes its directory from the environment: set {}", wanted.join(" ")).into()
        );
    }
    let schedule = match setup.durability {
        Durability::Synced => FsyncSchedule::SyncEach,
        Durability::Unsynced => FsyncSchedule::NoFsync,
    };
    let consistency = ReadConsistency::AtLeastOnce { persist_every: u32::MAX };
    Ok(Walrus::with_consistency_and_schedule(consistency, schedule)?)
}

fn topic_of(writer: usize) -> String {
    format!("writer-{writer}")
}

struct Topics {
    log: Walrus,
    in_flight: usize,
}

impl Subject for Topics {
    fn writers(&mut self, count: usize) -> Vec<Box<dyn Writer + Send + '_>> {
        let new = |writer| TopicWriter {
            log: &self.log,
            topic: topic_of(writer),
            in_flight: self.in_flight,
            staged: Vec::new(),
        };
        (0..count).map(|writer| Box::new(new(writer)) as Box<dyn Writer + Send>).collect()
    }

    fn close(self: Box<Self>) -> Result<()> {
        // The log has no method to close it; dropping it closes it.
        drop(self.log);
        Ok(())
    }
}

struct TopicWriter<'a> {
    log: &'a Walrus,
    topic: String,
    in_flight: usize,
    /// Payloads of the next batch.
    staged: Vec<Vec<u8>>,
}

impl Writer for TopicWriter<'_> {
    fn append(&mut self, payload: &[u8]) -> Result<()> {
        if self.in_flight > 1 {
            self.staged.push(payload.to_vec());
            return if self.staged.len() < self.in_flight { Ok(()) } else { self.flush() };
        }
        // `Ok` does not prove that the record was written: the engine ignores the results of its writes. Reading back
        // proves it.
        Ok(self.log.append_for_topic(&self.topic, payload)?)
    }

    fn flush(&mut self) -> Result<()> {
        if self.staged.is_empty() {
            return Ok(());
        }
        let payloads: Vec<&[u8]> = self.staged.iter().map(Vec::as_slice).collect();
        self.log.batch_append_for_topic(&self.topic, &payloads)?;
        self.staged.clear();
        Ok(())
    }
}

/// Maximum number of bytes per read.
const READ_BYTES: usize = 1 << 20;
