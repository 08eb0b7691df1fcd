//! Reads the state of a corrupt directory for a restore. A server never does that, because it would hide the loss.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::Path;

use samestep_emission::backlog::Backlog;
use samestep_wal::{Index, LogId};

use super::backup::Head;
use super::digests::Digests;
use super::import::{CHUNK_BYTES, Read};
use super::repairs::Repairs;
use super::{NODE_SLOT, snapshot_file};
use crate::error::Error;

mod correction;
mod log;

pub(crate) use log::{Salvaged, SalvagedLog};

/// The readable part of a store.
pub(crate) struct Salvage {
    /// The state of the snapshot.
    backlog: Backlog,
    pub(crate) metadata: Vec<u8>,
    /// The records after the snapshot.
    pub(crate) tail: Vec<Salvaged>,
    /// The identity of a node's Raft log.
    pub(crate) raft_log: Option<Vec<u8>>,
    /// A line for an operator about each corrupt part.
    pub(crate) findings: Vec<String>,
    /// A line about each change that the corruption has cost.
    pub(crate) losses: Vec<String>,
    events: Events,
}

struct Events {
    log: SalvagedLog,
    repairs: Repairs,
}

impl Salvage {
    /// Whether the snapshot or a log of the stopped outbox in `directory` is corrupt.
    pub(crate) fn is_needed(directory: &Path) -> bool {
        let has_wrong_byte = |bytes: Vec<u8>| !correction::corrections(&bytes).is_empty();
        samestep_wal::is_in_use(&directory.join("events")).is_ok_and(|is_in_use| !is_in_use)
            && (fs::read(directory.join(snapshot_file::NAME)).is_ok_and(has_wrong_byte)
                || ["events", "raft"].iter().any(|log| SalvagedLog::is_corrupt(&directory.join(log))))
    }

    pub(crate) fn open(directory: &Path) -> Result<Self, Error> {
        let mut log = SalvagedLog::open(&directory.join("events"))?;
        let log_id = log.id.ok_or_else(|| Error::corrupt(directory, "no file of the log is readable"))?;
        let mut findings = std::mem::take(&mut log.findings);
        let (metadata, backlog) = read_snapshot(directory, log_id, &mut findings)?;
        let (raft_log, indices) = (log.states.remove(&NODE_SLOT), log.indices.clone());
        // A node's log starts later while it receives the backlog.
        if raft_log.is_none() && backlog.next_index().get() < indices.start {
            return Err(Error::corrupt(directory, "the snapshot is missing, or older than the log"));
        }
        let mut events = Events { log, repairs: Repairs::open(directory, log_id)? };
        let after_snapshot =
            Some(backlog.next_index().get()..indices.end).filter(|it| it.start >= indices.start);
        let tail = after_snapshot.into_iter().flatten().map(|index| events.read(index));
        let tail = tail.collect::<Result<_, _>>()?;
        Ok(Self { tail, backlog, metadata, raft_log, findings, losses: Vec::new(), events })
    }

    /// Applies the records after the snapshot of an embedded outbox. `directory` is for errors.
    pub(crate) fn replay_tail(&mut self, directory: &Path) -> Result<(), Error> {
        let mut digests =
            Digests::decode(&self.metadata).map_err(|error| Error::corrupt(directory, error))?;
        let indexed = (self.backlog.next_index().get()..).map(Index::new).zip(&self.tail);
        let first_hole = self.tail.iter().position(|(record, _)| record.is_empty());
        let (intact, rest) = self.tail.split_at(first_hole.unwrap_or(self.tail.len()));
        let mut replay = |records: &[Salvaged]| {
            let replayed = self.backlog.salvage(records.iter().map(|(record, _)| &record[..]));
            replayed.map_err(|error| {
                Error::corrupt(directory, format_args!("the log does not replay: {error}"))
            })?;
            let floors =
                self.backlog.topics().map(|(topic, floor, _)| (topic.to_owned(), floor.acknowledged));
            Ok::<BTreeMap<_, _>, Error>(floors.collect())
        };
        let floors_before = replay(intact)?;
        for (topic, last) in replay(rest)? {
            let first = floors_before.get(&topic).map_or(1, |floor| floor + 1);
            self.losses.extend((first <= last).then(|| {
                format!("topic {topic}: events {first} to {last} are dropped as acknowledged; a lost subscription misses them")
            }));
        }
        indexed.for_each(|(index, (record, aux))| digests.note(index, record, *aux));
        digests.retain_producers_of(&self.backlog);
        self.metadata = digests.encode();
        if self.events.log.has_corrupt_end || self.tail.iter().any(|(record, _)| record.is_empty()) {
            self.losses.push(UNKNOWN_LOSS.into());
        }
        Ok(())
    }

    /// The state with `digests`, and the reader of its records.
    pub(crate) fn into_source(self, digests: Vec<u8>) -> (Head, Read) {
        let Self { backlog, mut events, .. } = self;
        let read = move |rest: std::ops::Range<Index>| {
            let (mut records, mut bytes) = (Vec::new(), 0);
            for index in rest.start.get()..rest.end.get() {
                let (record, _) = events.read(index)?;
                bytes += (record.len() + size_of_val(&record)) as u64;
                records.push(record);
                if bytes >= CHUNK_BYTES {
                    break;
                }
            }
            Ok(records)
        };
        (Head { backlog, digests, logs: Vec::new() }, Box::new(read))
    }
}

impl Events {
    fn read(&mut self, index: u64) -> Result<Salvaged, Error> {
        let (record, aux) = self.log.read(index)?;
        Ok((
            if record.is_empty() { self.repairs.read(Index::new(index)).unwrap_or(record) } else { record },
            aux,
        ))
    }
}

/// Returns the metadata and the backlog. The backlog has a checksum of its own, which confirms a correction.
fn read_snapshot(
    directory: &Path,
    log: LogId,
    findings: &mut Vec<String>,
) -> Result<(Vec<u8>, Backlog), Error> {
    let path = directory.join(snapshot_file::NAME);
    let mut bytes = match fs::read(&path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Default::default()),
        Err(error) => return Err(Error::file("read", &path, error)),
    };
    let mut corrected = Vec::new();
    for (offset, bits) in correction::corrections(&bytes) {
        bytes[offset] ^= bits;
        corrected.extend(snapshot_file::decode(&path, log, &bytes));
        bytes[offset] ^= bits;
    }
    let Ok([only]) = <[_; 1]>::try_from(corrected) else { return snapshot_file::decode(&path, log, &bytes) };
    findings.push("snapshot: a wrong byte is corrected".into());
    Ok(only)
}

const UNKNOWN_LOSS: &str = "a lost record may also be a topic's newest event, a subscription, an acknowledgement or a \
                            removal: check the subscribers, and let producers repeat their calls. A batch may be \
                            incomplete: its repeat then either adds nothing, or duplicates its other events";
