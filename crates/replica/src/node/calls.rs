//! The calls that both kinds of handles have, apart from proposals and changes of membership.

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use futures_channel::oneshot;
use samestep_provider_traits::{Providers, TimeProvider};

use super::Node;
use crate::consensus::{Core, LOG};
use crate::error::{CallError, Error};
use crate::machine::Machine;

impl<M: Machine, P: Providers> Node<M, P> {
    /// Waits until the machine has each command that was acknowledged before this call, and no deadline that has passed.
    pub(crate) async fn confirm_read(&self) -> Result<(), CallError> {
        loop {
            let Ok(time_ms) = self.update(Core::read)?.await else {
                return Err(self.core.borrow().refusal());
            };
            // The node may have applied further entries meanwhile.
            if !self.core.borrow().is_restoring() && !self.core.borrow().is_overdue(time_ms) {
                return self.check_readable();
            }
        }
    }

    /// Checks that the machine has a state of the cluster. A panic in `apply` may have left half of a command.
    pub(crate) fn check_readable(&self) -> Result<(), CallError> {
        self.core.borrow().check_readable()
    }

    /// The node's task writes the file, so a dropped call leaves no part of it.
    pub(crate) async fn backup(self: &Rc<Self>, path: &Path) -> Result<u64, CallError> {
        let (path, (done, outcome)) = (path.to_owned(), oneshot::channel());
        self.spawn("replica backup", async |node| {
            let path = path;
            let _may_have_left = done.send(node.write_backup(&path).await);
            Ok(())
        });
        outcome.await.unwrap_or(Err(CallError::Stopped))
    }

    /// The addresses of the members, and first that of the leader.
    pub(crate) async fn member_addresses(&self) -> Vec<String> {
        // A node that has just joined knows the members only after it has caught up.
        if self.core.borrow().state.members.current.is_empty() {
            let _the_watch_reports_it = self.confirm_read().await;
        }
        let core = self.core.borrow();
        let mut ids: Vec<u64> = core.state.members.current.keys().copied().collect();
        ids.sort_by_key(|id| Some(*id) != core.leader());
        ids.into_iter().flat_map(|id| self.addresses(id)).collect()
    }

    pub(crate) async fn close(&self) -> Result<(), Error> {
        if !self.stopped.is_cancelled() {
            let ticks = self.update(Core::begin_close);
            self.poll_for(ticks, Core::may_close).await;
            if !self.core.borrow().is_disk_stalled() {
                self.check_snapshot().await;
            }
        }
        let (earlier, promises) = (self.notices.error(), self.core.borrow().promises());
        self.stop(Error::Closed);
        self.tasks.close().await;
        let (log, recovery) = (self.core.borrow().log(), self.core.borrow().recovery_state());
        let local = self.core.borrow().local_state();
        let is_stalled = self.core.borrow().is_disk_stalled();
        let mut marked = Ok(());
        if earlier.is_none() && !is_stalled {
            marked = self.directory.store_local_state(&log, recovery, &local).await;
            marked = marked.and(self.directory.write_mark(promises).await);
        }
        let closed = log.close().await.map_err(|error| Error::storage(self.options.dir.join(LOG), error));
        earlier.map_or(marked.and(closed), Err)
    }

    /// Waits until `holds`, for at most `ticks`. It is for rare calls, which need no signal of their own.
    pub(super) async fn poll_for(&self, ticks: u64, holds: impl Fn(&Core<M, P::Storage>) -> bool) {
        let (time, mut pause) = (self.world.time(), Duration::from_millis(1));
        let end = time.now() + self.options.tick().saturating_mul(u32::try_from(ticks).unwrap_or(u32::MAX));
        while !holds(&self.core.borrow()) && time.now() < end && !self.stopped.is_cancelled() {
            time.sleep(pause).await;
            pause = self.options.tick().min(pause * 5 / 4);
        }
    }

    async fn write_backup(&self, path: &Path) -> Result<u64, CallError> {
        let failed =
            |cause: &str| CallError::Invalid(format!("cannot write the backup {}: {cause}", path.display()));
        let relative =
            |path| samestep_provider_traits::relative_path(path).map_err(|error| failed(&error.to_string()));
        if relative(path)?.starts_with(relative(&self.options.dir)?)
            && relative(&self.options.dir)? != Path::new("")
        {
            return Err(failed("choose a path outside of the node's directory"));
        }
        let _backing_up = self.backing_up.lock().await;
        self.confirm_read().await?;
        let image = self.update(Core::backup).await.map_err(|_| CallError::Stopped)?;
        let mut partial = path.as_os_str().to_owned();
        partial.push(".partial");
        let written = self.directory.write_image(image, partial.into(), path).await;
        Ok(written.map_err(|error| failed(&error.causes()))?.0.index)
    }
}
