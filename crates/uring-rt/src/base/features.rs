//! The driver of a runtime, and the kernel features that it uses or not, with reasons.

use std::fmt;

use crate::base::arena_info::ArenaInfo;

/// The driver, kernel features and limits of a runtime, from [`Runtime::info`](crate::Runtime::info).
#[derive(Clone, Debug)]
pub struct RuntimeInfo {
    pub(crate) cpu: Option<u32>,
    pub(crate) driver: Driver,
    pub(crate) kernel: String,
    pub(crate) choices: Vec<Choice>,
    pub(crate) devices: Vec<DeviceInfo>,
    pub(crate) arena: ArenaInfo,
    pub(crate) workers_max: Option<u32>,
    pub(crate) ring_entries: Option<u32>,
    pub(crate) no_ring: Option<String>,
}

impl RuntimeInfo {
    /// The driver that performs the operations.
    pub fn driver(&self) -> Driver {
        self.driver
    }

    /// The reason why io_uring is not available, if the runtime was built with
    /// [`DriverChoice::RingOrThreads`](crate::DriverChoice::RingOrThreads) and therefore uses threads. Otherwise
    /// `None`.
    pub fn why_no_ring(&self) -> Option<&str> {
        self.no_ring.as_deref()
    }

    /// The number of entries in the submission queue of each ring. This is less than
    /// [`ring_entries`](crate::RuntimeBuilder::ring_entries) if the user may not lock enough memory (`RLIMIT_MEMLOCK`).
    /// `None` on the threads driver.
    pub fn ring_entries(&self) -> Option<u32> {
        self.ring_entries
    }

    /// The number of the processor that the shard's thread is pinned to. `None` if its [placement](crate::Placement)
    /// does not pin it.
    pub fn cpu(&self) -> Option<u32> {
        self.cpu
    }

    /// The kernel's release, as `uname -r` prints it. For display only: the runtime does not depend on the release.
    pub fn kernel(&self) -> &str {
        &self.kernel
    }

    /// The kernel features that this crate can use. Each entry says whether the runtime uses the feature, and why.
    pub fn choices(&self) -> &[Choice] {
        &self.choices
    }

    /// The devices of all files opened for direct I/O so far, in the order of their numbers.
    pub fn devices(&self) -> &[DeviceInfo] {
        &self.devices
    }

    /// The maximum number of kernel threads that do blocking work for the shard's rings, as set by
    /// [`RuntimeBuilder::kernel_workers`](crate::RuntimeBuilder::kernel_workers). `None` if the kernel
    /// rejected the limit, or on the threads driver.
    pub fn workers_max(&self) -> Option<u32> {
        self.workers_max
    }

    /// The size and state of the buffer arena, from which [`Runtime::alloc_dma`](crate::Runtime::alloc_dma) allocates.
    pub fn arena(&self) -> ArenaInfo {
        self.arena
    }
}

impl fmt::Display for RuntimeInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "driver    {}", self.driver)?;
        if let Some(why) = &self.no_ring {
            writeln!(f, "no ring   {why}")?;
        }
        writeln!(f, "kernel    {}", self.kernel)?;
        if let Some(cpu) = self.cpu {
            writeln!(f, "cpu       {cpu}")?;
        }
        for choice in &self.choices {
            writeln!(f, "{choice}")?;
        }
        for device in &self.devices {
            writeln!(f, "{device}")?;
        }
        if let Some(count) = self.ring_entries {
            writeln!(f, "{:<24}{count}", "ring entries")?;
        }
        if let Some(count) = self.workers_max {
            writeln!(f, "{:<24}{count}", "workers at most")?;
        }
        writeln!(f, "{}", self.arena)
    }
}

/// The mechanism that performs a runtime's I/O: io_uring, or ordinary system calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Driver {
    /// io_uring, which needs Linux 6.1 or later.
    Ring,
    /// Ordinary system calls, for machines on which io_uring is blocked. Sockets use epoll, and files are read and
    /// written on a few extra threads. Programs behave the same as on io_uring, but run slower.
    Threads,
}

impl fmt::Display for Driver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ring => "io_uring",
            Self::Threads => "threads",
        })
    }
}

/// When the kernel posts completions to a ring. In both modes, [`needs_preempt`](crate::UringTasks::needs_preempt)
/// notices pending completions during a long computation. This enum is exhaustive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CompletionMode {
    /// The kernel posts all pending completions together, and only when the shard asks for them (`DEFER_TASKRUN`).
    /// Completions never interrupt other work.
    #[default]
    Deferred,
    /// The kernel posts completions whenever the shard's thread enters the kernel, for any reason (`COOP_TASKRUN`).
    /// While a task computes, this happens at the next timer interrupt at the latest.
    Cooperative,
}

/// A block device on which the runtime has opened files for direct I/O.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeviceInfo {
    /// Major and minor number of the device.
    pub number: (u32, u32),
    /// Whether reads and writes on the device are polled, or the reason why not.
    pub polling: Polling,
    /// The maximum number of bytes per polled operation. Longer reads and writes are split.
    pub part_bytes_max: u32,
}

impl fmt::Display for DeviceInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = format!("device {}:{}", self.number.0, self.number.1);
        let used = if self.polling == Polling::Polled { "yes" } else { "no" };
        write!(f, "{name:<24}{used:<5}{}", self.polling)
    }
}

/// Whether reads and writes of a file are polled, or the reason why not. With polled I/O, the shard checks
/// the device for completions instead of waiting for interrupts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Polling {
    /// Reads and writes are polled.
    Polled,
    /// The file was opened without direct I/O. Only direct reads and writes can be polled.
    Buffered,
    /// The builder disabled polling with [`PollChoice::Never`](crate::PollChoice::Never).
    SwitchedOff,
    /// The shard has no ring for polling: it runs on the threads driver, or the kernel refused to create the ring.
    NoRing,
    /// The device has no queue that supports polling.
    NoPollQueue,
    /// The file system has no block device, as with tmpfs or a network file system.
    NoDevice,
    /// The device or its file system rejected a polled operation. The runtime retried that operation without
    /// polling, and no longer polls the device.
    Refused,
}

impl fmt::Display for Polling {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Polled => "completions are polled from the device",
            Self::Buffered => "the file goes through the page cache",
            Self::SwitchedOff => "`polling` is off in the builder",
            Self::NoRing => "the shard has no ring for polling",
            Self::NoPollQueue => "the device has no poll queue",
            Self::NoDevice => "the file system is on no block device",
            Self::Refused => "the device or its file system refused to be polled",
        })
    }
}

/// Whether the runtime uses a kernel feature, and the reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Choice {
    feature: Feature,
    is_used: bool,
    reason: &'static str,
}

impl Choice {
    pub(crate) const fn used(feature: Feature, reason: &'static str) -> Self {
        Self { feature, is_used: true, reason }
    }

    pub(crate) const fn unused(feature: Feature, reason: &'static str) -> Self {
        Self { feature, is_used: false, reason }
    }

    /// The feature that this choice is about.
    pub fn feature(&self) -> Feature {
        self.feature
    }

    /// Whether the feature is used.
    pub fn is_used(&self) -> bool {
        self.is_used
    }

    /// The purpose of the feature if the runtime uses it. Otherwise the reason why not.
    pub fn reason(&self) -> &'static str {
        self.reason
    }
}

impl fmt::Display for Choice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let used = if self.is_used { "yes" } else { "no" };
        write!(f, "{:<24}{used:<5}{}", self.feature.name(), self.reason)
    }
}

/// A kernel feature that the runtime can use. Most of them are features of io_uring.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Feature {
    /// The kernel posts completions only when the shard asks for them (`DEFER_TASKRUN`, since Linux 6.1). See
    /// [`CompletionMode::Deferred`].
    DeferredTaskRun,
    /// The ring works without the extra array of submission indices, which saves a memory access per submission
    /// (`NO_SQARRAY`, since Linux 6.6).
    NoSubmissionArray,
    /// The ring's descriptor is registered, so the kernel need not look it up at each `io_uring_enter` (since Linux
    /// 5.18).
    RegisteredRing,
    /// The kernel does not account a sleeping shard's time as iowait (`ENTER_NO_IOWAIT`, since Linux 6.15).
    NoIoWait,
    /// The kernel picks a buffer for received data when the data arrives, from a shared queue of buffers (since Linux
    /// 5.19).
    BufferRing,
    /// Other threads wake a sleeping shard by sending a message to its ring (`REGISTER_SEND_MSG_RING`, since
    /// Linux 6.13).
    RingMessage,
    /// A second ring for the socket operations of [latency-sensitive](crate::Latency) task queues. Its completions ask
    /// a running task to yield.
    LatencyRing,
    /// A ring that polls devices for completions. It is created when the first file on a polled device is opened for
    /// direct I/O.
    PollRing,
    /// The ring truncates files, without an extra thread (`FTRUNCATE`, since Linux 6.9).
    Truncate,
    /// The number of kernel threads for blocking work is limited (`REGISTER_IOWQ_MAX_WORKERS`, since Linux 5.15). See
    /// [`RuntimeInfo::workers_max`].
    WorkerLimit,
    /// Files opened for direct I/O are registered with the ring, so the kernel need not look them up at each operation
    /// (since Linux 5.1). Up to 256 files are registered at a time.
    RegisteredFiles,
    /// The buffer arena is registered with the ring, so the kernel need not look up its memory at each operation. See
    /// [`RuntimeInfo::arena`].
    RegisteredBuffers,
    /// All rings of the shard share one registration of the buffer arena (`REGISTER_CLONE_BUFFERS`, since Linux 6.12).
    ClonedBuffers,
    /// The shard's thread is pinned to one processor. See [`Placement`](crate::Placement).
    PinnedThread,
    /// An idle shard spins for a short time before it sleeps. See
    /// [`spin_before_park`](crate::RuntimeBuilder::spin_before_park).
    SpinBeforePark,
    /// One submission receives many messages of a connection, up to a limit in bytes (`RECV_MULTISHOT`, with
    /// the limit since Linux 6.17). Otherwise, each message needs its own submission.
    MultishotReceive,
}

impl Feature {
    /// The feature's name in lower case, for example `ring message`.
    pub fn name(self) -> &'static str {
        match self {
            Self::DeferredTaskRun => "deferred task run",
            Self::NoSubmissionArray => "no submission array",
            Self::RegisteredRing => "registered ring",
            Self::NoIoWait => "no iowait",
            Self::BufferRing => "buffer ring",
            Self::RingMessage => "ring message",
            Self::LatencyRing => "latency ring",
            Self::PollRing => "poll ring",
            Self::Truncate => "truncate",
            Self::WorkerLimit => "worker limit",
            Self::PinnedThread => "pinned thread",
            Self::SpinBeforePark => "spin before park",
            Self::RegisteredFiles => "registered files",
            Self::RegisteredBuffers => "registered buffers",
            Self::ClonedBuffers => "cloned buffers",
            Self::MultishotReceive => "multishot receive",
        }
    }
}
