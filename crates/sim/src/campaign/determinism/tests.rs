//! Each planted cause of different runs must be found, and a deterministic program must pass.

use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use samestep_provider_traits::{RandomProvider, TaskProvider, TimeProvider};

use super::{Divergence, EVENTS_KEPT_MAX, RunRecording, compare, compare_with_process};
use crate::kernel::time::SimTime;
use crate::kernel::trace::{Keep, TraceEvent};
use crate::run::RunPlan;
use crate::run::RunReport;
use crate::run::fresh_thread;
use crate::run::run_one;
use crate::world::{SimWorld, WorldConfig};
use crate::{SimJoinHandle, SimRandomProvider, SimTaskProvider, SimTimeProvider, Traced};

fn plan(seed: u64) -> RunPlan {
    RunPlan::new(WorldConfig::new(seed).keep_tape())
}

type Main = SimJoinHandle<Result<(), String>>;

/// Runs `plan` twice. Returns the report of the first run if the second is the same.
fn check_determinism(
    plan: &RunPlan,
    setup: &(impl Fn(&SimWorld) -> Main + Sync),
) -> Result<RunReport, Box<Divergence>> {
    let run = |keep| {
        let plan = RunPlan { config: plan.config.clone().keep(keep), ..plan.clone() };
        fresh_thread::in_campaign(plan.config.seed, || run_one(&plan, setup, &mut |_| {}))
    };
    let first = run(Keep::Hash);
    compare(&RunRecording::of(&first, Vec::new()), &|keep| RunRecording::of(&run(keep), Vec::new()))
        .map(|()| first)
}

/// Sleeps for a number of microseconds derived from each of `numbers`, one after the other.
fn sleeps(world: &SimWorld, numbers: impl FnOnce() -> Vec<u64> + 'static) -> Main {
    let time = SimTimeProvider::new(world);
    world.spawn(None, "main", async move {
        for number in numbers() {
            time.sleep(Duration::from_micros(1 + number % 1000)).await;
        }
        Ok(())
    })
}

/// Out of ten seeds. If calls are intercepted, there is no difference to find: the seed decides random bytes, and the
/// world decides clocks.
const FOUND_UNLESS_INTERCEPTED: usize =
    if cfg!(all(feature = "intercept", target_os = "linux")) { 0 } else { 10 };

/// Number of seeds, out of ten, in which `numbers` makes the runs differ.
fn found(numbers: fn() -> Vec<u64>) -> usize {
    (0..10)
        .filter(|seed| check_determinism(&plan(*seed), &|world: &SimWorld| sleeps(world, numbers)).is_err())
        .count()
}

#[test]
fn a_deterministic_program_has_no_divergence() {
    let setup = |world: &SimWorld| {
        let (time, tasks, random) =
            (SimTimeProvider::new(world), SimTaskProvider::new(world), SimRandomProvider::of_world(world));
        world.spawn(None, "main", async move {
            for name in ["a", "b", "c"] {
                let random = random.fork(name);
                drop(tasks.spawn(name, async move {
                    for _ in 0..20 {
                        time.sleep(Duration::from_micros(random.random_range(1..5))).await;
                    }
                }));
            }
            time.sleep(Duration::from_millis(1)).await;
            Ok(())
        })
    };
    for seed in 0..20 {
        let report = check_determinism(&plan(seed), &setup).unwrap();
        assert!(report.failures.is_empty() && report.events > 100, "{report:?}");
    }
}

#[test]
#[expect(clippy::disallowed_types, reason = "the test must detect its order")]
fn the_order_of_a_hash_map_is_found() {
    let keys = || {
        let map: std::collections::HashMap<u64, u64> = (0..20).map(|key| (key, key)).collect();
        map.into_values().collect()
    };
    assert_eq!(found(keys), FOUND_UNLESS_INTERCEPTED);
}

#[test]
fn the_order_of_addresses_is_found() {
    let addresses = || {
        let values: Vec<Rc<u64>> = (0..16).map(Rc::new).collect();
        let mut by_address: Vec<_> = values.iter().collect();
        by_address.sort_by_key(|value| Rc::as_ptr(value).addr());
        by_address.into_iter().map(|value| **value).collect()
    };
    assert_eq!(found(addresses), 10);
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the test must detect the clock")]
fn a_read_of_the_real_clock_is_detected() {
    let nanos = || {
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
        let nanos = u64::from(now.unwrap().subsec_nanos());
        // The last digits alone can be equal, because clocks advance in steps.
        vec![nanos, nanos / 1_000, nanos / 1_000_000]
    };
    assert_eq!(found(nanos), FOUND_UNLESS_INTERCEPTED);
}

#[test]
fn a_static_of_an_earlier_run_is_found() {
    static RUNS: AtomicU64 = AtomicU64::new(0);
    assert_eq!(found(|| vec![RUNS.fetch_add(1, Ordering::Relaxed)]), 10);
}

#[test]
fn the_first_divergent_event_is_reported_from_both_runs() {
    static RUNS: AtomicU64 = AtomicU64::new(0);
    let setup =
        |world: &SimWorld| sleeps(world, || vec![1, 2, 3, 4, 10 + RUNS.fetch_add(1, Ordering::Relaxed), 6]);
    let divergence = check_determinism(&plan(1), &setup).unwrap_err();
    let (first, second) = (divergence.first.clone().unwrap(), divergence.second.clone().unwrap());
    assert_eq!((&first.what, &second.what), (&Traced::TimerFired, &Traced::TimerFired));
    assert_eq!(first.number, second.number);
    let apart = second.time.as_nanos() - first.time.as_nanos();
    assert_eq!(apart, 1000, "the runs that were compared came one after the other");
    assert_eq!(divergence.common.len(), 8);
    let text = divergence.to_string();
    assert!(text.contains("two runs of seed 1 differ") && text.contains("  second  event "), "{text}");
}

/// The run has so many sleeps that its events are not kept. One sleep, number `DIFFERS`, differs each time.
#[test]
fn the_first_event_that_differs_in_a_long_run_is_found_between_two_hashes() {
    static RUNS: AtomicU64 = AtomicU64::new(0);
    const SLEEPS: u64 = 40_000;
    const DIFFERS: u64 = 31_234;
    /// Number of runs before those whose events are compared.
    const RUNS_BEFORE: u64 = 4;
    let setup = |world: &SimWorld| {
        sleeps(world, || {
            let mut numbers: Vec<u64> = (0..SLEEPS).map(|number| number % 500).collect();
            numbers[usize::try_from(DIFFERS).unwrap()] = 500 + RUNS.fetch_add(1, Ordering::Relaxed);
            numbers
        })
    };
    let divergence = check_determinism(&plan(1), &setup).unwrap_err();
    // Two runs show the difference, two locate it, and two record the events there. None keeps all events.
    assert_eq!(RUNS.load(Ordering::Relaxed), 6);
    let (first, second) = (divergence.first.clone().unwrap(), divergence.second.clone().unwrap());
    assert!(first.number > EVENTS_KEPT_MAX && first.number == second.number, "{first:?}");
    assert_eq!(second.time.as_nanos() - first.time.as_nanos(), 1000);
    // Each sleep takes its number plus one microsecond. The sum up to the difference is the time when it occurs.
    let until: u64 = (0..DIFFERS).map(|number| number % 500 + 1).sum();
    assert_eq!(first.time.as_nanos() / 1000, until + 501 + RUNS_BEFORE);
    assert_eq!((&first.what, divergence.common.len()), (&Traced::TimerFired, 8));
}

/// One run continues at the event at which the other ends.
#[test]
fn a_long_run_that_ends_early_differs_where_it_ends() {
    static RUNS: AtomicU64 = AtomicU64::new(0);
    let setup = |world: &SimWorld| {
        sleeps(world, || {
            let sleeps = 40_000 + (RUNS.fetch_add(1, Ordering::Relaxed) % 2) * 10_000;
            vec![1; usize::try_from(sleeps).unwrap()]
        })
    };
    let divergence = check_determinism(&plan(1), &setup).unwrap_err();
    let (first, second) = (divergence.first.clone().unwrap(), divergence.second.clone().unwrap());
    assert_eq!((first.what, second.what), (Traced::TaskEnded { panicked: false }, Traced::TimerFired));
    assert!(divergence.note.contains("passed at 0.080000000s"), "{}", divergence.note);
}

/// The difference is at another event in each run, so only its existence can be reported.
#[test]
fn a_divergence_at_a_varying_event_is_still_reported() {
    static RUNS: AtomicU64 = AtomicU64::new(0);
    let setup = |world: &SimWorld| {
        sleeps(world, || {
            let run = RUNS.fetch_add(1, Ordering::Relaxed);
            let mut numbers = vec![1; 40_000];
            numbers[usize::try_from(run * 3_000 % 39_000).unwrap()] = 7;
            numbers
        })
    };
    let divergence = check_determinism(&plan(1), &setup).unwrap_err();
    assert_eq!((divergence.first.clone(), divergence.second.clone()), (None, None));
    assert!(divergence.to_string().contains("they diverge at another event each time"), "{divergence}");
}

#[test]
fn tables_that_differ_are_a_difference_though_no_event_is() {
    let setup = |world: &SimWorld| sleeps(world, || vec![1, 2, 3]);
    let report = check_determinism(&plan(1), &setup).unwrap();
    let shown = |leader: u32| vec!["state term: 7".to_owned(), format!("state leader: {leader}")];
    let compared = compare(&RunRecording::of(&report, shown(1)), &|_| RunRecording::of(&report, shown(2)));
    let text = compared.unwrap_err().to_string();
    for expected in
        ["no event differs, but the results of checks", "first   state leader: 1", "second  state leader: 2"]
    {
        assert!(text.contains(expected), "{text}");
    }
}

/// A run that is explained keeps its events, and the run that it is compared with does not.
#[test]
fn events_that_only_one_run_kept_are_no_difference() {
    let setup = |world: &SimWorld| sleeps(world, || vec![1, 2, 3]);
    let second = RunRecording::of(&check_determinism(&plan(1), &setup).unwrap(), Vec::new());
    let event =
        TraceEvent { number: 0, time: SimTime::ZERO, node: None, task: None, what: Traced::TimerFired };
    let first = RunRecording { hash: !second.hash, trace: vec![event], ..second.clone() };
    let divergence = first.divergence_from(&second, "elsewhere");
    assert_eq!((divergence.first, divergence.second), (None, None));
}

#[test]
fn a_child_process_run_is_compared_and_a_missing_one_is_an_error() {
    let setup = |world: &SimWorld| sleeps(world, || vec![1, 2, 3]);
    let report = check_determinism(&plan(1), &setup).unwrap();
    let (same, other) = (
        RunRecording::of(&report, Vec::new()),
        RunRecording { polls: 99, ..RunRecording::of(&report, Vec::new()) },
    );
    let run = |_| RunRecording::of(&report, Vec::new());
    assert_eq!(compare_with_process::<()>(&same, &run, &|_| Ok(same.clone())), Ok(None));
    let found = compare_with_process::<()>(&same, &run, &|_| Ok(other.clone())).unwrap().unwrap();
    assert!(found.note.contains("in a process of its own"), "{}", found.note);
    assert_eq!(compare_with_process(&same, &run, &|_| Err("gone")), Err("gone"));
}
