//! The I/O scheduler of a shard. It has a [`DeviceQueue`] for each device whose properties are known, and connects them
//! to the driver.
//!
//! A read or write that may start at once gets a [`Charge`], which the driver keeps in the operation's record until it
//! has ended. Otherwise the driver holds the operation and its buffer, and the queue holds the key of its record. The
//! event loop starts the parts when they are due.

pub(crate) mod device_budget;
pub(crate) mod device_properties;
pub(crate) mod device_queue;
pub(crate) mod fair_tree;
mod stats;

use std::cell::{Cell, RefCell};
use std::fmt;
use std::rc::Rc;

pub use device_properties::{DeviceProperties, IoProperties, PropertiesError};
pub(crate) use device_queue::{Cancelled, Class, Direction, Transfer, Urgency};
pub(crate) use fair_tree::{NodeShares, ROOT_GROUP};
pub use stats::{IoClassStats, IoDeviceStats};

use self::device_queue::{DeviceQueue, Part};
use crate::base::clock::monotonic;
use crate::base::slots::Key;

/// The scheduled devices of one shard.
#[derive(Debug, Default)]
pub(crate) struct IoScheduler {
    properties: IoProperties,
    known: RefCell<Vec<Rc<DeviceScheduler>>>,
    /// An operation has ended or was cancelled since the last check for parts to start.
    needs_poll: Rc<Cell<bool>>,
    /// When to check again, even if nothing ends.
    due_ns: Cell<Option<u64>>,
}

/// The waiting requests of one device.
pub(crate) struct DeviceScheduler {
    number: (u32, u32),
    queue: RefCell<DeviceQueue<Key>>,
    /// The number and cost of ended parts that the queue has not counted yet.
    ended: Cell<(u64, u64)>,
    needs_poll: Rc<Cell<bool>>,
}

/// A share of the device's budget. Dropping it returns the share.
pub(crate) struct Charge {
    schedule: Rc<DeviceScheduler>,
    cost_ns: u64,
}

/// The position of a request in the queue. The request may have left it since.
pub(crate) struct WaitingRequest {
    schedule: Rc<DeviceScheduler>,
    request: Key,
}

impl IoScheduler {
    pub(crate) fn new(properties: IoProperties) -> Self {
        Self { properties, ..Self::default() }
    }

    /// Returns the scheduler of a device, if its properties are known. Call it once per device.
    pub(crate) fn add(&self, number: (u32, u32)) -> Option<Rc<DeviceScheduler>> {
        let device = Rc::new(DeviceScheduler {
            number,
            queue: RefCell::new(DeviceQueue::new(self.properties.known(number)?.clone(), REQUESTS_MAX)),
            ended: Cell::default(),
            needs_poll: Rc::clone(&self.needs_poll),
        });
        self.known.borrow_mut().push(Rc::clone(&device));
        Some(device)
    }

    /// Calls `start` with each part that may start now. If nothing has changed, it costs a few loads.
    #[inline]
    pub(crate) fn start_due(&self, start: impl FnMut(Part<Key>, Charge)) {
        let is_due = || self.due_ns.get().is_some_and(|due_ns| due_ns <= now_ns());
        if self.needs_poll.take() || is_due() {
            self.start_all_due(start);
        }
    }

    #[inline(never)]
    fn start_all_due(&self, mut start: impl FnMut(Part<Key>, Charge)) {
        let mut next_ns = None;
        for schedule in &*self.known.borrow() {
            while let Some((part, charge)) = schedule.poll_part() {
                start(part, charge);
            }
            next_ns = next_ns.into_iter().chain(schedule.queue.borrow().next_event()).min();
        }
        self.due_ns.set(next_ns);
    }

    /// When [`Self::start_due`] has work even if no operation ends, on the monotonic clock.
    pub(crate) fn next_due(&self) -> Option<u64> {
        self.due_ns.get()
    }

    /// Cancels all waiting requests, and calls `end` with each.
    pub(crate) fn stop_waiting(&self, mut end: impl FnMut(Cancelled<Key>)) {
        for schedule in &*self.known.borrow() {
            while let Some(cancelled) = schedule.take_any() {
                end(cancelled);
            }
        }
    }

    pub(crate) fn stats(&self, name_of: impl Fn(u32) -> String) -> Vec<IoDeviceStats> {
        let known = self.known.borrow();
        let stats = |schedule: &Rc<DeviceScheduler>| {
            let mut queue = schedule.queue.borrow_mut();
            schedule.notify_ended(&mut queue);
            stats::of(schedule.number, &queue, &name_of)
        };
        known.iter().map(stats).collect()
    }
}

impl DeviceScheduler {
    /// Starts a read or write if it may go at once and unsplit.
    pub(crate) fn admit(self: &Rc<Self>, class: Class, transfer: Transfer) -> Option<Charge> {
        let mut queue = self.queue.borrow_mut();
        self.notify_ended(&mut queue);
        let cost_ns = queue.try_start(now_ns(), class, transfer)?;
        Some(Charge { schedule: Rc::clone(self), cost_ns })
    }

    /// Queues an operation that the driver holds.
    ///
    /// # Panics
    ///
    /// If the queue [is full](Self::is_full).
    pub(crate) fn wait(
        self: &Rc<Self>,
        class: Class,
        ancestry: Vec<NodeShares>,
        transfer: Transfer,
        part_bytes: u32,
        whole: Key,
    ) -> WaitingRequest {
        let mut queue = self.queue.borrow_mut();
        let request = queue.handle_request(now_ns(), class, ancestry, transfer, part_bytes, whole);
        self.needs_poll.set(true);
        WaitingRequest {
            schedule: Rc::clone(self),
            request: request.expect("the caller must check `is_full` first"),
        }
    }

    /// Whether the number of waiting requests has reached its limit.
    pub(crate) fn is_full(&self) -> bool {
        self.queue.borrow().waiting() >= REQUESTS_MAX
    }

    pub(crate) fn number(&self) -> (u32, u32) {
        self.number
    }

    /// See [`DeviceQueue::part_bytes`].
    pub(crate) fn part_bytes(&self, unit_bytes: u32) -> u32 {
        self.queue.borrow().part_bytes(unit_bytes)
    }

    fn poll_part(self: &Rc<Self>) -> Option<(Part<Key>, Charge)> {
        let mut queue = self.queue.borrow_mut();
        self.notify_ended(&mut queue);
        let part = queue.poll_part(now_ns())?;
        Some((part, Charge { schedule: Rc::clone(self), cost_ns: part.cost_ns }))
    }

    fn take_any(&self) -> Option<Cancelled<Key>> {
        self.queue.borrow_mut().take_any()
    }

    fn notify_ended(&self, queue: &mut DeviceQueue<Key>) {
        let (parts, cost_ns) = self.ended.take();
        if parts > 0 {
            queue.handle_ended(parts, cost_ns);
        }
    }
}

impl WaitingRequest {
    /// Removes the request, and returns its parts that were not started, if any.
    pub(crate) fn leave(self) -> Option<Cancelled<Key>> {
        let cancelled = self.schedule.queue.borrow_mut().handle_cancel(now_ns(), self.request);
        // If this was the first request, a shorter one or one of another class may start now.
        self.schedule.needs_poll.set(true);
        cancelled
    }
}

impl Drop for Charge {
    /// Only takes a note, because the driver may be borrowed.
    fn drop(&mut self) {
        let (parts, cost_ns) = self.schedule.ended.get();
        self.schedule.ended.set((parts + 1, cost_ns + self.cost_ns));
        self.schedule.needs_poll.set(true);
    }
}

impl fmt::Debug for DeviceScheduler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Schedule").field("number", &self.number).finish_non_exhaustive()
    }
}

/// The time on the clock that all shards share.
fn now_ns() -> u64 {
    u64::try_from(monotonic().as_nanos()).unwrap_or(u64::MAX)
}

/// The maximum number of requests that wait for one device on one shard.
pub(crate) const REQUESTS_MAX: usize = 1 << 16;
