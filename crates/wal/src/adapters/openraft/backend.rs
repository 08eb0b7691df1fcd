//! What the store needs from its log.

use std::io;
use std::marker::PhantomData;
use std::ops::Range;

pub use openraft::AnyError;
use samestep_replay_traits::Index;

use super::OpenraftStore;
use crate::adapters::worker::Pool;
use crate::record::Entry;

/// A log whose calls never block. Each change is durable on return. Votes and ids are already encoded.
pub trait OpenraftLog: Clone + Send + Sync + 'static {
    /// Returns the state after all earlier changes.
    fn marks(&self) -> impl Future<Output = Result<Marks, AnyError>> + Send;

    /// Reads the part of `range` that the log has, up to `bytes_max` bytes.
    fn read(
        &self,
        range: Range<Index>,
        bytes_max: u64,
    ) -> impl Future<Output = Result<Vec<Entry>, AnyError>> + Send;

    /// Replaces the vote.
    fn save_vote(&self, vote: Vec<u8>) -> impl Future<Output = Result<(), AnyError>> + Send;

    /// Appends the `records` that are not purged. An empty log continues at the first of them.
    fn append(&self, records: Vec<(Index, Vec<u8>)>) -> impl Future<Output = Result<(), AnyError>> + Send;

    /// Removes the entries from `from` on, which is not purged.
    fn truncate_suffix(&self, from: Index) -> impl Future<Output = Result<(), AnyError>> + Send;

    /// Stores `id`, and removes the entries up to its index `last`, which may lie beyond the end of the log.
    fn purge(&self, last: Index, id: Vec<u8>) -> impl Future<Output = Result<(), AnyError>> + Send;

    /// Returns the store on this log.
    fn into_store<C>(self) -> OpenraftStore<C, Self> {
        OpenraftStore { log: self, purge_gate: None, config: PhantomData }
    }
}

/// The state of a log besides its entries.
#[derive(Debug)]
pub struct Marks {
    /// The last vote.
    pub vote: Option<Vec<u8>>,
    /// The id of the last purged entry.
    pub purged: Option<Vec<u8>>,
    /// The indices of the entries.
    pub indices: Range<Index>,
}

/// Up to eight threads for blocking reads. Dropping them waits for the reads in progress.
#[derive(Debug)]
pub struct Readers(Pool);

impl Readers {
    /// Starts the first thread.
    ///
    /// # Errors
    ///
    /// If the system refuses the thread.
    pub fn start(name: &'static str) -> io::Result<Self> {
        Pool::start(name).map(Self)
    }

    /// Runs `read` on one of the threads.
    ///
    /// # Errors
    ///
    /// In a forked child.
    pub async fn run<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, AnyError> {
        self.0.call(read).await.map_err(any)
    }
}

/// The part of `range` within `indices`. If there is none, the result is an empty range within `indices`.
pub fn clamp(range: &Range<Index>, indices: &Range<Index>) -> Range<Index> {
    let start = range.start.clamp(indices.start, indices.end);
    start..range.end.clamp(start, indices.end)
}

/// Converts `error` with its sources.
pub fn any(error: impl std::error::Error + 'static) -> AnyError {
    AnyError::new(&error)
}
