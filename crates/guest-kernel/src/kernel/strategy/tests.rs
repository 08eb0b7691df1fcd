use std::time::Duration;

use super::priorities::Priorities;
use super::stalls::Stalls;
use super::weights::Weights;
use crate::kernel::ThreadId;
use crate::wire::Odds;

#[test]
fn a_first_visit_is_due_often_and_a_hot_context_traps_rarely() {
    let mut weights = Weights::new(1);
    weights.set_odds(Some(Odds { rarity: 8, half_life: 1 }));
    let due = (0..8000).filter(|context| weights.visit(*context, 4096).is_due).count();
    assert!((900..1150).contains(&due), "{due} of 8,000 first visits");
    let visits: u64 = (0..1000).map(|_| u64::from(weights.visit(0, 4096).stride)).sum();
    assert!(visits > 1_000_000, "1,000 traps in {visits} visits");
}

#[test]
fn without_odds_no_visit_is_due() {
    let mut weights = Weights::new(1);
    assert!((0..1000).all(|context| !weights.visit(context % 10, 1).is_due));
}

#[test]
fn a_preempted_thread_runs_last_without_starving() {
    let ready @ [low, high, middle] = [0, 1, 2].map(ThreadId);
    let mut priorities = Priorities::default();
    for (thread, rank) in [(low, 1), (high, 9), (middle, 5)] {
        priorities.add(thread, rank);
    }
    assert_eq!(ready[priorities.pick(&ready)], high);
    priorities.drop_to_lowest(high);
    assert_eq!(ready[priorities.pick(&ready)], middle);
    assert!(priorities.is_outranked(high, &[low]));
    assert!((0..1000).any(|_| ready[priorities.pick(&ready)] == low));
}

#[test]
fn stalls_take_a_small_share_of_the_time() {
    let (thread, mut stalls) = (ThreadId(0), Stalls::new(true));
    stalls.set_enabled(true);
    let stalled: Duration =
        (0..10_000).filter_map(|now| stalls.take(thread, 15, Duration::from_millis(now))).sum();
    assert!((600..700).contains(&stalled.as_millis()), "{stalled:?} of 10 s");
}

#[test]
fn without_chaos_a_thread_stalls_only_after_the_network_woke_it() {
    let (thread, mut stalls) = (ThreadId(0), Stalls::new(false));
    stalls.set_enabled(true);
    assert_eq!(stalls.take(thread, 1, Duration::ZERO), None);
    stalls.note_network_wakeups(&[thread]);
    assert_eq!(stalls.take(thread, 1, Duration::ZERO), Some(Duration::from_micros(1)));
    stalls.note_wait(thread);
    assert_eq!(stalls.take(thread, 1, Duration::ZERO), None);
}
