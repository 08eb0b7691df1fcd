//! A follower that waits for the durable entries of a shared log.

use std::fmt;
use std::io;
use std::pin::Pin;
use std::rc::Rc;

use samestep_provider_traits::StorageProvider;
use samestep_replay_traits::Index;

use super::shared::Shared;
use super::state::State;
use crate::disk::provider::ProviderDisk;
use crate::error::{Error, SyncError};
use crate::log::follow::Follow;
use crate::op::Op;
use crate::record::Entry;

/// Returns the durable entries of a log in order, and waits for new ones. Created by
/// [`LocalWal::follow`](crate::LocalWal::follow).
pub struct LocalFollower<S: StorageProvider> {
    shared: Rc<Shared<S>>,
    follow: Follow,
    /// `None` while an operation is in flight.
    disk: Option<ProviderDisk<S>>,
    /// The operation in flight belongs to the follower, so that the next call continues after a dropped one.
    in_flight: Option<Pin<Box<dyn Future<Output = Completion<S>>>>>,
}

type Completion<S> = (ProviderDisk<S>, (Op, io::Result<u64>));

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
        let follow = Follow::exact(&shared.state().log, from);
        Self { follow, disk: Some(shared.reader()), in_flight: None, shared }
    }

    /// Returns the next entry, once it is durable. If the future is dropped, no entry is skipped.
    ///
    /// # Errors
    ///
    /// [`Error::Follow`] if the next entry is pruned or unreadable, and once if entries that were returned are
    /// truncated. [`Error::Sync`] if the log is closed, and after the last durable entry of a poisoned log.
    pub async fn next_entry(&mut self) -> Result<Entry, Error> {
        self.shared.enter().await.map_err(SyncError::from)?;
        loop {
            if let Some(in_flight) = &mut self.in_flight {
                let (disk, (op, outcome)) = in_flight.await;
                self.in_flight = None;
                self.disk = Some(disk);
                self.follow.handle_completion(op, outcome)?;
            }
            match self.shared.until(|state| next_step(&mut self.follow, state).transpose()).await? {
                Step::Return(entry) => return Ok(entry),
                Step::Perform(op) => {
                    let mut disk = self.disk.take().expect("no operation must be in flight");
                    self.in_flight = Some(Box::pin(async move {
                        let completion = disk.perform(op).await;
                        (disk, completion)
                    }));
                }
            }
        }
    }
}

/// Returns `None` if the follower must wait for a change of the log.
fn next_step(follow: &mut Follow, state: &State) -> Result<Option<Step>, Error> {
    if state.is_closed() {
        return Err(SyncError::Closed.into());
    }
    if let Some(op) = follow.seek(&state.log)? {
        return Ok(Some(Step::Perform(op)));
    }
    if follow.next_index() < state.log.durable_next() {
        let entry = follow.take_owned()?.expect("a durable entry must be readable");
        return Ok(Some(Step::Return(entry)));
    }
    state.log.check_poison().map_err(SyncError::from)?;
    Ok(None)
}
