//! Tasks, and the queues they are in.

use std::fmt;
use std::future::{Future, poll_fn};
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

use samestep_provider_traits::{JoinError, JoinHandle, TaskProvider};

use crate::base::preempt_flags::PreemptReason;
use crate::io_scheduler::ROOT_GROUP;
use crate::shard::run_queues::DEFAULT_SHARES;
use crate::shard::shares_controller::SharesController;
use crate::shard::{ShardCore, TIME_SLICE_NS};
use crate::sys::JoinRef;

/// The task provider of one shard. It spawns tasks, and creates the queues that they run in.
///
/// [`spawn`](TaskProvider::spawn) puts a new task into the queue of the task that spawns it.
/// [`spawn_into`](Self::spawn_into) puts it into another queue.
///
/// Tasks are cooperative: [`Shares`] divide CPU time only among tasks that wait or yield. A long computation must call
/// [`yield_if_needed`](Self::yield_if_needed).
///
/// # Examples
///
/// Two computations that divide the CPU about 10:1 until a timer fires:
///
/// ```
/// use std::{cell::Cell, rc::Rc, time::Duration};
///
/// use samestep_provider_traits::{Providers, TimeProvider};
/// use samestep_uring_rt::{Latency, Runtime, Shares, TaskGroup};
///
/// let runtime = Runtime::new()?;
/// let world = runtime.providers(".", 7)?;
/// let is_over = Rc::new(Cell::new(false));
/// runtime.block_on(async {
///     let loops = [("serve", 1000), ("compact", 100)].map(|(name, shares)| {
///         let (tasks, is_over) = (world.task().clone(), Rc::clone(&is_over));
///         let queue = tasks.create_queue(name, TaskGroup::ROOT, Shares::new(shares), Latency::NotImportant);
///         world.task().spawn_into(queue, name, async move {
///             let mut rounds = 0_u64;
///             while !is_over.get() {
///                 rounds += 1;
///                 tasks.yield_if_needed().await;
///             }
///             println!("{name}: {rounds} rounds");
///         })
///     });
///     world.time().sleep(Duration::from_millis(100)).await;
///     is_over.set(true);
///     for task in loops {
///         task.await.unwrap();
///     }
/// });
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// Random reads by two task queues, of which one is latency-sensitive:
///
/// ```
/// use std::path::Path;
/// use std::time::Duration;
///
/// use samestep_provider_traits::{File, OpenOptions, Providers, RandomProvider, StorageProvider};
/// use samestep_uring_rt::{Latency, Runtime, Shares, TaskGroup, UringFile, UringProviders};
///
/// async fn read_some(world: UringProviders, file: UringFile, class: &'static str) -> std::io::Result<u64> {
///     let (random, mut buf, mut sum) = (world.random().fork(class), vec![0; 4096], 0);
///     for _ in 0..100 {
///         let outcome;
///         (outcome, buf) = file.read_exact_at(buf, random.random_range(0..64_u64) * 4096).await;
///         outcome?;
///         sum += u64::from(buf[0]);
///     }
///     Ok(sum)
/// }
///
/// fn main() -> Result<(), Box<dyn std::error::Error>> {
///     let runtime = Runtime::new()?;
///     let dir = tempfile::tempdir()?;
///     let world = runtime.providers(dir.path(), 7)?;
///     let tasks = world.task().clone();
///     // On io_uring, a ready query makes `needs_preempt` true for other queues within half a millisecond.
///     let matters = Latency::Matters(Duration::from_micros(500));
///     let queries = tasks.create_queue("queries", TaskGroup::ROOT, Shares::new(1000), matters);
///     let scans = tasks.create_queue("scans", TaskGroup::ROOT, Shares::new(100), Latency::NotImportant);
///     runtime.block_on(async {
///         let file = world.storage().open(Path::new("data"), OpenOptions::read_write().create_new()).await?;
///         file.write_all_and_sync(vec![1; 64 * 4096], 0).await.0?;
///         let query = tasks.spawn_into(queries, "query", read_some(world.clone(), file.clone(), "query"));
///         let scan = tasks.spawn_into(scans, "scan", read_some(world.clone(), file, "scan"));
///         assert_eq!((query.await.unwrap()?, scan.await.unwrap()?), (100, 100));
///         Ok::<_, std::io::Error>(())
///     })?;
///     let stats = runtime.stats();
///     assert!(stats.queues.iter().any(|queue| queue.name == "scans" && queue.polls > 0));
///     runtime.shutdown()?;
///     Ok(())
/// }
/// ```
#[derive(Clone)]
pub struct UringTasks(pub(crate) Rc<ShardCore>);

/// A handle to a queue of tasks. The queues of a shard divide its CPU time by their [`Shares`]. Created by
/// [`UringTasks::create_queue`]. A queue exists until the runtime ends.
///
/// A handle is the number of its queue. So it also works on another shard that has created the same queues and groups
/// in the same order. A call panics if its runtime has no such queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TaskQueue(u32);

/// A handle to a group of task queues. The group gets CPU time by its own [`Shares`], and divides that time among its
/// queues and inner groups. Created by [`UringTasks::create_group`]. A group exists until the runtime ends.
/// As with a [`TaskQueue`], a call panics if its runtime has no such group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TaskGroup(u32);

/// The weight of a task queue or group. CPU time is divided in proportion to the shares, among the queues and groups
/// that have the same parent and have ready tasks. The minimum is 1, and the default is 1000.
///
/// While the shares and the set of ready queues stay the same, each ready queue gets its fraction of the
/// time. The error is at most one quantum for each queue and group of the shard, where a quantum is a time
/// slice or one longer poll. A queue therefore waits for at most that many quanta, divided by its fraction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Shares(u32);

/// Whether the tasks of a queue must run soon after they become ready. This enum is exhaustive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Latency {
    /// The queue is latency-sensitive. A running task of another queue is [asked to yield](UringTasks::needs_preempt):
    ///
    /// - immediately, if a socket operation of this queue's tasks completes;
    /// - after at most this time, if this queue has ready tasks, for example because the running task woke one.
    ///
    /// Completed file operations, expired timers and wake-ups by other threads are noticed only after the running task
    /// yields. On the threads driver, a task is asked to yield only at the end of its time slice.
    Matters(Duration),
    /// The queue's tasks can wait. Only the [`Shares`] decide when they run.
    NotImportant,
}

impl Shares {
    /// Creates shares. A value of 0 counts as 1.
    pub fn new(shares: u32) -> Self {
        Self(shares.max(1))
    }

    /// Returns the shares as a number.
    pub fn get(self) -> u32 {
        self.0
    }
}

impl Default for Shares {
    fn default() -> Self {
        Self(DEFAULT_SHARES)
    }
}

impl TaskQueue {
    #[track_caller]
    pub(crate) fn number_on(self, core: &ShardCore) -> u32 {
        assert!(
            core.queues.has_queue(self.0),
            "this task queue belongs to another runtime: each shard must create its own queues"
        );
        self.0
    }
}

impl TaskGroup {
    /// The root group, which contains all queues and groups.
    pub const ROOT: Self = Self(ROOT_GROUP);
}

impl UringTasks {
    /// Creates a task queue in `group`. The `name` appears in statistics and lists of tasks.
    pub fn create_queue(&self, name: &str, group: TaskGroup, shares: Shares, latency: Latency) -> TaskQueue {
        let latency = match latency {
            Latency::Matters(within) => Some(within),
            Latency::NotImportant => None,
        };
        TaskQueue(self.0.add_queue(name, group.0, shares.0, latency))
    }

    /// Creates a group of task queues in the group `parent`.
    pub fn create_group(&self, name: &str, parent: TaskGroup, shares: Shares) -> TaskGroup {
        TaskGroup(self.0.queues.add_group(name, parent.0, shares.0))
    }

    /// Sets the shares of a queue and removes its [controller](Self::control_shares), if any. An increase
    /// takes effect immediately, because it also applies to the CPU time that the queue has already used
    /// ahead of its siblings.
    pub fn set_shares(&self, queue: TaskQueue, shares: Shares) {
        let queue = queue.number_on(&self.0);
        self.0.controllers.remove(queue);
        self.0.queues.set_shares(queue, shares.0);
    }

    /// Lets `controller` adjust the shares of a queue periodically. It replaces an earlier controller of the queue.
    ///
    /// The event loop calls the controller in its next iteration, and then once per
    /// [period](SharesController::period). The controller does not wake a sleeping shard: shares have no
    /// effect while no task runs. If the controller panics, it is removed, and
    /// [`Runtime::block_on`](crate::Runtime::block_on) panics.
    pub fn control_shares(&self, queue: TaskQueue, controller: impl SharesController + 'static) {
        self.0.controllers.add(queue.number_on(&self.0), Box::new(controller));
    }

    /// Spawns a task into `queue`; otherwise like [`spawn`](TaskProvider::spawn).
    pub fn spawn_into<F>(&self, queue: TaskQueue, name: &str, future: F) -> UringJoinHandle<F::Output>
    where
        F: Future + 'static,
        F::Output: 'static,
    {
        UringJoinHandle(self.0.spawn(name, queue.number_on(&self.0), future))
    }

    /// Runs `job` on the blocking pool, and returns its output. Use it for calls that have no asynchronous
    /// form, and for long computations. At most 64 jobs of a shard run at a time; further jobs wait.
    ///
    /// The job is submitted when the future is first polled. Once it runs, it runs to completion, even if the
    /// future is dropped. The shutdown of the runtime does not wait for running jobs, and drops the waiting
    /// ones.
    ///
    /// # Errors
    ///
    /// If no thread can be created, or the runtime was shut down.
    ///
    /// # Panics
    ///
    /// If the job panics, the future panics with the same payload.
    ///
    /// ```
    /// use samestep_provider_traits::Providers;
    /// use samestep_uring_rt::Runtime;
    ///
    /// # fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let runtime = Runtime::new()?;
    /// let world = runtime.providers(".", 1)?;
    /// let sum = runtime.block_on(world.task().run_blocking(|| (1..=1_000_000_u64).sum::<u64>()))?;
    /// assert_eq!(sum, 500_000_500_000);
    /// # Ok(())
    /// # }
    /// ```
    pub fn run_blocking<T, J>(&self, job: J) -> impl Future<Output = io::Result<T>> + use<T, J>
    where
        T: Send + 'static,
        J: FnOnce() -> T + Send + 'static,
    {
        self.0.work_pool.run(job)
    }

    /// Returns the queue of the running task.
    pub fn current_queue(&self) -> TaskQueue {
        TaskQueue(self.0.queue_now())
    }

    /// Whether the running task should yield: its time slice of 500 µs has ended, or tasks of a
    /// [latency-sensitive](Latency::Matters) queue must run soon. It stays `true` until the task yields. The shard then
    /// handles timers and I/O, and chooses the next queue by its [`Shares`].
    ///
    /// It works on both drivers. Each call reads the clock.
    pub fn needs_preempt(&self) -> bool {
        let now_ns = self.0.now_ns();
        if now_ns >= self.0.yield_due_ns.get() {
            self.0.yield_due_ns.set(now_ns.saturating_add(TIME_SLICE_NS));
            self.0.preempt_flags.set(PreemptReason::Preempted);
        }
        self.0.needs_preempt()
    }

    /// Yields if [`Self::needs_preempt`] returns `true`. Call this regularly during a long computation.
    pub async fn yield_if_needed(&self) {
        if self.needs_preempt() {
            self.yield_now().await;
        }
    }
}

impl TaskProvider for UringTasks {
    type JoinHandle<T: 'static> = UringJoinHandle<T>;

    /// Spawns a task as the trait describes. Only the first 23 bytes of the name are kept.
    fn spawn<F>(&self, name: &str, future: F) -> UringJoinHandle<F::Output>
    where
        F: Future + 'static,
        F::Output: 'static,
    {
        UringJoinHandle(self.0.spawn_here(name, future))
    }

    /// Lets the other ready tasks of this queue run first. Other queues may have to wait for the end of this queue's time
    /// slice.
    fn yield_now(&self) -> impl Future<Output = ()> + use<> {
        let mut has_yielded = false;
        poll_fn(move |cx| {
            if std::mem::replace(&mut has_yielded, true) {
                return Poll::Ready(());
            }
            cx.waker().wake_by_ref();
            Poll::Pending
        })
    }

    fn clock_now(&self) -> Option<Duration> {
        Some(self.0.now())
    }

    /// Yields until the next turn of the event loop, which does not sleep.
    fn yield_to_io(&self) -> impl Future<Output = ()> + use<> {
        let mut core = Some(Rc::clone(&self.0));
        poll_fn(move |cx| {
            let Some(core) = core.take() else { return Poll::Ready(()) };
            core.wake_after_io(cx.waker().clone());
            Poll::Pending
        })
    }
}

impl fmt::Debug for UringTasks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UringTasks").finish_non_exhaustive()
    }
}

/// A handle that awaits or aborts a task. If the handle is dropped, the task continues.
pub struct UringJoinHandle<T>(JoinRef<T>);

impl<T> Future for UringJoinHandle<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.0.poll(cx)
    }
}

// The output is in the task, not in the handle.
impl<T> Unpin for UringJoinHandle<T> {}

impl<T: 'static> JoinHandle<T> for UringJoinHandle<T> {
    fn abort(&self) {
        self.0.abort();
    }

    fn is_finished(&self) -> bool {
        self.0.is_finished()
    }
}

impl<T> fmt::Debug for UringJoinHandle<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UringJoinHandle").field("is_finished", &self.0.is_finished()).finish_non_exhaustive()
    }
}
