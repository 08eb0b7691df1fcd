//! A follower that waits for the durable entries of a shared log.

use std::fmt;
use std::rc::Rc;

use samestep_provider_traits::StorageProvider;
use samestep_replay_traits::Index;

use super::readers::{Evicted, Reader};
use super::shared::Shared;
use super::state::State;
use crate::error::{Error, FollowError, ReadError, SyncError};
use crate::log::follow::Follow;
use crate::op::Op;
use crate::record::Entry;

/// A reader that tails a log: it returns the durable entries in order, and waits for new ones. Created by
/// [`LocalWal::follow`](crate::LocalWal::follow).
pub struct LocalFollower<S: StorageProvider> {
    shared: Rc<Shared<S>>,
    follow: Follow,
    reader: Reader<S>,
}

enum Step {
    Perform(Op),
    Return(Entry),
}

impl<S: StorageProvider> fmt::Debug for LocalFollower<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LocalFollower").field("next_index", &self.follow.next_index()).finish_non_exhaustive()
    }
}

impl<S: StorageProvider> LocalFollower<S> {
    pub(super) fn new(shared: Rc<Shared<S>>, from: Index) -> Self {
        let follow = Follow::new(&shared.state().log, from);
        Self { follow, reader: Reader::new(&shared), shared }
    }

    /// Returns the next entry, once it is durable. Cancel-safe: if the future is dropped, no entry is
    /// skipped.
    ///
    /// # Errors
    ///
    /// [`Error::Follow`] if the next entry is pruned or unreadable, and once if entries that were returned are
    /// truncated. [`Error::Sync`] if the log is closed or its last handle is dropped, and after the last durable entry
    /// of a poisoned log.
    pub async fn next_entry(&mut self) -> Result<Entry, Error> {
        self.shared.enter().await.map_err(SyncError::from)?;
        loop {
            match self.reader.complete().await {
                Ok(Some((op, outcome))) => self.follow.handle_completion(op, outcome)?,
                Ok(None) => {}
                Err(Evicted) => self.follow.reset_cursor(&self.shared.state().log),
            }
            let next = self.follow.next_index();
            match self.shared.until(next, |state| next_step(&mut self.follow, state).transpose()).await? {
                Step::Return(entry) => return Ok(entry),
                Step::Perform(op) => self.reader.start(op),
            }
        }
    }
}

/// Returns `None` if the follower must wait for a change of the log.
fn next_step(follow: &mut Follow, state: &State) -> Result<Option<Step>, Error> {
    if state.is_closed() {
        return Err(SyncError::Closed.into());
    }
    match follow.seek(&state.log) {
        Ok(Some(op)) => Ok(Some(Step::Perform(op))),
        Ok(None) => Ok(follow.take_owned()?.map(Step::Return)),
        Err(FollowError::Read(ReadError::Poisoned(cause))) => Err(SyncError::Poisoned(cause).into()),
        Err(error) => Err(error.into()),
    }
}
