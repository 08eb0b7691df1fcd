//! Threads for calls that block because io_uring lacks them: name lookups, directories, locks.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};
use std::thread;
use std::time::Duration;

use crate::base::affinity::unpinned;
use crate::base::budget;
use crate::base::contain;
use crate::base::wait_reason::WaitsOn;
use crate::sys::Route;

/// A shard's blocking threads. They are started when needed, and end after some idle time.
#[derive(Debug)]
pub(crate) struct BlockingPool(Arc<Shared>);

/// One pool for each [`Route`], so that a file system that hangs stalls no other.
#[derive(Debug, Default)]
pub(crate) struct FilePools {
    pools: RefCell<BTreeMap<Route, BlockingPool>>,
    is_closed: Cell<bool>,
}

struct Shared {
    threads_max: usize,
    state: Mutex<State>,
    has_jobs: Condvar,
}

#[derive(Default)]
struct State {
    jobs: VecDeque<Job>,
    threads: usize,
    idle: usize,
    /// A thread was woken or started, and has not looked for a job yet.
    is_waking: bool,
    is_closed: bool,
}

type Job = Box<dyn FnOnce() + Send>;

/// Passes the output of a job from its thread to its future.
struct Oneshot<T> {
    output: Option<Result<T, Box<dyn Any + Send>>>,
    waker: Option<Waker>,
}

impl BlockingPool {
    /// A pool of at most `threads_max` threads. Further jobs wait.
    pub(crate) fn new(threads_max: usize) -> Self {
        Self(Arc::new(Shared { threads_max, state: Mutex::default(), has_jobs: Condvar::new() }))
    }

    /// Runs `job` on a thread of the pool and returns its output. If the job panics, the future panics. The job is
    /// submitted at the first poll. Once a thread runs it, it ends even if the future is dropped.
    ///
    /// # Errors
    ///
    /// If the pool is closed, or has no thread and cannot start one.
    pub(crate) fn run<T: Send + 'static, J: FnOnce() -> T + Send + 'static>(
        &self,
        job: J,
    ) -> impl Future<Output = io::Result<T>> + use<T, J> {
        let shared = Arc::clone(&self.0);
        let oneshot = Arc::new(Mutex::new(Oneshot { output: None, waker: None }));
        let job: Job = Box::new({
            let oneshot = Arc::clone(&oneshot);
            move || {
                let output = catch_unwind(AssertUnwindSafe(job));
                let waker = {
                    let mut oneshot = lock(&oneshot);
                    oneshot.output = Some(output);
                    oneshot.waker.take()
                };
                waker.into_iter().for_each(contain::wake);
            }
        });
        let (mut job, mut refusal) = (Some(job), None);
        poll_fn(move |cx| {
            let replaced = lock(&oneshot).waker.replace(cx.waker().clone());
            // Drops it after the lock is released, because a waker may run any code.
            drop(replaced);
            if let Some(job) = job.take() {
                refusal = shared.submit(job).err();
                // The thread may always be faster than this poll, or always fail to start.
                std::task::ready!(budget::poll_spend(cx));
            }
            if let Some(error) = refusal.take() {
                return Poll::Ready(Err(error));
            }
            let output = lock(&oneshot).output.take();
            match output {
                None => {
                    WaitsOn::BlockingPool.note(cx.waker());
                    Poll::Pending
                }
                Some(Ok(output)) => Poll::Ready(Ok(output)),
                Some(Err(payload)) => resume_unwind(payload),
            }
        })
    }

    /// Like [`Self::run`], for a job that only looks something up. If the future is dropped before a thread starts the
    /// job, the job never runs.
    pub(crate) fn look_up<T: Send + 'static, J: FnOnce() -> T + Send + 'static>(
        &self,
        job: J,
    ) -> impl Future<Output = io::Result<T>> + use<T, J> {
        let awaited = Arc::new(());
        let watch = Arc::downgrade(&awaited);
        let running = self.run(move || (watch.strong_count() > 0).then(job));
        async move {
            let output = running.await?;
            drop(awaited);
            Ok(output.expect("the job must run while its future waits"))
        }
    }

    /// Accepts no more jobs, and drops those that no thread has started.
    pub(crate) fn close(&self) {
        let jobs = {
            let mut state = lock(&self.0.state);
            state.is_closed = true;
            std::mem::take(&mut state.jobs)
        };
        self.0.has_jobs.notify_all();
        jobs.into_iter().for_each(contain::discard);
    }
}

impl FilePools {
    /// Like [`BlockingPool::run`], on the pool of `route`.
    pub(crate) fn run<T: Send + 'static, J: FnOnce() -> T + Send + 'static>(
        &self,
        route: Route,
        job: J,
    ) -> impl Future<Output = io::Result<T>> + use<T, J> {
        let mut pools = self.pools.borrow_mut();
        let pool = pools.entry(route).or_insert_with(|| BlockingPool::new(FILE_THREADS_MAX));
        if self.is_closed.get() {
            pool.close();
        }
        pool.run(job)
    }

    /// Like [`BlockingPool::close`], for all present and future pools.
    pub(crate) fn close(&self) {
        self.is_closed.set(true);
        drop(self.pools.take());
    }
}

impl Drop for BlockingPool {
    fn drop(&mut self) {
        self.close();
    }
}

impl Shared {
    fn submit(self: &Arc<Self>, job: Job) -> io::Result<()> {
        let mut state = lock(&self.state);
        if state.is_closed {
            return Err(io::Error::other("the operation failed, because its runtime was shut down"));
        }
        state.jobs.push_back(job);
        self.wake_one(state)
    }

    /// Wakes or starts a thread if jobs wait, unless one is on its way. Each thread calls this before it runs a job. So
    /// no job waits behind one that blocks, and a few threads serve a burst of short jobs.
    fn wake_one(self: &Arc<Self>, mut state: MutexGuard<'_, State>) -> io::Result<()> {
        if state.is_waking || state.jobs.is_empty() || state.idle == 0 && state.threads == self.threads_max {
            return Ok(());
        }
        state.is_waking = true;
        if state.idle > 0 {
            drop(state);
            self.has_jobs.notify_one();
            return Ok(());
        }
        state.threads += 1;
        drop(state);
        let shared = Arc::clone(self);
        let thread = thread::Builder::new().name("uring-rt blocking".into());
        #[expect(clippy::disallowed_methods, reason = "blocking jobs need threads outside of any shard")]
        let spawned = unpinned(|| thread.spawn(move || shared.work()));
        let Err(error) = spawned else { return Ok(()) };
        let mut state = lock(&self.state);
        state.threads -= 1;
        state.is_waking = false;
        // Another thread may take the job. Without any thread it would never run.
        if state.threads > 0 {
            Ok(())
        } else {
            let jobs = std::mem::take(&mut state.jobs);
            drop(state);
            jobs.into_iter().for_each(contain::discard);
            Err(error)
        }
    }

    fn work(self: &Arc<Self>) {
        let mut state = lock(&self.state);
        state.is_waking = false;
        loop {
            if let Some(job) = state.jobs.pop_front() {
                self.wake_one(state).expect("a pool with this thread must accept its jobs");
                // If its future is gone, the job drops its output.
                contain::contain(job);
                state = lock(&self.state);
                continue;
            }
            if state.is_closed {
                break;
            }
            state.idle += 1;
            let waited = self.has_jobs.wait_timeout(state, IDLE_MAX);
            let (guard, timeout) = waited.unwrap_or_else(PoisonError::into_inner);
            state = guard;
            state.idle -= 1;
            state.is_waking = false;
            if timeout.timed_out() && state.jobs.is_empty() {
                break;
            }
        }
        state.threads -= 1;
    }
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Shared").finish_non_exhaustive()
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

const FILE_THREADS_MAX: usize = 16;
const IDLE_MAX: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::atomic::{AtomicU32, Ordering};
    use std::sync::{Arc, Barrier, mpsc};
    use std::task::{Context, Waker};

    use samestep_test_support::HANG_TIMEOUT;

    use super::BlockingPool;

    /// Only one thread is woken at a time. If none woke the next, these jobs would wait for each other forever.
    #[test]
    fn no_job_waits_behind_one_that_blocks() {
        let pool = BlockingPool::new(8);
        for _ in 0..20 {
            let (barrier, (end, ended)) = (Arc::new(Barrier::new(8)), mpsc::channel());
            for _ in 0..8 {
                let (barrier, end) = (Arc::clone(&barrier), end.clone());
                let job = pool.run(move || end.send(barrier.wait()));
                let _started = pin!(job).poll(&mut Context::from_waker(Waker::noop()));
            }
            (0..8).for_each(|_| _ = ended.recv_timeout(HANG_TIMEOUT).unwrap());
        }
    }

    /// A host whose name servers do not answer can keep all threads busy. Callers give up and try again meanwhile.
    /// Their old lookups must not delay those of other names.
    #[test]
    fn cancelled_lookup_is_skipped() {
        let (pool, runs) = (BlockingPool::new(1), Arc::new(AtomicU32::new(0)));
        let mut cx = Context::from_waker(Waker::noop());
        let (release, released) = mpsc::channel::<()>();
        let (start, started) = mpsc::channel();
        let mut slow = pin!(pool.look_up(move || {
            start.send(()).unwrap();
            released.recv().unwrap();
        }));
        assert!(slow.as_mut().poll(&mut cx).is_pending());
        started.recv().unwrap();
        let count = || {
            let runs = Arc::clone(&runs);
            pool.look_up(move || runs.fetch_add(1, Ordering::Relaxed))
        };
        for _ in 0..10 {
            assert!(pin!(count()).poll(&mut cx).is_pending());
        }
        let (end, ended) = mpsc::channel();
        let mut last = pin!(pool.look_up(move || end.send(()).unwrap()));
        assert!(last.as_mut().poll(&mut cx).is_pending());
        release.send(()).unwrap();
        ended.recv().unwrap();
        assert_eq!(runs.load(Ordering::Relaxed), 0);
    }
}
