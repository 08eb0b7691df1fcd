//! Reads records from the log, and finds the events of one topic among them.

use std::collections::VecDeque;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use samestep_emission::backlog::{self, Token};
use samestep_wal::{Index, ReadError};
use tokio::task::JoinHandle;

use super::Outbox;
use crate::error::Error;
use crate::event::Event;

/// The events of one topic in a part of the log.
#[derive(Debug)]
pub(super) struct Chunk {
    pub(super) events: VecDeque<Event>,
    /// The [token before](backlog::Event::token_before) the first event.
    pub(super) start: Option<Token>,
    /// The first entry that was not read.
    pub(super) end: Index,
    /// The error of a skipped record.
    pub(super) corruption: Option<Error>,
}

impl Outbox {
    /// Reads the records at the start of `range`. A node fetches a corrupt one from its peers.
    pub(super) fn read(
        &self,
        range: Range<Index>,
    ) -> impl Future<Output = Result<Vec<Bytes>, ReadError>> + use<> {
        let (reader, runtime) = (self.0.reader.clone(), self.0.runtime.clone());
        #[cfg(feature = "openraft")]
        let replicas = self.0.node.as_ref().map(|node| node.replicas.clone());
        async move {
            let local = range.clone();
            let read = runtime.spawn_blocking(move || reader.read(local, READ_BYTES));
            let records = read.await.unwrap_or(Err(ReadError::Closed));
            #[cfg(feature = "openraft")]
            if let (Err(ReadError::Corrupt(_)), Some(replicas)) = (&records, replicas) {
                return replicas.read(range).await.map_or(records, Ok);
            }
            records
        }
    }

    /// Finds the events of `topic` at the start of `range`, in a task.
    pub(super) fn start_scan(
        &self,
        topic: &Arc<str>,
        range: Range<Index>,
    ) -> JoinHandle<Result<Chunk, Error>> {
        let topic = Arc::clone(topic);
        #[cfg(feature = "openraft")]
        if self.0.node.is_some() {
            let (first, records) = (range.start, self.read(range));
            return self.0.runtime.spawn(async move { decode(&topic, first, records.await) });
        }
        // This needs no task, so it also works while the runtime that opened the outbox is idle.
        let reader = self.0.reader.clone();
        self.0.runtime.spawn_blocking(move || decode(&topic, range.start, reader.read(range, READ_BYTES)))
    }
}

/// Finds the events of `topic` among the `records` from `first` on.
fn decode(topic: &Arc<str>, first: Index, records: Result<Vec<Bytes>, ReadError>) -> Result<Chunk, Error> {
    let mut chunk = Chunk { events: VecDeque::new(), start: None, end: first, corruption: None };
    let after = |index: Index| Index::new(index.get() + 1);
    let records = match records {
        Ok(records) => records,
        Err(ReadError::Pruned { first }) => return Ok(Chunk { end: first, ..chunk }),
        Err(error @ ReadError::Corrupt(_)) => {
            return Ok(Chunk { end: after(first), corruption: Some(Error::log(error)), ..chunk });
        }
        Err(ReadError::Closed) => return Err(Error::Closed),
        Err(error) => return Err(Error::log(error)),
    };
    let path = Path::new("events");
    for record in &records {
        let index = chunk.end;
        if record.is_empty() {
            // The next event of the topic resets the consumer's error, so a hole must begin its chunk.
            if !chunk.events.is_empty() {
                break;
            }
            let problem = format!("record {index} was corrupt before the restore; skip the corrupt events");
            chunk.corruption = Some(Error::Unusable { path: path.into(), problem });
        } else if let Some(event) = backlog::Event::decode(index, record)
            .map_err(|error| Error::corrupt(path, error))?
            .filter(|event| event.topic == &**topic)
        {
            chunk.start.get_or_insert_with(|| event.token_before());
            // A copy does not keep the entries of other topics in memory.
            let payload = Bytes::copy_from_slice(event.payload);
            chunk.events.push_back(Event { payload, token: event.token, topic: Arc::clone(topic) });
        }
        chunk.end = after(index);
    }
    Ok(chunk)
}

const READ_BYTES: u64 = 256 << 10;
