//! Statistics of a shard: mostly counters that only grow, so that any number of readers can take differences.

use std::rc::Rc;

use crate::base::latency_sampling::OperationLatency;
use crate::io_scheduler::IoDeviceStats;
use crate::shard::ShardCore;
use crate::shard::run_queues::QueueStats;
use crate::shard::task_list::TaskList;
use crate::sys::{DriverCounters, RingStats};

/// Statistics of one shard: counters since its start, which never decrease, and some current values.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShardStats {
    /// Iterations of the event loop.
    pub turns: u64,
    /// Number of times that the shard went to sleep.
    pub parks: u64,
    /// Number of times that work arrived while the idle shard was spinning, so that the shard did not sleep.
    pub parks_spared: u64,
    /// Polls of tasks. Polls of the `block_on` future are not counted.
    pub polls: u64,
    /// Tasks that were spawned.
    pub tasks_spawned: u64,
    /// Tasks that exist now.
    pub tasks: usize,
    /// Times a running task was asked to yield.
    pub preemptions: u64,
    /// Times the loop stalled for longer than [`StallDetection`](crate::StallDetection) allows, if that is enabled.
    pub stalls: u64,
    /// Timers that fired.
    pub timers_fired: u64,
    /// Timers that are currently armed.
    pub timers: usize,
    /// Times another thread woke the shard from sleep.
    pub bell_rings: u64,
    /// Wake-ups in `bell_rings` that were sent as a message to the shard's ring.
    pub ring_messages: u64,
    /// Operations that were started.
    pub operations: u64,
    /// Operations that bypassed the ring, because one ordinary system call was enough: reads of cached bytes, and sends
    /// to a writable socket. Always 0 on the threads driver, and with
    /// [`latency_sampling`](crate::RuntimeBuilder::latency_sampling).
    pub operations_at_once: u64,
    /// Operations in flight now. A few of them are the runtime's own.
    pub operations_in_flight: usize,
    /// Completions that rings reported. An operation may have several, or none if it needed no ring.
    pub completions: u64,
    /// Calls of `io_uring_enter`, or their equivalent in the threads driver.
    pub enters: u64,
    /// Calls in `enters` that were interrupted, or found the ring or the kernel busy.
    pub enters_retried: u64,
    /// Operations whose future was dropped before they completed.
    pub orphans: u64,
    /// Requests to cancel an operation.
    pub cancels: u64,
    /// Submissions that had to wait because the ring was full.
    pub submissions_delayed: u64,
    /// Completions that match no operation. If this is not zero, the runtime or the kernel has a defect.
    pub completions_unknown: u64,
    /// Times a ring was entered after its completion queue had overflowed. The kernel loses no completion,
    /// but an overflow costs time. If this counter grows, increase
    /// [`ring_entries`](crate::RuntimeBuilder::ring_entries).
    pub overflows: u64,
    /// Calls of `io_uring_enter` that polled a device for completions. `enters` includes them.
    pub poll_enters: u64,
    /// Completions that came from polling a device. `completions` includes them. A read or write that was split has one
    /// per part.
    pub poll_completions: u64,
    /// Reads and writes, or parts of them, that could not be polled and were done without polling.
    pub poll_refusals: u64,
    /// Receive buffers that contain bytes which the program has not read yet.
    pub receive_buffers_out: u64,
    /// Reads, writes and zero-copy sends whose buffer was in the registered buffer arena.
    pub registered_operations: u64,
    /// Buffers for file I/O that came from the heap, because the buffer arena was full.
    pub arena_misses: u64,
    /// Reads that used the bytes of another read in flight and did not access the file themselves; see
    /// [`read_shared`](crate::UringFile::read_shared).
    pub reads_shared: u64,
    /// Bytes of the buffer arena that are in use now.
    pub arena_bytes_taken: u64,
    /// The task queues, in the order of their creation.
    pub queues: Vec<QueueStats>,
    /// The rings: the main ring, then the latency ring and the ring for zero-copy sends if they exist, then the poll ring once it exists.
    pub rings: Vec<RingStats>,
    /// Latencies per kind of operation. Empty unless [`latency_sampling`](crate::RuntimeBuilder::latency_sampling) is
    /// on.
    pub latencies: Vec<OperationLatency>,
    /// The devices that the [I/O scheduler](crate::RuntimeBuilder::io_properties) manages, if a file on them was opened
    /// for direct I/O.
    pub io_devices: Vec<IoDeviceStats>,
}

impl ShardStats {
    pub(crate) fn of(core: &ShardCore) -> Self {
        let driver = core.driver.borrow();
        let DriverCounters {
            started,
            harmless_errors,
            stale,
            orphans,
            backlogged,
            cancels,
            buffers_picked,
            buffers_back,
            poll_refusals,
            overflows,
        } = driver.counters();
        let counters = &core.counters;
        let rings = driver.rings();
        let poll = rings.iter().find(|ring| ring.name == "poll");
        let latencies = driver.latencies();
        let latencies =
            latencies.map(|(kind, latency)| OperationLatency { kind, latency: latency.clone() }).collect();
        let (registered_operations, arena_misses, arena_bytes_taken) = core.dma.counters();
        let direct_calls = counters.direct_calls.get();
        Self {
            turns: counters.turns.get(),
            parks: counters.parks.get(),
            parks_spared: counters.parks_spared.get(),
            polls: counters.polls.get(),
            tasks_spawned: counters.spawned.get(),
            tasks: core.tasks_now(),
            preemptions: counters.preemptions.get(),
            stalls: core.heartbeat.get().map_or(0, |heartbeat| heartbeat.stalls()),
            timers_fired: counters.timers_fired.get(),
            timers: core.timers.borrow().len(),
            bell_rings: core.remote.rings(),
            ring_messages: core.remote.messages(),
            operations: started + direct_calls,
            operations_at_once: direct_calls,
            operations_in_flight: driver.in_flight(),
            completions: rings.iter().map(|ring| ring.completions).sum(),
            enters: rings.iter().map(|ring| ring.enters).sum(),
            enters_retried: harmless_errors,
            orphans,
            cancels,
            submissions_delayed: backlogged,
            completions_unknown: stale,
            overflows,
            poll_enters: poll.map_or(0, |ring| ring.enters),
            poll_completions: poll.map_or(0, |ring| ring.completions),
            poll_refusals,
            receive_buffers_out: buffers_picked - buffers_back,
            registered_operations,
            arena_misses,
            reads_shared: counters.reads_shared.get(),
            arena_bytes_taken,
            queues: core.queues.stats(),
            rings,
            latencies,
            io_devices: core.devices.io_stats(|queue| core.queues.name(queue)),
        }
    }
}

/// A handle with which the tasks of a shard read the statistics of that shard. Created by
/// [`Runtime::stats_reader`](crate::Runtime::stats_reader).
#[derive(Clone)]
pub struct StatsReader(pub(crate) Rc<ShardCore>);

impl StatsReader {
    /// Returns the shard's current statistics.
    pub fn read(&self) -> ShardStats {
        ShardStats::of(&self.0)
    }

    /// Lists the current tasks, with their wait reasons.
    pub fn tasks(&self) -> TaskList {
        TaskList::of(&self.0)
    }
}

impl std::fmt::Debug for StatsReader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("StatsReader").field(&self.read()).finish()
    }
}
