//! Decides whether an idle shard spins before it sleeps.
//!
//! Waking a sleeping shard costs the waking thread a system call, and a thread switch: some microseconds together.
//! Spinning costs a processor. So a shard spins only while work tends to arrive soon.

use std::cell::Cell;

/// The spin policy. It learns from the length of each idle time.
#[derive(Debug)]
pub(crate) struct Spin {
    max_ns: u64,
    /// A moving average of idle times, each counted as at most [`IDLE_CAP_FACTOR`] times `max_ns`.
    idle_ns: Cell<u64>,
}

impl Spin {
    /// Spins for at most `max_ns`. Zero disables spinning.
    pub(crate) fn new(max_ns: u64) -> Self {
        Self { max_ns, idle_ns: Cell::new(0) }
    }

    /// How long to spin now, or `None` to sleep at once.
    pub(crate) fn duration_ns(&self) -> Option<u64> {
        (self.max_ns > 0 && self.idle_ns.get() <= self.max_ns).then_some(self.max_ns)
    }

    pub(crate) fn is_wanted(&self) -> bool {
        self.max_ns > 0
    }

    /// Records the length of an idle time that has ended.
    pub(crate) fn note(&self, idle_ns: u64) {
        let counted_ns = idle_ns.min(self.max_ns.saturating_mul(IDLE_CAP_FACTOR));
        // The latest one has a weight of a quarter: four short idle times are enough to spin again.
        self.idle_ns.set((self.idle_ns.get() / 4).saturating_mul(3).saturating_add(counted_ns / 4));
    }
}

const IDLE_CAP_FACTOR: u64 = 8;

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
