//! Finds corrupt records of this node, and fetches them from its peers.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use samestep_wal::{Index, ReadError};
use tokio::sync::{Mutex, watch};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::Members;
use super::protocol::authenticator::Authenticator;
use super::protocol::link::Link;
use super::protocol::types::{Call, Reply};
use crate::store::reader::Reader;
use crate::store::thread::StoreHandle;

/// The other copies of the log.
#[derive(Clone)]
pub(crate) struct Replicas {
    pub(super) authenticator: Authenticator,
    /// The other voters.
    pub(super) peers: watch::Receiver<Members>,
    /// Consumers take turns, because each read needs a connection.
    pub(super) turn: Arc<Mutex<()>>,
}

impl Replicas {
    /// Reads records at the start of `range` from the first peer that has them intact, and keeps the corrupt ones.
    pub(crate) async fn read(&self, range: Range<Index>) -> Option<Vec<Bytes>> {
        let _turn = self.turn.lock().await;
        let peers = self.peers.borrow().clone();
        for (id, address) in peers {
            let call = Call::Read { first: range.start.get(), end: range.end.get() };
            match Link::new(self.authenticator.clone(), id, address).call(call).await {
                Ok(Reply::Read(records)) if !records.is_empty() => {
                    let (first, copies) = (range.start, records.clone());
                    let kept =
                        self.authenticator.store.call(move |store| store.reader().repair(first, &copies));
                    if let Err(error) = kept.await {
                        tracing::warn!(
                            error = error.chain(),
                            "node cannot store the copy of a corrupt record"
                        );
                    }
                    return Some(records);
                }
                _ => {}
            }
        }
        None
    }

    /// The other voters that do not answer.
    pub(crate) async fn silent(&self) -> Vec<u64> {
        let (peers, mut silent) = (self.peers.borrow().clone(), Vec::new());
        for (id, address) in peers {
            if Link::new(self.authenticator.clone(), id, address).probe().await.is_err() {
                silent.push(id);
            }
        }
        silent
    }

    /// Fetches each record that was found corrupt, until the store is gone.
    pub(super) async fn repair(self) {
        let Ok(reader) = self.authenticator.store.call(|store| Ok(store.reader())).await else { return };
        let mut from = Index::default();
        loop {
            match reader.first_corrupt_from(from) {
                Some(index) => {
                    from = Index::new(index.get() + 1);
                    if self.read(index..Index::new(u64::MAX)).await.is_some() {
                        continue;
                    }
                }
                None => from = Index::default(),
            }
            sleep(REPAIR_PAUSE).await;
        }
    }
}

/// Reads records at the start of `range`, on a thread that may block.
pub(super) async fn read(
    reader: &Reader,
    range: Range<Index>,
    bytes_max: u64,
) -> io::Result<Result<Vec<Bytes>, ReadError>> {
    let reader = reader.clone();
    Ok(spawn_blocking(move || reader.read(range, bytes_max)).await?)
}

/// Reads the log again and again. Otherwise a node without consumers would not notice its corruption.
pub(super) async fn scrub(store: StoreHandle) {
    while let Ok((reader, mut rest)) = store.call(|store| Ok((store.reader(), store.indices()))).await {
        while !rest.is_empty() {
            let next = match read(&reader, rest.clone(), SCRUB_BYTES).await {
                Ok(Ok(records)) => rest.start.get() + records.len() as u64,
                Ok(Err(ReadError::Corrupt(_))) => rest.start.get() + 1,
                Ok(Err(ReadError::Pruned { first })) => first.get(),
                _ => break,
            };
            rest.start = Index::new(next);
            sleep(SCRUB_STEP).await;
        }
        sleep(SCRUB_PAUSE).await;
    }
}

/// Each step reads this much, so a pass reads 4 MiB per second.
const SCRUB_BYTES: u64 = 256 << 10;
const SCRUB_STEP: Duration = Duration::from_millis(60);
const REPAIR_PAUSE: Duration = Duration::from_secs(1);
/// The time between two passes.
const SCRUB_PAUSE: Duration = Duration::from_secs(60);
