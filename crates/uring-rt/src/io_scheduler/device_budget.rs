//! The budget of a device, shared by all shards of a process. It limits the rate of operations, and how many are in
//! flight.
//!
//! Both limits are in nanoseconds of device time. The rate uses a virtual clock as in the generic cell rate algorithm
//! (ITU-T I.371). Each shard reserves time ahead with one atomic operation, so a shard gets no more by asking more
//! often. The second limit protects a device that is slower than its configured properties.

use crate::base::atomics::{AtomicU64, Ordering};

/// The budget of one device. Neither number guards other memory, so relaxed ordering is enough.
#[derive(Debug)]
pub(crate) struct Budget {
    /// The device's time is reserved up to this point.
    reserved_until_ns: AtomicU64,
    /// The cost of all operations in flight.
    in_flight_ns: AtomicU64,
}

impl Budget {
    pub(crate) fn new() -> Self {
        Self { reserved_until_ns: AtomicU64::new(0), in_flight_ns: AtomicU64::new(0) }
    }

    /// Reserves time after all existing reservations, and not before now, so that unused time is not saved up. Returns
    /// the end of the reservation. Reservations never overlap.
    pub(crate) fn reserve(&self, now_ns: u64, cost_ns: u64) -> u64 {
        let end_after = |reserved_ns: u64| reserved_ns.max(now_ns).saturating_add(cost_ns);
        let (order, on_failure) = (Ordering::Relaxed, Ordering::Relaxed);
        let reserved =
            self.reserved_until_ns.try_update(order, on_failure, |reserved| Some(end_after(reserved)));
        end_after(reserved.expect("the closure of `fetch_update` must return `Some`"))
    }

    /// Returns the end part of a reservation, if it is still the last one and lies in the future. Otherwise the time is
    /// lost: returning past time would save it up.
    pub(crate) fn unreserve(&self, now_ns: u64, end_ns: u64, cost_ns: u64) {
        if end_ns.saturating_sub(cost_ns) >= now_ns {
            let (order, before_ns) = (Ordering::Relaxed, end_ns - cost_ns);
            let _ = self.reserved_until_ns.compare_exchange(end_ns, before_ns, order, order);
        }
    }

    /// Counts an operation as in flight if the sum stays within `limit_ns`, or if nothing else is in flight.
    pub(crate) fn enter(&self, cost_ns: u64, limit_ns: u64) -> bool {
        let with = |in_flight_ns: u64| {
            let sum_ns = in_flight_ns.saturating_add(cost_ns);
            (in_flight_ns == 0 || sum_ns <= limit_ns).then_some(sum_ns)
        };
        self.in_flight_ns.try_update(Ordering::Relaxed, Ordering::Relaxed, with).is_ok()
    }

    /// Like [`Self::enter`], without a limit.
    pub(crate) fn force_enter(&self, cost_ns: u64) {
        self.in_flight_ns.fetch_add(cost_ns, Ordering::Relaxed);
    }

    /// Removes ended operations from the count.
    pub(crate) fn leave(&self, cost_ns: u64) {
        self.in_flight_ns.fetch_sub(cost_ns, Ordering::Relaxed);
    }

    /// The cost of all operations in flight.
    pub(crate) fn in_flight_ns(&self) -> u64 {
        self.in_flight_ns.load(Ordering::Relaxed)
    }
}
