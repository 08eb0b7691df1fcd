//! Runs reads on a few of tokio's blocking threads. A read that waits for its turn takes no thread.

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, Mutex};

use tokio::runtime::Handle;
use tokio::sync::oneshot;

use super::{READS_MAX, lock};

#[derive(Clone, Default)]
pub(super) struct ReadPool(Arc<Mutex<Queue>>);

#[derive(Default)]
struct Queue {
    jobs: VecDeque<Box<dyn FnOnce() + Send>>,
    workers: usize,
}

/// If the runtime has ended or a job has panicked, the drop of the last worker ends the waiting jobs.
struct Worker(Option<ReadPool>);

impl ReadPool {
    /// The job is skipped if the result is dropped before its turn.
    pub(super) fn spawn<T: Send + 'static>(
        &self,
        runtime: &Handle,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (sender, receiver) = oneshot::channel();
        let mut queue = lock(&self.0);
        queue.jobs.push_back(Box::new(move || {
            if !sender.is_closed() {
                let _may_have_left = sender.send(job());
            }
        }));
        if queue.workers < READS_MAX {
            queue.workers += 1;
            drop(queue);
            let mut worker = Worker(Some(self.clone()));
            runtime.spawn_blocking(move || std::iter::from_fn(|| worker.next_job()).for_each(|job| job()));
        }
        receiver
    }
}

impl Worker {
    /// Without a job, the worker ends under the same lock, so that no new job is left without one.
    fn next_job(&mut self) -> Option<Box<dyn FnOnce() + Send>> {
        let pool = self.0.take()?;
        let mut queue = lock(&pool.0);
        let job = queue.jobs.pop_front();
        queue.workers -= usize::from(job.is_none());
        drop(queue);
        self.0 = job.is_some().then_some(pool);
        job
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        let Some(pool) = self.0.take() else { return };
        let mut queue = lock(&pool.0);
        queue.workers -= 1;
        let _dropped_after_the_lock = (queue.workers == 0).then(|| std::mem::take(&mut queue.jobs));
        drop(queue);
    }
}

impl fmt::Debug for ReadPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReadPool").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_jobs_take_no_thread_and_end_with_the_runtime() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let (pool, gate, handle) = (ReadPool::default(), Arc::new(Mutex::new(())), runtime.handle().clone());
        let closed = lock(&gate);
        let results: Vec<_> = (0..100)
            .map(|_| Arc::clone(&gate))
            .map(|gate| pool.spawn(&handle, move || drop(lock(&gate))))
            .collect();
        assert_eq!(lock(&pool.0).workers, READS_MAX);
        drop(closed);
        assert!(results.into_iter().all(|result| result.blocking_recv().is_ok()));
        drop(runtime);
        assert!(pool.spawn(&handle, || ()).blocking_recv().is_err());
    }
}
