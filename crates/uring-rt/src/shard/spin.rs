//! Decides whether an idle shard spins before it sleeps.
//!
//! Waking a sleeping shard costs the waking thread a system call, and a thread switch: some microseconds together.
//! Spinning costs a processor. So a shard spins only while work tends to arrive soon.

use std::cell::Cell;

use super::{Counters, ShardCore};

/// The spin policy. It learns from the length of each idle time.
#[derive(Debug)]
pub(crate) struct Spin {
    max_ns: u64,
    /// A moving average of idle times, each counted as at most [`IDLE_CAP_FACTOR`] times `max_ns`.
    idle_ns: Cell<u64>,
    /// Number of syncs and synchronous writes in flight. A worker of the kernel ends them, and may need this processor.
    flushes: Cell<u32>,
}

impl Spin {
    /// Spins for at most `max_ns`. Zero disables spinning.
    pub(crate) fn new(max_ns: u64) -> Self {
        Self { max_ns, idle_ns: Cell::new(0), flushes: Cell::new(0) }
    }

    /// How long to spin now, or `None` to sleep at once.
    pub(crate) fn duration_ns(&self) -> Option<u64> {
        (self.max_ns > 0 && self.idle_ns.get() <= self.max_ns).then_some(self.max_ns)
    }

    pub(crate) fn is_wanted(&self) -> bool {
        self.max_ns > 0 && self.flushes.get() == 0
    }

    pub(crate) fn flush_started(&self) {
        self.flushes.set(self.flushes.get() + 1);
    }

    pub(crate) fn flush_ended(&self) {
        self.flushes.set(self.flushes.get() - 1);
    }

    /// Records the length of an idle time that has ended.
    pub(crate) fn note(&self, idle_ns: u64) {
        let counted_ns = idle_ns.min(self.max_ns.saturating_mul(IDLE_CAP_FACTOR));
        // The latest one has a weight of a quarter: four short idle times are enough to spin again.
        self.idle_ns.set((self.idle_ns.get() / 4).saturating_mul(3).saturating_add(counted_ns / 4));
    }
}

impl ShardCore {
    /// Spins for a while, if the policy allows it. Returns when the idle time began, or `None` if work arrived.
    pub(super) fn spin_until_work(&self) -> Option<u64> {
        let Some(duration_ns) = self.spin.duration_ns() else { return Some(self.now_ns()) };
        let due_ns = self.next_event().unwrap_or(u64::MAX);
        // The first round does not read the clock, which takes as long as the wait for work that arrives at once.
        let mut since_ns = None;
        loop {
            for spin_count in 0..SPINS_PER_CLOCK_READ {
                let has_work = || spin_count % SPINS_PER_RING_CHECK == 0 && self.driver.borrow().has_work();
                if self.remote.has_woken() || has_work() {
                    self.spin.note(since_ns.map_or(0, |since_ns| self.now_ns().saturating_sub(since_ns)));
                    Counters::count(&self.counters.parks_spared, 1);
                    return None;
                }
                std::hint::spin_loop();
            }
            let now_ns = self.now_ns();
            let since_ns = *since_ns.get_or_insert(now_ns);
            if now_ns >= due_ns {
                self.spin.note(now_ns.saturating_sub(since_ns));
                Counters::count(&self.counters.parks_spared, 1);
                return None;
            }
            if now_ns >= since_ns.saturating_add(duration_ns) {
                return Some(since_ns);
            }
        }
    }
}

const IDLE_CAP_FACTOR: u64 = 8;
/// Number of times that a spinning shard checks for woken tasks per read of the clock, and per check of its rings.
const SPINS_PER_CLOCK_READ: u32 = 32;
const SPINS_PER_RING_CHECK: u32 = 8;

#[cfg(test)]
mod tests {
    use super::Spin;

    #[test]
    fn spins_while_idle_times_are_short() {
        let spin = Spin::new(1000);
        assert_eq!(spin.duration_ns(), Some(1000), "it spins until it has seen a long idle time");
        (0..100).for_each(|_| spin.note(800));
        assert_eq!(spin.duration_ns(), Some(1000));
        // After one long idle time it still spins; after two in a row it does not.
        spin.note(1500);
        assert_eq!(spin.duration_ns(), Some(1000));
        (0..2).for_each(|_| spin.note(1_000_000_000));
        assert_eq!(spin.duration_ns(), None);
        let needed = (1..100).find(|_| {
            spin.note(100);
            spin.duration_ns().is_some()
        });
        assert!(needed.is_some_and(|needed| (2..10).contains(&needed)), "{needed:?}");
    }

    #[test]
    fn never_spins_unless_enabled() {
        let spin = Spin::new(0);
        spin.note(0);
        assert_eq!((spin.duration_ns(), spin.is_wanted()), (None, false));
        let spin = Spin::new(u64::MAX);
        (0..10).for_each(|_| spin.note(u64::MAX));
        assert!(spin.duration_ns().is_some(), "sums do not overflow");
    }
}
