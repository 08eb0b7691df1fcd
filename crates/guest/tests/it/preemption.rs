//! Preemption at locks and atomics, and threads that spin.

use std::collections::BTreeSet;
use std::hint::spin_loop;
use std::sync::Mutex;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread;
use std::time::{Duration, Instant};

use samestep_guest::{Program, RunError};
use samestep_test_support::require;

use crate::node::{lines, run, support};

static COUNT: AtomicU64 = AtomicU64::new(0);
static FLAG: AtomicBool = AtomicBool::new(false);

fn in_two_threads(work: fn()) {
    thread::scope(|scope| _ = [scope.spawn(work), scope.spawn(work)]);
}

/// The different outputs of 64 seeds. Each seed must reproduce its own.
fn outcomes(main: fn()) -> Vec<String> {
    let outcome = |seed| {
        let lines = lines(seed, main);
        assert!(seed >= 8 || self::lines(seed, main) == lines, "seed {seed} does not reproduce");
        lines.concat()
    };
    (0..64).map(outcome).collect::<BTreeSet<_>>().into_iter().collect()
}

#[test]
fn a_thread_is_preempted_between_a_load_and_a_store() {
    require!(support());
    let main = || {
        in_two_threads(|| COUNT.store(COUNT.load(SeqCst) + 1, SeqCst));
        println!("{}", COUNT.load(SeqCst));
    };
    assert_eq!(outcomes(main), ["1", "2"]);
}

#[test]
fn a_thread_is_preempted_between_two_uses_of_a_free_lock() {
    static TOTAL: Mutex<u32> = Mutex::new(0);
    require!(support());
    let main = || {
        in_two_threads(|| {
            let total = *TOTAL.lock().unwrap();
            *TOTAL.lock().unwrap() = total + 1;
        });
        println!("{}", TOTAL.lock().unwrap());
    };
    assert_eq!(outcomes(main), ["1", "2"]);
}

#[test]
fn without_chaos_brief_work_on_atomics_takes_no_time() {
    require!(support());
    let main = || {
        let start = Instant::now();
        in_two_threads(|| {
            thread::sleep(Duration::from_secs(1));
            (0..150_000).for_each(|_| _ = COUNT.fetch_add(1, SeqCst));
        });
        println!("{:?} {}", start.elapsed(), COUNT.load(SeqCst));
    };
    for seed in 0..8 {
        assert_eq!(lines(seed, main), ["1s 300000"]);
    }
}

#[test]
fn a_spin_lock_yields_to_its_holder() {
    require!(support());
    let main = || {
        in_two_threads(|| {
            while FLAG.swap(true, SeqCst) {
                spin_loop();
            }
            thread::yield_now();
            FLAG.store(false, SeqCst);
        });
    };
    for seed in 0..8 {
        lines(seed, main);
    }
}

/// Runs `step` in a loop until another thread has slept for `time`.
fn sleep_beside(time: Duration, step: fn()) {
    let start = Instant::now();
    let busy = thread::spawn(move || {
        while !FLAG.load(SeqCst) {
            step();
        }
    });
    thread::sleep(time);
    assert_eq!(start.elapsed(), time);
    FLAG.store(true, SeqCst);
    busy.join().unwrap();
    assert!(start.elapsed() < time + time / 10, "the busy thread saw the flag after {:?}", start.elapsed());
    println!("{}", COUNT.load(SeqCst));
}

#[test]
fn a_thread_that_spins_or_counts_stops_no_timer() {
    require!(support());
    let programs: [fn(); 3] = [
        || sleep_beside(Duration::from_secs(60), || ()),
        || sleep_beside(Duration::from_secs(3600), spin_loop),
        || sleep_beside(Duration::from_millis(20), || _ = COUNT.fetch_add(1, SeqCst)),
    ];
    for (seed, program) in (0..).zip(programs) {
        assert_eq!(lines(seed, program), lines(seed, program));
    }
}

#[test]
fn a_thread_that_spins_forever_is_stuck() {
    fn spin() {
        thread::spawn(|| ()).join().unwrap();
        while !FLAG.load(SeqCst) {
            spin_loop();
        }
    }
    require!(support());
    let (ended, _) = run(1, Program::new(spin).compute_limit(Duration::from_millis(50)));
    assert!(
        matches!(&ended, Err(RunError::Stuck { caller, .. }) if caller.contains("preemption.rs")),
        "{ended:?}"
    );
}

/// Runs `then` after the calling thread has long been the only one that runs. `helper` starts after one second.
fn after_running_alone(helper: fn(), then: fn()) {
    let helper = thread::spawn(move || {
        thread::sleep(Duration::from_secs(1));
        helper();
    });
    (0..500).for_each(|_| thread::sleep(Duration::from_millis(1)));
    then();
    helper.join().unwrap();
}

#[test]
fn a_thread_that_ran_alone_may_spin() {
    require!(support());
    lines(1, || after_running_alone(|| FLAG.store(true, SeqCst), || while !FLAG.fetch_or(false, SeqCst) {}));
}

#[test]
fn a_thread_that_ran_alone_is_preempted_again() {
    fn increment() {
        COUNT.store(COUNT.load(SeqCst) + 1, SeqCst);
    }
    require!(support());
    let main = || {
        after_running_alone(increment, || {
            thread::sleep(Duration::from_millis(500));
            increment();
        });
        println!("{}", COUNT.load(SeqCst));
    };
    assert_eq!(outcomes(main), ["1", "2"]);
}

#[test]
fn a_spinning_thread_costs_little_for_each_step_of_another() {
    require!(support());
    let main = || {
        let spinner = thread::spawn(|| {
            while !FLAG.load(SeqCst) {
                crate::raw::increment(&COUNT);
            }
        });
        (0..1000).for_each(|_| thread::sleep(Duration::from_micros(5)));
        FLAG.store(true, SeqCst);
        spinner.join().unwrap();
        println!("{}", COUNT.load(SeqCst));
    };
    for seed in 0..4 {
        let iterations: u64 = lines(seed, main)[0].parse().unwrap();
        assert!(iterations < 5_000_000, "{iterations} iterations for 1,000 steps");
    }
}
