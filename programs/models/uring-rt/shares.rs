//! Shards that share the budget of a device.

use loom::sync::Arc;
use loom::thread;

use crate::device_budget::Budget;
use crate::explore;

/// Reservations of two threads do not overlap or begin in the past. Returned time is reserved only once.
#[test]
fn reservations_of_threads_do_not_overlap() {
    explore(|| {
        let budget = Arc::new(Budget::new());
        let other = {
            let budget = Arc::clone(&budget);
            thread::spawn(move || {
                let kept = budget.reserve(100, 7);
                let back = budget.reserve(100, 5);
                budget.unreserve(100, back, 5);
                kept
            })
        };
        let mine = [3, 4].map(|cost| (budget.reserve(100, cost), cost));
        let theirs = (other.join().unwrap(), 7);
        let mut all = [mine[0], mine[1], theirs];
        all.sort_unstable();
        let mut free_from = 100;
        for (end, cost) in all {
            assert!(end - cost >= free_from, "{all:?}");
            free_from = end;
        }
    });
}

/// In any interleaving, the cost in flight stays within the limit, and is zero after both threads have ended.
#[test]
fn cost_in_flight_stays_within_the_limit() {
    explore(|| {
        let budget = Arc::new(Budget::new());
        let work = |budget: &Budget| {
            if budget.enter(6, 10) {
                // Only one of the two fits.
                assert!(budget.in_flight_ns() <= 10);
                budget.leave(6);
            }
        };
        let other = {
            let budget = Arc::clone(&budget);
            thread::spawn(move || work(&budget))
        };
        work(&budget);
        other.join().unwrap();
        assert_eq!(budget.in_flight_ns(), 0);
        assert!(budget.enter(50, 10), "a cost above the limit may enter alone");
        budget.force_enter(1);
        budget.leave(50);
        assert!(!budget.enter(10, 10) && budget.enter(9, 10));
    });
}
