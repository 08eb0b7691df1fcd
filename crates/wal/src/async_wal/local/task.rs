//! The task of a shared log, which performs all operations that change its files.

use std::future::poll_fn;
use std::ops::ControlFlow;
use std::rc::{Rc, Weak};
use std::task::Poll;
use std::time::Duration;

use samestep_provider_traits::{StorageProvider, TaskProvider};
use samestep_replay_traits::Index;

use super::shared::Shared;
use super::state::{Exclusive, Job, State};
use crate::disk::provider::ProviderDisk;
use crate::error::{Failure, RestartError, TruncateError};
use crate::log::commit::delay::CommitDelay;
use crate::log::commit::procedure::Procedure;
use crate::op::{FileName, Op};

/// The task's reference to the log. It is weak, so that an idle task does not keep the log in memory.
struct Owner<S: StorageProvider>(Weak<Shared<S>>);

/// The task while it has jobs.
struct Worker<'a, S: StorageProvider, T> {
    shared: &'a Shared<S>,
    tasks: &'a T,
    delay: &'a mut CommitDelay,
    /// The time at which the open group began to wait for the one before it, or for more callers.
    waits_since: Option<Duration>,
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
        let mut delay = CommitDelay::default();
        while let Some(shared) = owner.next_calls().await {
            let disk = shared.disk.take().expect("only the log's task may take its files");
            let mut worker =
                Worker { shared: &shared, tasks: &tasks, delay: &mut delay, waits_since: None, disk };
            while let Some(job) = shared.update(State::next_job) {
                worker.perform_job(job).await;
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

impl<S: StorageProvider, T: TaskProvider> Worker<'_, S, T> {
    async fn perform_job(&mut self, job: Job) {
        match job {
            Job::Commit => {
                self.gather().await;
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
                let outcome = self.run(Procedure::prune(index)).await.map(|()| Ok(index));
                self.shared.update(|state| state.finish_exclusive(outcome));
            }
            Job::Run(Exclusive::Restart(first)) => {
                let outcome = self.restart(first).await.map(|()| first).map_err(Into::into);
                self.shared.update(|state| state.finish_exclusive(Ok(outcome)));
            }
            Job::Run(Exclusive::Rotate) => {
                let outcome = self.run(Procedure::rotate()).await.map(|()| Ok(Index::new(0)));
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
    /// and the handlers of all requests that have arrived. Then waits for the callers that are still missing.
    async fn gather(&mut self) {
        let mut len = self.shared.state().open_group_len();
        for _ in 0..YIELDS_MAX {
            let before = std::mem::replace(&mut len, self.yield_to_callers().await);
            if len.is_none() || len == before {
                break;
            }
        }
        // A full group cannot grow, and without a clock no wait can end.
        let (Some(mut len), Some(started)) = (len, self.tasks.clock_now()) else { return };
        self.delay.set_waiting(len);
        let missing = self.delay.missing();
        // The count ends the wait if the clock stands still.
        for _ in 0..WAITING_YIELDS_MAX {
            if self.delay.missing() == 0 {
                break;
            }
            self.waits_since.get_or_insert(started);
            if self.now().saturating_sub(started) >= self.delay.max_wait() {
                break;
            }
            let Some(grown) = self.yield_to_callers().await else { return };
            len = grown;
            self.delay.set_waiting(len);
        }
        if self.delay.missing() > 0 {
            self.delay.give_up(missing);
        }
        self.delay.start();
    }

    /// Returns [`State::open_group_len`] after the other tasks have run.
    async fn yield_to_callers(&self) -> Option<usize> {
        self.tasks.yield_to_io().await;
        self.shared.update(|state| {
            state.stage_waiting();
            state.open_group_len()
        })
    }

    fn now(&self) -> Duration {
        self.tasks.clock_now().unwrap_or_default()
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

    async fn restart(&mut self, first: Index) -> Result<(), RestartError> {
        let restart = Procedure::restart(&self.shared.state().log, first)?;
        Ok(self.run(restart).await?)
    }

    async fn close(&mut self) -> Result<(), Failure> {
        let result = self.run(Procedure::close()).await;
        let files = self.shared.state().log.open_files();
        result.and(self.disk.close_log(files).await)
    }

    async fn run(&mut self, mut procedure: Procedure) -> Result<(), Failure> {
        let mut last = Ok(());
        loop {
            last = match self.shared.update(|state| procedure.advance(&mut state.log, last)) {
                ControlFlow::Continue(()) => self.perform_all().await,
                ControlFlow::Break(result) if procedure.repeats_after(&result) => Ok(()),
                ControlFlow::Break(result) => return result,
            };
        }
    }

    /// Performs operations until there are none, and returns the first failure. Those after a failure clean up.
    async fn perform_all(&mut self) -> Result<(), Failure> {
        let mut result = Ok(());
        while let Some(op) = self.shared.update(|state| state.log.poll_op()) {
            result = result.and(self.perform(op).await);
        }
        result
    }

    async fn perform(&mut self, op: Op) -> Result<(), Failure> {
        let commit = self.shared.state().log.commit_in_flight().map(|commit| (commit, self.now()));
        // The reader continues with a new cursor. Its open file would keep the segment from being recycled.
        if let Op::Recycle { id, .. } = op {
            self.shared.readers.evict(|file| file == FileName::Segment(id));
        }
        let (op, outcome) = self.disk.perform(op).await;
        // Only after the removal, no reader can open the file again.
        if let Op::Remove { file: removed } = op {
            self.shared.readers.evict(|file| file == removed);
        }
        let Some((commit, started)) = commit else {
            return self.shared.update(|state| state.handle_completion(op, outcome));
        };
        let took = self.now().saturating_sub(started);
        let slow = self.shared.update(|state| {
            let callers = state.staged_len();
            state.handle_completion(op, outcome)?;
            if let Some(since) = self.waits_since.take_if(|_| commit.writes()) {
                state.log.count_queue_wait(started.saturating_sub(since));
            }
            if commit.syncs() {
                self.delay.set_waiting(callers);
                self.delay.handle_sync(took);
                // The next group has begun during this operation.
                self.waits_since = (state.staged_len() > 0).then_some(started);
            }
            Ok(state.log.count_commit(commit, took))
        })?;
        slow.inspect(|slow| slow.report(took));
        Ok(())
    }
}

/// Maximum number of yields before a group is written, so that a steady stream of appends cannot delay it.
const YIELDS_MAX: usize = 8;
/// The same while the group waits for missing callers.
const WAITING_YIELDS_MAX: usize = 4096;
