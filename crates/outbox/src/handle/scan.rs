//! Reads records from the log, and finds the events of one topic among them.

use std::collections::VecDeque;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use samestep_emission::backlog::{self, Token};
use samestep_wal::{Index, ReadError};
use tokio::sync::oneshot;

use super::Outbox;
use crate::error::Error;
use crate::event::Event;
use crate::store::reader::positions::Found;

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
            let read = reader.spawn(&runtime, move |reader| reader.read(local, READ_BYTES));
            let records = read.await.unwrap_or(Err(ReadError::Closed));
            #[cfg(feature = "openraft")]
            if let (Err(ReadError::Corrupt(_)), Some(replicas)) = (&records, replicas) {
                return replicas.read(range).await.map_or(records, Ok);
            }
            records
        }
    }

    /// Finds the events of `topic` at the start of `range`, in the background.
    pub(super) fn start_scan(
        &self,
        topic: &Arc<str>,
        range: Range<Index>,
    ) -> oneshot::Receiver<Result<Chunk, Error>> {
        let (topic, first) = (Arc::clone(topic), range.start);
        // This needs no task, so it also works while the runtime that opened the outbox is idle.
        #[cfg(feature = "openraft")]
        let (own, reread) = (Arc::clone(&topic), self.0.node.is_some().then(|| self.read(range.clone())));
        let scan = self.0.reader.spawn(&self.0.runtime, move |reader| {
            decode(&topic, first, reader.read_topic(&topic, range, READ_BYTES))
        });
        #[cfg(feature = "openraft")]
        if let Some(reread) = reread {
            let (sender, receiver) = oneshot::channel();
            self.0.runtime.spawn(async move {
                let _may_have_left = sender.send(match scan.await.unwrap_or(Err(Error::Closed)) {
                    Ok(Chunk { corruption: Some(_), .. }) => {
                        decode(&own, first, reread.await.map(|all| Found::all(first, all)))
                    }
                    chunk => chunk,
                });
            });
            return receiver;
        }
        scan
    }
}

/// Finds the events of `topic` among the `records` from `first` on.
fn decode(topic: &Arc<str>, first: Index, records: Result<Found, ReadError>) -> Result<Chunk, Error> {
    let mut chunk = Chunk { events: VecDeque::new(), start: None, end: first, corruption: None };
    let after = |index: Index| Index::new(index.get() + 1);
    let Found { records, end } = match records {
        Ok(found) => found,
        Err(ReadError::Pruned { first }) => return Ok(Chunk { end: first, ..chunk }),
        Err(error @ ReadError::Corrupt(_)) => {
            return Ok(Chunk { end: after(first), corruption: Some(Error::log(error)), ..chunk });
        }
        Err(ReadError::Closed) => return Err(Error::Closed),
        Err(error) => return Err(Error::log(error)),
    };
    let path = Path::new("events");
    for (index, record) in records {
        if record.is_empty() {
            // The next event of the topic resets the consumer's error, so a hole must begin its chunk.
            if !chunk.events.is_empty() {
                return Ok(Chunk { end: index, ..chunk });
            }
            let problem = format!("record {index} was corrupt before the restore; skip the corrupt events");
            chunk.corruption = Some(Error::Unusable { path: path.into(), problem });
        } else if let Some(event) = backlog::Event::decode(index, &record)
            .map_err(|error| Error::corrupt(path, error))?
            .filter(|event| event.topic == &**topic)
        {
            chunk.start.get_or_insert_with(|| event.token_before());
            // A copy does not keep the entries of other topics in memory.
            let payload = Bytes::copy_from_slice(event.payload);
            chunk.events.push_back(Event { payload, token: event.token, topic: Arc::clone(topic) });
        }
    }
    Ok(Chunk { end, ..chunk })
}

const READ_BYTES: u64 = 256 << 10;
