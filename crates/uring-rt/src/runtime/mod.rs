//! A runtime: one shard, on the thread that created it.

pub(crate) mod diagnose;
pub(crate) mod placement;
pub(crate) mod proc_maps;
pub(crate) mod providers;
pub(crate) mod stall_detection;

use std::fmt;
use std::future::Future;
use std::io::{self, Write};
use std::num::NonZeroU32;
use std::path::Path;
use std::rc::Rc;
use std::sync::{Arc, Once};
use std::time::Duration;

use crate::base::affinity::pin;
use crate::base::arena_info::HugePages;
use crate::base::features::{self, Choice, CompletionMode, Feature, Polling, RuntimeInfo};
use crate::base::latency_sampling::Sampler;
use crate::error::{ShutdownError, StartError};
use crate::io_scheduler::IoProperties;
use crate::runtime::placement::{Machine, Placement, Quota};
use crate::runtime::providers::UringProviders;
use crate::runtime::stall_detection::{StallDetection, Watcher};
use crate::shard::ShardCore;
use crate::shard::buffer_arena::Dma;
use crate::shard::devices::Devices;
use crate::shard::stats::{ShardStats, StatsReader};
use crate::shard::task_list::TaskList;
use crate::sys::{Arena, DmaBuffer, Driver, Heartbeat, KernelRing, Remote, Ring, RingHandle, ThreadsRing};

/// One shard: an executor with its rings, on the thread that created it.
///
/// Dropping a runtime shuts it down, also during unwinding. The runtime then accepts no new operation, drops all tasks,
/// cancels all operations and waits for the last completion of each. Only then does it free the memory that the kernel
/// might have written to. If some operations do not complete, it leaks that memory and prints a message to stderr.
/// [`Self::shutdown`] returns a typed error instead.
///
/// # Example
///
/// ```
/// use std::time::Duration;
///
/// use samestep_provider_traits::{Providers, TaskProvider, TimeProvider};
/// use samestep_uring_rt::Runtime;
///
/// let runtime = Runtime::new()?;
/// let world = runtime.providers(".", 7)?;
/// let answer = runtime.block_on(async {
///     world.time().sleep(Duration::from_millis(1)).await;
///     world.task().spawn("answer", async { 42 }).await
/// })?;
/// assert_eq!(answer, 42);
/// runtime.shutdown()?;
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// ```
///
/// # Panics in the program's code
///
/// The panic hook prints each panic. No panic leaves another task or call waiting forever.
///
/// | Code that panics | Result |
/// |---|---|
/// | the future of [`Self::block_on`] | `block_on` panics. The runtime stays usable |
/// | a task, or its destructor | Its handle returns `JoinError::Panicked` |
/// | the closure or the future of a call to a shard | The call returns [`CallError::Panicked`](crate::CallError::Panicked) |
/// | a [blocking job](crate::UringTasks::run_blocking) | Its future panics |
/// | a [`SharesController`](crate::SharesController) | The controller is removed, and `block_on` panics |
/// | the destructor of a value that the runtime drops: an output that no task awaits, a buffer, a controller, a value on a shard, or a call or job that never ran | The panic is ignored |
/// | a waker of another executor, or the callback for [stalls](crate::StallDetection::on_stall) | The panic is ignored |
pub struct Runtime {
    core: Rc<ShardCore>,
    shutdown_timeout: Duration,
    /// Stops when the runtime is dropped.
    _watcher: Option<Watcher>,
}

/// Settings of a runtime, from [`Runtime::builder`].
#[derive(Clone, Debug)]
#[must_use = "a builder does nothing by itself"]
pub struct RuntimeBuilder {
    driver: DriverChoice,
    ring_entries: u32,
    receive_buffers: u16,
    receive_buffer_bytes: usize,
    has_latency_ring: bool,
    polling: PollChoice,
    zero_copy_bytes: Option<usize>,
    shutdown_patience: Duration,
    spin_before_park: Duration,
    timer_slack: Duration,
    latency_sampling: Option<NonZeroU32>,
    stalls: Option<StallDetection>,
    placement: Placement,
    io_properties: IoProperties,
    dma_bytes: usize,
    huge_pages: HugePages,
    workers_max: u32,
    task_run: CompletionMode,
}

/// How a runtime performs its I/O: with io_uring, or with threads and ordinary system calls. This enum is
/// exhaustive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DriverChoice {
    /// io_uring. If it is not available, [`RuntimeBuilder::build`] returns an error with the reason.
    Ring,
    /// io_uring if it is available, otherwise threads. The process then prints one warning, and
    /// [`RuntimeInfo::why_no_ring`] returns the reason. All shards that one call of [`run_shards`](crate::run_shards) starts
    /// use the same driver.
    #[default]
    RingOrThreads,
    /// Ordinary system calls, without io_uring. Sockets use epoll, and files are read and written on up to 256
    /// extra threads for each file system.
    Threads,
}

/// Which files opened for direct I/O are polled. With polled I/O, the shard checks the device for completions
/// instead of waiting for interrupts. This enum is exhaustive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PollChoice {
    /// No file is polled.
    Never,
    /// Files are polled if their device has poll queues according to `/sys/dev/block`. An NVMe device has none, unless
    /// the administrator set the parameter `poll_queues` of its driver.
    #[default]
    WherePossible,
    /// Files are polled even if the system reports no poll queues for their device. If a device rejects a
    /// polled operation, its files are no longer polled.
    Always,
}

impl Runtime {
    /// Creates a runtime with the defaults of [`RuntimeBuilder`]: on io_uring, or on threads if that is not available.
    ///
    /// # Errors
    ///
    /// [`StartError`], if memory or file descriptors cannot be allocated. The error states the cause and the
    /// fix.
    pub fn new() -> Result<Self, StartError> {
        Self::builder().build()
    }

    /// Returns a builder with the default settings.
    ///
    /// ```
    /// use samestep_uring_rt::{DriverChoice, Runtime};
    ///
    /// let runtime = Runtime::builder().driver(DriverChoice::Threads).build()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn builder() -> RuntimeBuilder {
        RuntimeBuilder {
            driver: DriverChoice::default(),
            ring_entries: 256,
            receive_buffers: 256,
            receive_buffer_bytes: 16 * 1024,
            has_latency_ring: true,
            polling: PollChoice::default(),
            zero_copy_bytes: None,
            shutdown_patience: Duration::from_secs(30),
            spin_before_park: Duration::ZERO,
            timer_slack: Duration::from_micros(50),
            latency_sampling: None,
            stalls: None,
            placement: Placement::Unbound,
            io_properties: IoProperties::new(),
            dma_bytes: 4 << 20,
            huge_pages: HugePages::WherePossible,
            workers_max: 16,
            task_run: CompletionMode::default(),
        }
    }

    /// Runs the future `program` to completion, and returns its output. Meanwhile, the shard also runs all
    /// its tasks. When this returns, unfinished tasks pause until the next call.
    ///
    /// ```
    /// let runtime = samestep_uring_rt::Runtime::new()?;
    /// assert_eq!(runtime.block_on(async { 6 * 7 }), 42);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Panics
    ///
    /// If another call of this method is running on the same runtime, or if the process was forked after the runtime
    /// was created.
    pub fn block_on<F: Future>(&self, program: F) -> F::Output {
        self.core.block_on(program)
    }

    /// Returns the providers for programs written against the provider traits. Paths are relative to `root`, and random
    /// numbers come from `seed`.
    ///
    /// ```
    /// # use samestep_provider_traits::{Providers, TimeProvider};
    /// # let dir = tempfile::tempdir()?;
    /// let runtime = samestep_uring_rt::Runtime::new()?;
    /// let world = runtime.providers(dir.path(), 1)?;
    /// runtime.block_on(world.time().sleep(std::time::Duration::from_millis(1)));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// If `root` is not a directory or cannot be opened. The error names `root`, and has the kind of its cause.
    pub fn providers(&self, root: impl AsRef<Path>, seed: u64) -> io::Result<UringProviders> {
        UringProviders::new(&self.core, root.as_ref(), seed)
    }

    /// Returns the driver, the kernel release, and each kernel feature with the reason why it is or is not
    /// used.
    pub fn info(&self) -> RuntimeInfo {
        self.core.info_now()
    }

    /// Allocates a buffer of `len` bytes for file I/O, aligned to 4096 bytes; see [`DmaBuffer`]. The first call creates
    /// the shard's [arena](crate::RuntimeBuilder::dma_arena).
    pub fn alloc_dma(&self, len: usize) -> DmaBuffer {
        self.core().alloc_dma(len)
    }

    /// Lists the current tasks, with their wait reasons.
    pub fn tasks(&self) -> TaskList {
        TaskList::of(self.core())
    }

    /// The shard's counters since it started. Reading does not reset them.
    pub fn stats(&self) -> ShardStats {
        ShardStats::of(self.core())
    }

    /// Returns a handle with which tasks of this shard can read [`Self::stats`].
    pub fn stats_reader(&self) -> StatsReader {
        StatsReader(Rc::clone(self.core()))
    }

    /// Creates a runtime on mock rings.
    #[cfg(test)]
    pub(crate) fn on_rings(
        main: Box<dyn Ring>,
        latency: Option<Box<dyn Ring>>,
        polling: Devices,
        timeout: Duration,
    ) -> Self {
        let with_arena = |ring| (RingHandle::from(ring), Arena::new(64, 4).unwrap());
        let driver = Driver::new(with_arena(main), latency.map(with_arena)).unwrap();
        let dma = Dma::new(64 << 10, HugePages::None);
        let info = RuntimeInfo {
            cpu: None,
            driver: features::Driver::Ring,
            kernel: String::new(),
            choices: Vec::new(),
            devices: Vec::new(),
            arena: dma.info(),
            workers_max: None,
            ring_entries: None,
            no_ring: None,
        };
        let remote = Arc::new(Remote::new().unwrap());
        let core = ShardCore::new(driver, remote, info, polling, dma, Some(2000), Duration::ZERO).unwrap();
        core.forbid_direct_calls();
        Self { core, shutdown_timeout: timeout, _watcher: None }
    }

    pub(crate) fn core(&self) -> &Rc<ShardCore> {
        &self.core
    }

    /// Shuts the runtime down like a drop, but returns a failure as an error instead of printing it.
    ///
    /// # Errors
    ///
    /// [`ShutdownError::StillInFlight`] if operations did not complete within [`RuntimeBuilder::shutdown_patience`].
    /// [`ShutdownError::Forked`] if the runtime belongs to the parent process.
    pub fn shutdown(self) -> Result<(), ShutdownError> {
        self.core.shut_down(self.shutdown_timeout)
    }
}

impl Drop for Runtime {
    fn drop(&mut self) {
        if let Err(error) = self.core.shut_down(self.shutdown_timeout) {
            let _may_be_closed = writeln!(io::stderr(), "samestep-uring-rt: {error}");
        }
    }
}

impl fmt::Debug for Runtime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Runtime").field("info", &self.core.info).finish_non_exhaustive()
    }
}

impl RuntimeBuilder {
    /// Sets whether the runtime uses io_uring or threads. Default: [`DriverChoice::RingOrThreads`]. To fail if io_uring is
    /// not available, choose [`DriverChoice::Ring`].
    pub fn driver(self, driver: DriverChoice) -> Self {
        Self { driver, ..self }
    }

    /// Sets the number of entries in the submission queue of each ring. Default: 256. Range: 2 to 32,768, rounded up to
    /// a power of two. The completion queue has four times as many.
    ///
    /// This does not limit the operations in flight: with a small ring, submissions only take more system calls. A ring
    /// of 4096 entries locks about 0.5 MiB of memory, and a shard has two rings. If the user may not lock that much
    /// (`RLIMIT_MEMLOCK`), the rings are smaller. [`RuntimeInfo::ring_entries`] returns the actual size.
    pub fn ring_entries(self, entries: u32) -> Self {
        Self { ring_entries: entries.clamp(2, 32_768), ..self }
    }

    /// Sets the number and size of the receive buffers of each ring. All stream sockets share them: when
    /// bytes arrive, the kernel picks a free buffer, which becomes free again after the program has read the
    /// bytes. If no buffer is free, a receive allocates its own buffer, which is slower. The number of
    /// buffers that occupy memory is the peak number of unread buffers, plus 64.
    ///
    /// Default: 256 buffers of 16 KiB. Range: 1 to 32,768 buffers, rounded down to a power of two. Each
    /// buffer is at least 1 byte, and less than 4 GiB. A size outside that range is clamped. If the system
    /// does not have the memory for all buffers, [`Self::build`] returns an error.
    pub fn receive_buffers(self, count: u16, bytes: usize) -> Self {
        let count = 1 << count.clamp(1, 32_768).ilog2();
        Self { receive_buffers: count, receive_buffer_bytes: bytes.clamp(1, u32::MAX as usize), ..self }
    }

    /// Sets whether the socket operations of [latency-sensitive](crate::Latency) queues use a separate ring. Its
    /// completions ask a running task to yield. Default: true. If false, running tasks are never asked to yield.
    pub fn latency_ring(self, is_wanted: bool) -> Self {
        Self { has_latency_ring: is_wanted, ..self }
    }

    /// Sets which files with direct I/O are polled. Default: [`PollChoice::WherePossible`]. A shard with
    /// polled reads or writes in flight does not sleep: it polls the device whenever it is idle.
    pub fn polling(self, polling: PollChoice) -> Self {
        Self { polling, ..self }
    }

    /// Sets the smallest TCP send that uses zero-copy, in bytes. Default: `None`, always copy. The kernel
    /// keeps the buffer until the peer has acknowledged the bytes, even after the process exits. So these
    /// sends use a separate ring, and do not delay the release of a file lock.
    ///
    /// The benefit depends on the network card, because the kernel has to pin the memory and to post two completions.
    /// Over loopback the kernel copies anyway. There, zero-copy took 3.9 times the CPU time of a copying send at 4 KiB,
    /// 2.0 times at 16 KiB, 1.1 times at 64 KiB, and the same within noise at 256 KiB (Linux 6.18, medians of nine
    /// alternating runs). So do not use zero-copy below 64 KiB. Buffers of [the arena](Self::dma_arena) avoid part of
    /// the cost, because they are already registered.
    pub fn zero_copy_sends(self, from_bytes: Option<usize>) -> Self {
        Self { zero_copy_bytes: from_bytes, ..self }
    }

    /// Sets how long an idle shard spins before it sleeps. Default: zero, no spinning. Spinning saves the
    /// waking thread a system call. If most idle times are longer than `at_most`, the shard sleeps
    /// immediately.
    ///
    /// Use this only if each shard has a processor of its own. Spinning is disabled if the cgroup's CPU quota is
    /// less than the full time of the processors that the process may use. [`RuntimeInfo::choices`] shows whether it is
    /// disabled.
    pub fn spin_before_park(self, at_most: Duration) -> Self {
        Self { spin_before_park: at_most, ..self }
    }

    /// Sets how late a timer may fire, so that one wake-up serves many timers. Default: 50 µs, as for a
    /// sleeping thread on Linux. Timers wake an idle shard only at multiples of the slack; with zero, each
    /// timer wakes the shard at its deadline. No timer fires early, and timers keep their order. tokio and
    /// monoio behave like a slack of 2 ms.
    pub fn timer_slack(self, at_most: Duration) -> Self {
        Self { timer_slack: at_most, ..self }
    }

    /// Measures the latency of every n-th operation, and for every n-th wake-up of a task, the delay until the task is
    /// polled. Default: `None`, no measurements. Each measurement reads the clock twice, which takes some tens of
    /// nanoseconds each time. The results are in [`ShardStats::latencies`](crate::ShardStats::latencies) and
    /// [`QueueStats::delay`](crate::QueueStats::delay).
    pub fn latency_sampling(self, every_nth: Option<NonZeroU32>) -> Self {
        Self { latency_sampling: every_nth, ..self }
    }

    /// Reports when a task blocks the event loop for too long; see [`StallDetection`]. Default: off. The detection
    /// costs two stores per poll of a task, and one extra thread per shard.
    pub fn stall_detection(self, detection: StallDetection) -> Self {
        Self { stalls: Some(detection), ..self }
    }

    /// Sets the processors that the shards run on. Default: [`Placement::Unbound`], the system decides.
    ///
    /// [`run_shards`](crate::run_shards) pins the thread of each shard. [`Self::build`] pins the calling thread, as for
    /// a single shard. That thread stays pinned after the runtime is dropped. [Blocking
    /// jobs](crate::UringTasks::run_blocking), [child processes](crate::UringProcess::spawn) and the runtime's helper
    /// threads can run on all processors that the thread could use before. Later runtimes can also be placed on any of
    /// these processors.
    pub fn placement(self, placement: Placement) -> Self {
        Self { placement, ..self }
    }

    /// Sets when the kernel posts completions. Default: [`CompletionMode::Deferred`], which the ring for polled devices
    /// always uses.
    pub fn task_run(self, mode: CompletionMode) -> Self {
        Self { task_run: mode, ..self }
    }

    /// Enables the I/O scheduler for the devices in `properties`. Default: none. It schedules reads and writes of files
    /// opened for direct I/O. All other I/O goes to the kernel immediately.
    ///
    /// The scheduler limits the operations in flight on each device to its [latency
    /// goal](crate::DeviceProperties::latency_goal). Further requests wait in the shard. Each [task
    /// queue](crate::TaskQueue) is an I/O class, and the classes take turns in proportion to the shares of the queues
    /// and their groups. Long reads and writes are split. If a future is dropped while its request waits, the request
    /// is never submitted.
    ///
    /// Runtimes that are built with clones of one `properties` share the limit of each device.
    /// [`run_shards`](crate::run_shards) does this for its shards.
    pub fn io_properties(self, properties: IoProperties) -> Self {
        Self { io_properties: properties, ..self }
    }

    /// Sets the size in bytes and the kind of pages of the buffer arena, from which [`DmaBuffer`]s for file I/O are
    /// allocated. Each shard has its own arena. Default: 4 MiB with [`HugePages::WherePossible`]. A size of 0 disables
    /// the arena. With normal pages, a long transfer consists of many segments, which some disks handle much slower.
    ///
    /// The arena is created for the first buffer. It is registered with the kernel, which locks its memory.
    /// Without `CAP_IPC_LOCK`, a user may lock at most `RLIMIT_MEMLOCK` bytes. If that is too little, the
    /// size is halved until the kernel accepts it. If the kernel rejects even 64 KiB, the arena gets its full
    /// size, but is not registered. The kernel registers at most 1 GiB: a larger arena is not registered
    /// either. [`RuntimeInfo::arena`] returns the result.
    ///
    /// If the arena is full, buffers come from the heap. For reuse, the shard keeps up to 16 MiB of dropped
    /// heap buffers of at least 64 KiB each. With huge pages, the first 16 MiB of such buffers come from a
    /// second region of transparent huge pages, which is not registered.
    pub fn dma_arena(self, bytes: usize, huge_pages: HugePages) -> Self {
        Self { dma_bytes: bytes, huge_pages, ..self }
    }

    /// Sets the maximum number of kernel threads that do blocking work for the shard's rings. Default: 16.
    /// Minimum: 1. The limit applies separately to the kernel's two kinds of workers: bounded workers, whose
    /// work always completes, such as file reads, and unbounded workers, whose work may block forever, such
    /// as pipe reads.
    ///
    /// Each file system that may be remote gets its own workers, with the same limit, so a hung file system
    /// stalls no other.
    ///
    /// Without this limit, the kernel could start as many unbounded workers as the user may have processes.
    pub fn kernel_workers(self, at_most: u32) -> Self {
        Self { workers_max: at_most, ..self }
    }

    /// Sets how long a shutdown waits for the next operation to complete. After that time, it leaks the buffers of the
    /// remaining operations. Default: 30 s. The time is approximate.
    #[doc(alias = "shutdown_timeout")]
    pub fn shutdown_patience(self, timeout: Duration) -> Self {
        Self { shutdown_patience: timeout, ..self }
    }

    /// Creates the runtime on this thread.
    ///
    /// # Errors
    ///
    /// [`StartError`], if the driver is not available, the [placement](Self::placement) is not valid, or
    /// there is no memory for the [receive buffers](Self::receive_buffers). The error states the cause and
    /// the fix.
    pub fn build(self) -> Result<Runtime, StartError> {
        let cpu = self.cpus(1)?.pop().flatten();
        self.build_on(cpu)
    }

    /// Whether this builder may use threads instead of io_uring, so that its shards could differ.
    pub(crate) fn may_fall_back(&self) -> bool {
        self.driver == DriverChoice::RingOrThreads
    }

    /// The processors for `count` shards.
    pub(crate) fn cpus(&self, count: usize) -> Result<Vec<Option<u32>>, StartError> {
        if self.placement == Placement::Unbound {
            return Ok(vec![None; count]);
        }
        let refused =
            |source| StartError::Refused { what: "find out which cpus this process may use", source };
        Machine::here().map_err(refused)?.place(&self.placement, count)
    }

    /// Like [`Self::build`], on this processor. Pins the thread before it allocates, so that the memory is on the same
    /// node.
    pub(crate) fn build_on(self, cpu: Option<u32>) -> Result<Runtime, StartError> {
        self.build_with(cpu, None)
    }

    /// Like [`Self::build_on`], on the threads driver, for this reason.
    pub(crate) fn build_without_ring(self, cpu: Option<u32>, why: &str) -> Result<Runtime, StartError> {
        self.build_with(cpu, Some(why.to_owned()))
    }

    fn build_with(self, cpu: Option<u32>, no_ring: Option<String>) -> Result<Runtime, StartError> {
        let (spin, how) = self.pin_to(cpu, Quota::here)?;
        let pinned = match cpu {
            Some(_) => Choice::used(Feature::PinnedThread, "the placement of the builder"),
            None => Choice::unused(Feature::PinnedThread, "`placement` is not set in the builder"),
        };
        let refused = |what| move |source| StartError::Refused { what, source };
        let remote = Arc::new(Remote::new().map_err(refused("create an eventfd"))?);
        let (driver, mut info) = match self.driver {
            _ if no_ring.is_some() => self.threads_driver(no_ring)?,
            DriverChoice::Ring => self.ring_driver(&remote)?,
            DriverChoice::Threads => self.threads_driver(None)?,
            DriverChoice::RingOrThreads => match self.ring_driver(&remote) {
                Ok(driver) => driver,
                Err(error) => {
                    static WARNING: Once = Once::new();
                    let driver = self.threads_driver(Some(error.to_string()))?;
                    // Unlike `eprintln`, this does not panic if standard error is closed.
                    WARNING.call_once(|| {
                        drop(writeln!(io::stderr(), "samestep-uring-rt: running on threads: {error}"));
                    });
                    driver
                }
            },
        };
        info.cpu = cpu;
        info.choices.extend([pinned, how]);
        let devices = match (info.driver, self.polling) {
            (_, PollChoice::Never) => Devices::unpolled(Polling::SwitchedOff),
            (features::Driver::Threads, _) => Devices::unpolled(Polling::NoRing),
            (_, wanted) => {
                let entries = info.ring_entries.unwrap_or(self.ring_entries);
                let make = move || Ok(Box::new(KernelRing::new_polled(entries)?) as Box<dyn Ring>);
                Devices::polled(wanted == PollChoice::Always, Box::new(make))
            }
        };
        let dma = self.dma();
        let devices = devices.scheduled(self.io_properties);
        let core = ShardCore::new(driver, remote, info, devices, dma, self.zero_copy_bytes, spin);
        let core = core.map_err(refused("map memory for its tasks"))?;
        core.set_timer_slack(self.timer_slack);
        if let Some(every) = self.latency_sampling {
            core.driver.borrow_mut().sample_latencies(Sampler::new(every));
            core.queues.sample_delays(every);
            core.forbid_direct_calls();
        }
        let watcher = match self.stalls {
            Some(detection) => {
                let heartbeat = Heartbeat::new(detection.signal_number())
                    .map_err(refused("set up the signal of the stall detection"))?;
                core.watch(&heartbeat);
                Some(
                    Watcher::start(heartbeat, detection)
                        .map_err(refused("start the thread of the stall detection"))?,
                )
            }
            None => None,
        };
        Ok(Runtime { core, shutdown_timeout: self.shutdown_patience, _watcher: watcher })
    }

    /// Pins this thread to `cpu`, if there is one. Returns how long to spin before sleep, and why.
    fn pin_to(
        &self,
        cpu: Option<u32>,
        quota: impl FnOnce() -> Option<Quota>,
    ) -> Result<(Duration, Choice), StartError> {
        // All processors of the process share the quota. A pinned thread would see only its own processor.
        let spin = self.spin(quota);
        if let Some(cpu) = cpu {
            pin(cpu).map_err(|source| StartError::Refused { what: "pin its thread to a cpu", source })?;
        }
        Ok(spin)
    }

    /// How long to spin before sleep, and why.
    fn spin(&self, quota: impl FnOnce() -> Option<Quota>) -> (Duration, Choice) {
        let unused = |reason| (Duration::ZERO, Choice::unused(Feature::SpinBeforePark, reason));
        if self.spin_before_park.is_zero() {
            return unused("`spin_before_park` is not set in the builder");
        }
        self.spin_under(quota(), placement::allowed().map_or(1, |cpus| cpus.len()))
    }

    fn spin_under(&self, quota: Option<Quota>, cpus: usize) -> (Duration, Choice) {
        let unused = |reason| (Duration::ZERO, Choice::unused(Feature::SpinBeforePark, reason));
        match quota {
            Some(quota) if quota.is_less_than(cpus) => {
                unused("the cgroup has a cpu quota, which spinning would use up")
            }
            _ => (
                self.spin_before_park,
                Choice::used(Feature::SpinBeforePark, "saves the waking thread a system call"),
            ),
        }
    }

    /// Creates a driver on rings of the configured size, or on smaller ones if this user may not lock that much memory.
    fn ring_driver(&self, remote: &Arc<Remote>) -> Result<(Driver, RuntimeInfo), StartError> {
        let (mut entries, mut waited) = (self.ring_entries, Duration::ZERO);
        loop {
            match self.ring_driver_of(entries, remote) {
                // The kernel unlocks the memory of a closed ring with a delay.
                Err(StartError::NoLockedMemory { .. }) if waited < UNLOCK_TIMEOUT => {
                    #[expect(
                        clippy::disallowed_methods,
                        reason = "the thread may block, as it runs no shard yet"
                    )]
                    std::thread::sleep(UNLOCK_STEP);
                    waited += UNLOCK_STEP;
                }
                Err(StartError::NoLockedMemory { .. }) if entries > RING_ENTRIES_MIN => {
                    // This holds for the rings of the last attempt, too.
                    (entries, waited) = (entries / 2, UNLOCK_TIMEOUT / 2);
                }
                done => return done,
            }
        }
    }

    fn ring_driver_of(
        &self,
        entries: u32,
        remote: &Arc<Remote>,
    ) -> Result<(Driver, RuntimeInfo), StartError> {
        let mut choices = Vec::new();
        let mode = self.task_run;
        let mut main = KernelRing::new(entries, mode, &mut choices).map_err(diagnose::explain)?;
        diagnose::check_operations(main.missing(&mut choices))?;
        choices.push(main.enable_message_wakes(Arc::clone(remote)));
        let limit = main.limit_workers(self.workers_max.max(1));
        let workers_max = limit.is_used().then_some(self.workers_max.max(1));
        choices.push(limit);
        let for_sockets = || {
            let mut ring = KernelRing::new_for_sockets(entries, mode).map_err(diagnose::explain)?;
            ring.register_event(&**remote).map_err(diagnose::explain)?;
            Ok::<_, StartError>(ring)
        };
        let latency = if self.has_latency_ring {
            let ring = for_sockets()?;
            choices.push(Choice::used(Feature::LatencyRing, "its completions ask running tasks to yield"));
            Some(ring)
        } else {
            choices.push(Choice::unused(Feature::LatencyRing, "`latency_ring` is off in the builder"));
            None
        };
        let with_arena = |ring: KernelRing| Ok::<_, StartError>((RingHandle::from(ring), self.arena()?));
        let (main, latency) = (with_arena(main)?, latency.map(with_arena).transpose()?);
        let mut driver = Driver::new(main, latency).map_err(diagnose::explain)?;
        driver.set_worker_quota(self.workers_max.max(1));
        driver.enable_remote_writes(remote.bell());
        if self.zero_copy_bytes.is_some() {
            driver.add_zero_copy_ring(for_sockets()?.into());
        }
        choices.push(Choice::used(Feature::BufferRing, "a receive takes a buffer only when bytes arrive"));
        let (kernel, arena) = (diagnose::release(), self.dma().info());
        Ok((
            driver,
            RuntimeInfo {
                cpu: None,
                driver: features::Driver::Ring,
                kernel,
                choices,
                devices: Vec::new(),
                arena,
                workers_max,
                ring_entries: Some(entries),
                no_ring: None,
            },
        ))
    }

    fn threads_driver(&self, no_ring: Option<String>) -> Result<(Driver, RuntimeInfo), StartError> {
        let refused = |source| StartError::Refused { what: "create an epoll instance", source };
        let ring = ThreadsRing::new().map_err(refused)?;
        let ring = RingHandle::from(Box::new(ring) as Box<dyn Ring>);
        let mut driver = Driver::new((ring, self.arena()?), None).map_err(refused)?;
        driver.set_worker_quota(ThreadsRing::THREADS_MAX);
        let (kernel, choices, devices) = (diagnose::release(), Vec::new(), Vec::new());
        let arena = self.dma().info();
        Ok((
            driver,
            RuntimeInfo {
                cpu: None,
                driver: features::Driver::Threads,
                kernel,
                choices,
                devices,
                arena,
                workers_max: None,
                ring_entries: None,
                no_ring,
            },
        ))
    }

    fn dma(&self) -> Dma {
        Dma::new(self.dma_bytes, self.huge_pages)
    }

    fn arena(&self) -> Result<Arena, StartError> {
        let what = "map memory for the receive buffers: set fewer or smaller ones with `receive_buffers`";
        Arena::new(self.receive_buffer_bytes, self.receive_buffers)
            .map_err(|source| StartError::Refused { what, source })
    }
}

/// How long a new ring waits until the memory of closed rings is unlocked.
const UNLOCK_TIMEOUT: Duration = Duration::from_millis(200);
const UNLOCK_STEP: Duration = Duration::from_millis(2);
/// The smallest ring that is tried.
const RING_ENTRIES_MIN: u32 = 8;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Quota, Runtime, placement};

    /// Spinning would use up the quota of the cgroup, and then its shards would be throttled.
    #[test]
    fn spinning_is_disabled_under_a_cpu_quota() {
        let builder = Runtime::builder().spin_before_park(Duration::from_micros(50));
        let spin = |millis: Option<u32>| {
            let (spin, choice) = builder.spin_under(millis.map(Quota::of_millis), 2);
            (spin, choice.is_used())
        };
        assert_eq!(spin(None), (Duration::from_micros(50), true));
        assert_eq!(spin(Some(1500)), (Duration::ZERO, false));
        assert_eq!(spin(Some(2000)), (Duration::from_micros(50), true), "it has all there is");
        assert_eq!(Runtime::builder().spin(|| None).0, Duration::ZERO);
    }

    /// The quota is compared with all processors of the process, and not with the one that the shard is pinned to.
    #[test]
    fn a_pinned_shard_does_not_spin_under_a_quota() {
        #[expect(clippy::disallowed_methods, reason = "a thread that is pinned stays so")]
        let thread = std::thread::spawn(|| {
            let cpus = placement::allowed().unwrap();
            let quota = Quota::of_millis(u32::try_from(cpus.len()).unwrap() * 1000 - 1);
            let builder = Runtime::builder().spin_before_park(Duration::from_micros(50));
            builder.pin_to(cpus.iter().next(), || Some(quota)).unwrap().0
        });
        assert_eq!(thread.join().unwrap(), Duration::ZERO);
    }
}
