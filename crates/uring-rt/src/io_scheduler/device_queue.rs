//! The scheduler of one device on one shard. It decides which request goes to the device next, and when.
//!
//! As in Seastar's `io_queue`, each request has a cost in device time: a fixed part and a part per byte. The
//! [`Budget`], which all shards share, limits the rate and how much is in flight. Requests beyond it wait in their
//! class, in order, and the classes take turns by their shares.
//!
//! Call [`DeviceQueue::try_start`] for a new request. If it returns `None`, call [`DeviceQueue::handle_request`]. Then
//! call [`DeviceQueue::poll_part`] until it returns `None`. Call it again after [`DeviceQueue::handle_ended`] and
//! [`DeviceQueue::handle_cancel`], and at [`DeviceQueue::next_event`].

use std::ops::Range;
use std::sync::Arc;

use crate::base::slots::{Key, Slots};
use crate::io_scheduler::device_properties::{DeviceEntry, DeviceProperties};
use crate::io_scheduler::fair_tree::{FairTree, NodeShares};

/// The requests that wait for one device. `W` is the caller's name for a request.
#[derive(Debug)]
pub(crate) struct DeviceQueue<W> {
    device: Arc<DeviceEntry>,
    costs: Costs,
    /// How much device time may be in flight: for bulk requests, and for urgent ones.
    goal_ns: u64,
    urgent_ns: u64,
    requests_max: usize,
    requests: Slots<Request<W>>,
    tree: FairTree<Key>,
    /// For each class, how many cancelled requests are still in the tree.
    stale: Vec<usize>,
    /// Device time that this shard has reserved and not used yet.
    reservation: Option<Reservation>,
    /// The number and cost of this shard's parts in flight.
    in_flight: (u64, u64),
    due_ns: Option<u64>,
    counters: Vec<ClassCounters>,
}

/// The class of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Class {
    /// The number of the queue of tasks.
    pub(crate) queue: u32,
    pub(crate) urgency: Urgency,
}

/// Whether a class is latency-sensitive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Urgency {
    /// May have twice the latency goal in flight.
    Urgent,
    Bulk,
}

/// The direction and length of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Transfer {
    pub(crate) direction: Direction,
    pub(crate) bytes: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    Read,
    Write,
}

/// A part to submit to the device now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Part<W> {
    pub(crate) whole: W,
    pub(crate) number: usize,
    pub(crate) cost_ns: u64,
}

/// The rest of a cancelled request: its parts that were not submitted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Cancelled<W> {
    pub(crate) whole: W,
    pub(crate) parts: Range<usize>,
}

/// The number of waiting requests has reached its limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Full;

/// The counters of a class. All but `waiting` never decrease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ClassCounters {
    pub(crate) requests: u64,
    pub(crate) parts: u64,
    pub(crate) bytes_read: u64,
    pub(crate) bytes_written: u64,
    pub(crate) delayed: u64,
    pub(crate) delay_ns: u64,
    pub(crate) cancelled: u64,
    pub(crate) waiting: u64,
}

#[derive(Debug)]
struct Request<W> {
    class: Class,
    transfer: Transfer,
    part_bytes: u32,
    /// The next part to submit.
    next: u32,
    whole: W,
    arrived_ns: u64,
}

#[derive(Clone, Copy, Debug)]
struct Reservation {
    end_ns: u64,
    cost_ns: u64,
}

impl<W: Copy> DeviceQueue<W> {
    /// Creates the queue of a device. At most `requests_max` requests can wait.
    pub(crate) fn new(device: Arc<DeviceEntry>, requests_max: usize) -> Self {
        let properties = &device.properties;
        let costs = Costs::of(properties);
        let goal_ns = u64::try_from(properties.latency_goal.as_nanos()).unwrap_or(u64::MAX).min(GOAL_NS_MAX);
        // An urgent request must fit beside one bulk part, even if that part is longer than the goal.
        let part = |direction| costs.of_transfer(direction, properties.part_bytes_max);
        let part_ns = part(Direction::Read).max(part(Direction::Write)).min(GOAL_NS_MAX);
        Self {
            costs,
            goal_ns,
            urgent_ns: goal_ns + goal_ns.max(part_ns),
            device,
            requests_max,
            requests: Slots::new(),
            tree: FairTree::new(),
            stale: Vec::new(),
            reservation: None,
            in_flight: (0, 0),
            due_ns: None,
            counters: Vec::new(),
        }
    }

    /// Starts a request unsplit and returns its cost. Returns `None` if it has to wait, or if others already wait.
    #[must_use]
    pub(crate) fn try_start(&mut self, now_ns: u64, class: Class, transfer: Transfer) -> Option<u64> {
        if self.requests.len() > 0 {
            return None;
        }
        let cost_ns = self.costs.of_transfer(transfer.direction, transfer.bytes);
        if !self.rate_allows(now_ns, class.urgency, cost_ns) || !self.enter(class.urgency, cost_ns) {
            return None;
        }
        let counters = self.counters_of(class.queue);
        counters.requests += 1;
        counters.count_part(transfer.direction, transfer.bytes);
        Some(cost_ns)
    }

    /// Adds a request that has to wait, to be submitted in parts of at most `part_bytes`. `ancestry` has its class and
    /// the groups above it.
    ///
    /// # Errors
    ///
    /// [`Full`] if the number of waiting requests has reached its limit.
    pub(crate) fn handle_request(
        &mut self,
        now_ns: u64,
        class: Class,
        ancestry: impl IntoIterator<Item = NodeShares>,
        transfer: Transfer,
        part_bytes: u32,
        whole: W,
    ) -> Result<Key, Full> {
        assert!(
            transfer.bytes > 0 && part_bytes > 0,
            "a request of {} bytes with parts of {part_bytes} bytes: both lengths must be at least 1",
            transfer.bytes
        );
        if self.requests.len() >= self.requests_max {
            return Err(Full);
        }
        let counters = self.counters_of(class.queue);
        counters.requests += 1;
        counters.waiting += 1;
        let request = Request { class, transfer, part_bytes, next: 0, whole, arrived_ns: now_ns };
        let key = self.requests.insert(request);
        self.tree.push(ancestry, key);
        Ok(key)
    }

    /// Cancels a request. Returns `None` if all of it was already submitted.
    pub(crate) fn handle_cancel(&mut self, now_ns: u64, request: Key) -> Option<Cancelled<W>> {
        let cancelled = self.requests.remove(request)?;
        let class = cancelled.class.queue;
        let counters = self.counters_of(class);
        counters.waiting -= 1;
        counters.cancelled += 1;
        let parts = cancelled.next as usize..cancelled.parts() as usize;
        let stale = &mut self.stale[class as usize];
        *stale += 1;
        if *stale * 2 > self.tree.waiting(class) {
            *stale = 0;
            let requests = &self.requests;
            self.tree.retain(class, |key| requests.get(*key).is_some());
        }
        self.unreserve_if_idle(now_ns);
        Some(Cancelled { whole: cancelled.whole, parts })
    }

    /// Counts parts that have ended, with their total cost.
    pub(crate) fn handle_ended(&mut self, parts: u64, cost_ns: u64) {
        self.in_flight.0 -= parts;
        self.in_flight.1 -= cost_ns;
        self.device.budget.leave(cost_ns);
    }

    /// Cancels any one of the waiting requests.
    pub(crate) fn take_any(&mut self) -> Option<Cancelled<W>> {
        let (key, _) = self.requests.iter().next()?;
        self.handle_cancel(u64::MAX, key)
    }

    /// Returns the next part that may start now. The caller must submit it and later report its end with
    /// [`Self::handle_ended`].
    #[must_use]
    pub(crate) fn poll_part(&mut self, now_ns: u64) -> Option<Part<W>> {
        self.due_ns = None;
        let (class, key) = self.front()?;
        let request = self.requests.get(key).expect("`front` must return only live keys");
        let (urgency, next) = (request.class.urgency, request.next);
        let Transfer { direction, .. } = request.transfer;
        let bytes = request.bytes_of(next);
        let cost_ns = self.costs.of_transfer(direction, bytes);
        if !self.rate_allows(now_ns, urgency, cost_ns) || !self.enter(urgency, cost_ns) {
            return None;
        }
        self.tree.charge(class, cost_ns);
        let request = self.requests.get_mut(key).expect("`front` must return only live keys");
        request.next += 1;
        let (whole, waited_ns) = (request.whole, now_ns.saturating_sub(request.arrived_ns));
        let is_last = request.next == request.parts();
        let counters = self.counters_of(class);
        counters.count_part(direction, bytes);
        if is_last {
            counters.waiting -= 1;
            counters.delayed += u64::from(waited_ns > 0);
            counters.delay_ns += waited_ns;
            self.requests.remove(key);
            self.tree.pop(class);
            self.unreserve_if_idle(now_ns);
        }
        Some(Part { whole, number: next as usize, cost_ns })
    }

    /// When [`Self::poll_part`] may return a part even if nothing ends. Set by its last call.
    pub(crate) fn next_event(&self) -> Option<u64> {
        self.due_ns
    }

    /// The length of parts for a file with this alignment.
    pub(crate) fn part_bytes(&self, unit_bytes: u32) -> u32 {
        let part_bytes_max = self.device.properties.part_bytes_max;
        (part_bytes_max / unit_bytes.max(1)).max(1).saturating_mul(unit_bytes.max(1))
    }

    pub(crate) fn waiting(&self) -> usize {
        self.requests.len()
    }

    /// The counters of each class, indexed by the number of its queue.
    pub(crate) fn counters(&self) -> &[ClassCounters] {
        &self.counters
    }

    /// The number of this shard's parts in flight.
    pub(crate) fn in_flight(&self) -> u64 {
        self.in_flight.0
    }

    /// The device time that all shards have in flight.
    pub(crate) fn device_in_flight_ns(&self) -> u64 {
        self.device.budget.in_flight_ns()
    }

    /// The class whose turn it is and its first request. Removes cancelled requests on the way.
    fn front(&mut self) -> Option<(u32, Key)> {
        loop {
            let (class, key) = self.tree.front()?;
            let key = *key;
            if self.requests.get(key).is_some() {
                return Some((class, key));
            }
            self.stale[class as usize] -= 1;
            self.tree.pop(class);
        }
    }

    /// Whether the rate allows this cost now. If not, sets `due_ns` to the time when it will.
    fn rate_allows(&mut self, now_ns: u64, urgency: Urgency, cost_ns: u64) -> bool {
        // A reservation that ended in the past is dropped, so that idle time is not saved up.
        let reservation = self.reservation.filter(|reservation| reservation.end_ns >= now_ns);
        let have_ns = reservation.map_or(0, |reservation| reservation.cost_ns);
        let reservation = match reservation {
            Some(reservation) if have_ns >= cost_ns => reservation,
            _ => {
                let end_ns = self.device.budget.reserve(now_ns, cost_ns - have_ns);
                Reservation { end_ns, cost_ns }
            }
        };
        // A request that is longer than the limit may start when nothing is reserved before it.
        let ahead_ns = self.limit_ns(urgency).max(cost_ns);
        let ready_ns = reservation.end_ns.saturating_sub(ahead_ns);
        self.reservation = Some(reservation);
        if ready_ns > now_ns {
            self.due_ns = Some(ready_ns);
            return false;
        }
        true
    }

    /// Tries to start a part of this cost. On success it counts as in flight, and its time is taken from the
    /// reservation.
    fn enter(&mut self, urgency: Urgency, cost_ns: u64) -> bool {
        let limit_ns = self.limit_ns(urgency);
        let budget = &self.device.budget;
        if !budget.enter(cost_ns, limit_ns) {
            if self.in_flight.0 > 0 {
                // When that part ends, the shard tries again.
                return false;
            }
            // This shard is not notified when parts of other shards end. So it may always have one part in flight.
            budget.force_enter(cost_ns);
        }
        self.in_flight.0 += 1;
        self.in_flight.1 += cost_ns;
        let reservation =
            self.reservation.take().expect("`is_time` must book the time before `enter` uses it");
        let left_ns = reservation.cost_ns - cost_ns;
        self.reservation = (left_ns > 0).then_some(Reservation { cost_ns: left_ns, ..reservation });
        true
    }

    fn limit_ns(&self, urgency: Urgency) -> u64 {
        match urgency {
            Urgency::Urgent => self.urgent_ns,
            Urgency::Bulk => self.goal_ns,
        }
    }

    /// Returns the reserved time if no request waits any more.
    fn unreserve_if_idle(&mut self, now_ns: u64) {
        if self.requests.len() == 0
            && let Some(Reservation { end_ns, cost_ns }) = self.reservation.take()
        {
            self.device.budget.unreserve(now_ns, end_ns, cost_ns);
        }
    }

    fn counters_of(&mut self, class: u32) -> &mut ClassCounters {
        let len = class as usize + 1;
        if self.counters.len() < len {
            self.counters.resize(len, ClassCounters::default());
            self.stale.resize(len, 0);
        }
        &mut self.counters[class as usize]
    }
}

impl<W> Drop for DeviceQueue<W> {
    /// Removes this shard's parts from the shared budget.
    fn drop(&mut self) {
        self.device.budget.leave(self.in_flight.1);
    }
}

impl<W> Request<W> {
    fn parts(&self) -> u32 {
        self.transfer.bytes.div_ceil(self.part_bytes)
    }

    fn bytes_of(&self, part: u32) -> u32 {
        self.part_bytes.min(self.transfer.bytes - part * self.part_bytes)
    }
}

impl ClassCounters {
    fn count_part(&mut self, direction: Direction, bytes: u32) {
        self.parts += 1;
        match direction {
            Direction::Read => self.bytes_read += u64::from(bytes),
            Direction::Write => self.bytes_written += u64::from(bytes),
        }
    }
}

/// The cost of reads and writes, indexed by [`Direction`]: nanoseconds per operation, and 2^-20 ns per byte.
#[derive(Clone, Copy, Debug)]
struct Costs {
    each_ns: [u64; 2],
    byte_scaled: [u64; 2],
}

impl Costs {
    fn of(properties: &DeviceProperties) -> Self {
        let &DeviceProperties { read_bytes_per_s, write_bytes_per_s, reads_per_s, writes_per_s, .. } =
            properties;
        Self {
            each_ns: [reads_per_s, writes_per_s].map(|per_s| SECOND_NS / per_s.max(1)),
            byte_scaled: [read_bytes_per_s, write_bytes_per_s]
                .map(|per_s| (SECOND_NS << BYTE_SHIFT) / per_s.max(1)),
        }
    }

    fn of_transfer(&self, direction: Direction, bytes: u32) -> u64 {
        let index = direction as usize;
        let bytes_ns = u64::from(bytes).saturating_mul(self.byte_scaled[index]) >> BYTE_SHIFT;
        (self.each_ns[index] + bytes_ns).max(1)
    }
}

const SECOND_NS: u64 = 1_000_000_000;
const BYTE_SHIFT: u32 = 20;
/// One hour. It keeps sums of limits from overflowing.
const GOAL_NS_MAX: u64 = 3600 * SECOND_NS;

#[cfg(test)]
mod tests;
