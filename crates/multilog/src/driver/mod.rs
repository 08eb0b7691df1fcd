//! The calls of both handles, written once as async functions. On a blocking log, their I/O is never pending.

use std::future::poll_fn;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::Waker;

use samestep_wal::{Entry, Index, NewRecord, ReadError, StateRecord};

use crate::error::Error;
use crate::format::marker;
use crate::state::{Limits, Recovery, Reply, State, Step, Usage, Visit, Walk};

mod clean;
mod read;
mod write;

pub(crate) use clean::CleanerExit;
pub(crate) use write::{Call, WriterExit};

/// A write-ahead log, and the reserve file beside it.
pub(crate) trait Backend {
    /// Whether a caller that waits for its batch writes the group itself. Such a call must not be cancelled.
    const CALLERS_WRITE: bool;

    /// The first step of a call. Fails in a forked child.
    fn check_owner(&self) -> Result<(), Error>;
    fn positions(&self) -> Range<u64>;
    fn disk_bytes(&self) -> u64;
    fn marker(&self) -> Option<StateRecord>;
    async fn put_marker(&self, marker: StateRecord) -> Result<(), Error>;
    async fn append(&self, records: &[NewRecord<'_>]) -> Result<(), Error>;
    async fn read(&self, position: Index) -> Result<Entry, ReadError>;
    async fn aux(&self, position: Index) -> Result<u64, ReadError>;
    async fn entries(&self, positions: Range<Index>) -> Result<Vec<Entry>, ReadError>;
    async fn prune_through(&self, position: Index) -> Result<(), Error>;
    async fn rotate(&self) -> Result<(), Error>;
    async fn close(&self) -> Result<(), Error>;

    /// The allocated size of the reserve, which is 0 if the file is missing.
    async fn reserve_bytes(&self) -> u64;
    /// Creates the reserve if necessary, and durably allocates its first `bytes`.
    async fn allocate_reserve(&self, bytes: u64) -> std::io::Result<()>;
    async fn truncate_reserve(&self, bytes: u64) -> std::io::Result<()>;
}

/// The state that the handles share with the writer and the cleaner.
#[derive(Debug)]
pub(crate) struct Driver<B> {
    pub(crate) backend: B,
    state: Mutex<State>,
}

impl<B: Backend> Driver<B> {
    /// Recovers the logs of `backend`, or makes a new write-ahead log their store.
    pub(crate) async fn open(backend: B, limits: Limits) -> Result<Self, Error> {
        let positions = backend.positions();
        match backend.marker() {
            None if positions == (1..1) => backend.put_marker(marker()).await?,
            found if found == Some(marker()) => {}
            _ => return Err(Error::Format),
        }
        let mut recovery = Recovery::new(&positions, backend.disk_bytes());
        walk(&backend, Walk::new(positions, false), |visit| recovery.visit(visit)).await?;
        let state = Mutex::new(recovery.finish(limits, backend.reserve_bytes().await)?);
        Ok(Self { backend, state })
    }

    /// Waits for the queued batches and for the cleaner, and closes the write-ahead log.
    pub(crate) async fn close(&self) -> Result<(), Error> {
        self.backend.check_owner()?;
        let [cleaner_exit, summary] = self.update(State::begin_close)?;
        // If this future is dropped, the writer must still end.
        let _exit = WriterExit(self);
        let summarized = self.wait(&summary).await.map(drop);
        poll_fn(|cx| cleaner_exit.poll(cx)).await?;
        // Corruption in a header of the newest segment would keep all logs from opening, so that segment is left empty.
        let rotated = self.backend.rotate().await;
        let optional = |result: Result<(), Error>| {
            result.or_else(|error| if error.is_no_space() { Ok(()) } else { Err(error) })
        };
        let closed = self.backend.close().await;
        optional(summarized).and(optional(rotated)).and(closed)
    }

    pub(crate) async fn reclaim(&self) -> Result<(), Error> {
        self.backend.check_owner()?;
        let reply: Reply = self.update(State::request_reclaim)?;
        poll_fn(|cx| reply.poll(cx)).await.map(drop)
    }

    pub(crate) fn usage(&self) -> Usage {
        let wal_bytes = self.backend.disk_bytes();
        self.state().usage(wal_bytes)
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the state, and then wakes the callers and tasks that the change concerns.
    pub(crate) fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state();
        let output = change(&mut state);
        let woken = std::mem::take(&mut state.woken);
        drop(state);
        woken.into_iter().for_each(Waker::wake);
        output
    }
}

async fn walk(
    backend: &impl Backend,
    mut walk: Walk,
    mut visit: impl FnMut(Visit) -> Result<(), Error>,
) -> Result<(), Error> {
    loop {
        match walk.poll()? {
            Step::Read(position) => walk.handle_read(backend.read(Index::new(position)).await)?,
            Step::Visit(found) => visit(found)?,
            Step::End => return Ok(()),
        }
    }
}

/// The file whose space lets prunes, removals and rewrites write on a full disk.
pub(crate) const RESERVE_NAME: &str = "multilog.reserve";
