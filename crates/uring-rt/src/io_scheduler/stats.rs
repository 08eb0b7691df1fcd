//! Counters of scheduled devices.

use crate::base::slots::Key;
use crate::io_scheduler::device_queue::{ClassCounters, DeviceQueue};

/// The I/O of one shard on a device that the I/O scheduler [manages](crate::RuntimeBuilder::io_properties): counters
/// since the shard's start, and some current values.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct IoDeviceStats {
    /// The device's major and minor number.
    pub number: (u32, u32),
    /// Number of this shard's operations in flight on the device. Each part of a split read or write counts.
    pub in_flight: u64,
    /// The total device time of the operations in flight, in nanoseconds, as estimated from
    /// [`DeviceProperties`](crate::DeviceProperties). It includes all shards that share the device's latency goal.
    pub in_flight_ns: u64,
    /// One entry for each task queue that has used the device, in the order in which the queues were created.
    pub classes: Vec<IoClassStats>,
}

/// The I/O of one task queue of a shard on one device; part of [`IoDeviceStats`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct IoClassStats {
    /// The name of the queue.
    pub queue: String,
    /// Reads and writes that the queue's tasks requested.
    pub requests: u64,
    /// Reads, writes and parts of them that were submitted to the device. This is more than `requests` if some were
    /// split, and less if some were cancelled.
    pub parts: u64,
    /// Bytes of the submitted reads.
    pub bytes_read: u64,
    /// Bytes of the submitted writes.
    pub bytes_written: u64,
    /// Requests that were queued by the scheduler, and have been submitted completely.
    pub delayed: u64,
    /// The total waiting time of the requests in `delayed`, in nanoseconds. The waiting time of a request ends when its
    /// last part is submitted.
    pub delay_ns: u64,
    /// Requests that were cancelled before they were submitted completely.
    pub cancelled: u64,
    /// Requests that are waiting now.
    pub waiting: u64,
}

pub(super) fn of(
    number: (u32, u32),
    queue: &DeviceQueue<Key>,
    name_of: impl Fn(u32) -> String,
) -> IoDeviceStats {
    let classes = (0..).zip(queue.counters()).filter(|(_, counters)| counters.requests > 0);
    let class = |(index, counters): (u32, &ClassCounters)| {
        let ClassCounters {
            requests,
            parts,
            bytes_read,
            bytes_written,
            delayed,
            delay_ns,
            cancelled,
            waiting,
        } = *counters;
        IoClassStats {
            queue: name_of(index),
            requests,
            parts,
            bytes_read,
            bytes_written,
            delayed,
            delay_ns,
            cancelled,
            waiting,
        }
    };
    IoDeviceStats {
        number,
        in_flight: queue.in_flight(),
        in_flight_ns: queue.device_in_flight_ns(),
        classes: classes.map(class).collect(),
    }
}
