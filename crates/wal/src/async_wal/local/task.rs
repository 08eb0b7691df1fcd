//! The task of a shared log, which performs all operations that change its files.

use std::future::poll_fn;
use std::rc::{Rc, Weak};
use std::task::Poll;

use samestep_provider_traits::{StorageProvider, TaskProvider};
use samestep_replay_traits::Index;

use super::shared::Shared;
use super::state::{Exclusive, Job, State};
use crate::disk::provider::ProviderDisk;
use crate::error::{Failure, TruncateError};
use crate::format::to_u64;
use crate::log::Log;
use crate::op::Op;

/// The task's reference to the log. It is weak, so that an idle task does not keep the log in memory.
struct Owner<S: StorageProvider>(Weak<Shared<S>>);

/// The task while it has jobs.
struct Worker<'a, S: StorageProvider> {
    shared: &'a Shared<S>,
    disk: ProviderDisk<S>,
}

/// Returns the task's future. It ends when the log is closed, or has neither handles nor jobs.
pub(super) fn run<S: StorageProvider, T: TaskProvider>(
    shared: &Rc<Shared<S>>,
    tasks: T,
) -> impl Future<Output = ()> + use<S, T> {
    // Created here, because the future may be dropped before its first poll.
    let owner = Owner(Rc::downgrade(shared));
    async move {
        while let Some(shared) = owner.next_calls().await {
            let disk = shared.disk.take().expect("only the log's task may take its files");
            let mut worker = Worker { shared: &shared, disk };
            while let Some(job) = shared.update(State::next_job) {
                worker.perform_job(job, &tasks).await;
            }
            if shared.state().is_closed() || !shared.state().has_handles() {
                return;
            }
            shared.disk.set(Some(worker.disk));
        }
    }
}

impl<S: StorageProvider> Owner<S> {
    /// Waits for a call. Returns `None` if the log has no handles any more.
    async fn next_calls(&self) -> Option<Rc<Shared<S>>> {
        poll_fn(|cx| match self.0.upgrade().filter(|shared| !shared.state().is_closed()) {
            Some(shared) => shared.update(|state| state.poll_calls(cx)).map(|()| Some(shared)),
            None => Poll::Ready(None),
        })
        .await
    }
}

/// If the task is cancelled or panics, its callers get an error instead of waiting.
impl<S: StorageProvider> Drop for Owner<S> {
    fn drop(&mut self) {
        let Some(shared) = self.0.upgrade() else { return };
        shared.disk.set(None);
        // The log may now be opened again, and pruned.
        shared.readers.evict(|_| true);
        shared.update(|state| {
            if !state.has_handles() {
                state.stop(&Failure::Closed);
            } else if !state.is_closed() {
                state.log.poison_by_ended_task();
                state.stop(&state.log.check_poison().expect_err("the log must be poisoned"));
            }
        });
    }
}

impl<S: StorageProvider> Worker<'_, S> {
    async fn perform_job(&mut self, job: Job, tasks: &impl TaskProvider) {
        match job {
            Job::Commit => {
                self.gather(tasks).await;
                let _sent_to_the_group = self.commit().await;
            }
            Job::Unblock(position) => {
                if let Err(failure) = self.unblock().await {
                    self.shared.update(|state| state.fail_waiting(position, failure));
                }
            }
            Job::Run(Exclusive::Truncate(from)) => {
                let outcome = self.truncate(from).await.map(|()| from).map_err(Into::into);
                self.shared.update(|state| state.finish_exclusive(Ok(outcome)));
            }
            Job::Run(Exclusive::Prune(index)) => {
                let outcome = self.request(|log| log.prune_through(index)).await.map(|()| Ok(index));
                self.shared.update(|state| state.finish_exclusive(outcome));
            }
            Job::Run(Exclusive::Close) => {
                let outcome = self.close().await.map(|()| Ok(Index::new(0)));
                self.shared.update(|state| {
                    state.finish_exclusive(outcome);
                    state.stop(&Failure::Closed);
                });
            }
            Job::Maintain(op) => {
                let _retried_by_the_next_call = self.perform(op).await;
            }
        }
    }

    /// Lets the other tasks run, for as long as they add to the group. Among them are the callers of the last sync,
    /// and the handlers of all requests that have arrived.
    async fn gather(&self, tasks: &impl TaskProvider) {
        let mut len = self.shared.state().open_group_len();
        for _ in 0..YIELDS_MAX {
            tasks.yield_to_io().await;
            let before = len;
            len = self.shared.update(|state| {
                state.stage_waiting();
                state.open_group_len()
            });
            if len.is_none() || len == before {
                return;
            }
        }
    }

    /// Makes everything durable that is staged now.
    async fn commit(&mut self) -> Result<(), Failure> {
        let end = self.shared.update(|state| state.log.request_sync().map(|()| state.log.end_watermark()))?;
        while self.shared.state().log.durable_watermark() < end {
            let op = self.shared.update(|state| state.log.poll_op());
            self.perform(op.expect("a requested sync must have an operation")).await?;
        }
        Ok(())
    }

    /// Performs the operations that must come before something can be staged.
    async fn unblock(&mut self) -> Result<(), Failure> {
        while self.shared.state().log.is_blocked() {
            let op = self.shared.update(|state| state.log.poll_op());
            self.perform(op.expect("a blocked log must have an operation")).await?;
        }
        Ok(())
    }

    async fn truncate(&mut self, from: Index) -> Result<(), TruncateError> {
        while !self.shared.update(|state| state.log.stage_truncate(from))? {
            self.unblock().await?;
        }
        Ok(self.commit().await?)
    }

    async fn close(&mut self) -> Result<(), Failure> {
        let mut result = Ok(());
        for step in Log::CLOSING_STEPS {
            if result.is_ok() {
                result = self.request(step).await;
            }
        }
        let active = self.shared.state().log.active_segment();
        result.and(self.disk.close_log(active).await)
    }

    /// Makes a request, and performs operations until there are none. Those after a failure clean up.
    async fn request(
        &mut self,
        request: impl FnOnce(&mut Log) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let mut result = self.shared.update(|state| request(&mut state.log));
        while let Some(op) = self.shared.update(|state| state.log.poll_op()) {
            result = result.and(self.perform(op).await);
        }
        result
    }

    async fn perform(&mut self, op: Op) -> Result<(), Failure> {
        let (op, outcome) = match op {
            Op::WriteAt { file, offset, ref buf } if self.shared.state().log.is_preallocating() => {
                let outcome = self.disk.write_zeros(file, offset, to_u64(buf.len())).await;
                (op, outcome)
            }
            op => self.disk.perform(op).await,
        };
        // Only after the removal, no reader can open the file again.
        if let Op::Remove { file: removed } = op {
            self.shared.readers.evict(|file| file == removed);
        }
        self.shared.update(|state| state.handle_completion(op, outcome))
    }
}

/// Maximum number of yields before a group is written, so that a steady stream of appends cannot delay it.
const YIELDS_MAX: usize = 8;
